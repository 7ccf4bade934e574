"""Compare state machines, attribute by attribute."""

from collections.abc import Iterator, Mapping, Sequence, Set
from itertools import compress

from impl.machine import Failure
from impl.testing.simulator.nodes import Node, ServerNode

LOCAL_ATTRIBUTES = {
    "on_change": "a node's own listeners",
    "clock_ms": "the time of this node's last query",
    "number": "0 before each command; a database's number is also its position",
    "gone": "memory that is still to be freed",
    "limits": "settings of this node",
    "quota": "a setting of this node",
    "shards": "one of its limits",
    "_sorted_keys": "an index for this node's watchers",
    "_quiet": "belongs to this node's watchers",
    "_skipped": "spares this node's watchers a TRIMMED after a restore",
    "_own": "depends on the copies that this node has made",
    "_owns_list": "depends on the copies that this node has made",
    "_family": "the copies that this node has made",
}
"""The attributes of the key-value store that are not replicated, each with the reason."""


def check_replicas(nodes: Sequence[Node]) -> None:
    """Check that the nodes' state machines are equal, attribute by attribute."""
    books = [node.server.machine.book for node in nodes if isinstance(node, ServerNode)]
    assert all(book == books[0] for book in books), f"the address books differ: {books}"
    ignored = LOCAL_ATTRIBUTES.keys() if books else frozenset()
    first, *others = [state_of(node.state_machine, ignored) for node in nodes]
    for node, other in zip(nodes[1:], others, strict=True):
        paths = sorted(p for p in first.keys() | other.keys() if first.get(p) != other.get(p))
        assert not paths, f"the replicas differ: {nodes[0]} and {node} in {paths[:9]}"


def state_of(machine: object, ignored: Set[str] = LOCAL_ATTRIBUTES.keys()) -> dict[str, object]:
    """Return every value in an object by its path, except those that are empty or 0."""
    seen: set[int] = set()

    def walk(value: object, path: str) -> Iterator[tuple[str, object]]:
        match value:
            case bool() | int() | float() | str() | bytes() | Failure() | None:
                if value:
                    yield path, (type(value).__name__, value)
            case Mapping():
                items = [(key, item) for key, item in value.items() if not callable(item)]
                if items:
                    yield path, [key for key, _ in items]  # the order can decide what is evicted
                for key, item in items:
                    yield from walk(item, f"{path}[{key!r}]")
            case Sequence() | Set():
                ordered = sorted(value, key=repr) if isinstance(value, Set) else value
                for position, item in compress(enumerate(ordered), ordered):
                    yield from walk(item, f"{path}[{position}]")
            case _ if not callable(value) and id(value) not in seen:
                seen.add(id(value))
                for kind in ("__struct_fields__", "__slots__", "__dict__"):
                    for name in getattr(value, kind, ()):
                        if name not in ignored:
                            yield from walk(getattr(value, name, None), f"{path}.{name}")

    return dict(walk(machine, ""))
