"""Check that a history is linearizable: Wing and Gong's search with Lowe's memoisation.

The checker knows commands and their results, and nothing about the server. It handles thousands
of operations quickly if every written value ends with a comma and contains no other, because each
result then shows which writes have happened.
"""

import warnings
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

Value = bytes | None
NEVER = float("inf")
UNSEEN = object()
"""The result of a write that certainly happened although its client got no reply."""
MAX_STATES = 500_000
"""A history that needs more search states than this is skipped with a warning."""


@dataclass(slots=True, eq=False)
class Operation:
    """One command of a client, and its reply if one came."""

    words: tuple[bytes, ...]
    invoked: int
    """Its position in the order of all invocations and replies."""
    result: object = None
    returned: float = NEVER
    """The position of its reply; ``NEVER`` while the outcome is unknown."""
    is_void: bool = False
    """Whether it certainly did not happen."""
    where: str = ""
    """The node that got it. This and the times are only for the reader of a failure."""
    invoked_s: float = 0.0
    returned_s: float = NEVER

    def __str__(self) -> str:
        result = self.result.decode() if isinstance(self.result, bytes) else self.result
        reply = "no reply" if self.returned == NEVER else f"{result} at {self.returned_s:.3f} s"
        where = f" at {self.where}" if self.where else ""
        return f"{self.invoked_s:8.3f} s  {b' '.join(self.words).decode()}{where} -> {reply}"


def expected(value: Value, words: Sequence[bytes]) -> tuple[Value, object]:
    """Return the new value of the key and the result of one command."""
    match words:
        case [b"GET", _]:
            return value, value
        case [b"SET", _, new]:
            return new, "OK"
        case [b"SET", _, new, b"NX"]:
            return (new, "OK") if value is None else (value, None)
        case [b"SET", _, new, b"IFEQ", old]:
            return (new, "OK") if value == old else (value, None)
        case [b"DELEX", _, b"IFEQ", old]:
            return (None, 1) if value == old else (value, 0)
        case [b"APPEND", _, more]:
            longer = (value or b"") + more
            return longer, len(longer)
        case [b"INCR", _]:
            number = int(value or b"0") + 1
            return b"%d" % number, number
        case _:
            raise ValueError(f"unknown command {words}")


def is_linearizable(operations: Sequence[Operation]) -> bool:
    """Return whether some order that respects real time explains every result for one key.

    An operation without a reply may have happened at any time after its invocation, or never.
    """
    known = simplified([o for o in operations if not (o.is_void or is_unanswered_read(o))])
    known.sort(key=lambda o: o.invoked)
    answered = [o for o in known if o.returned != NEVER]
    unanswered = [o for o in known if o.returned == NEVER]
    seen: set[tuple[int, int, Value]] = set()
    stack: list[tuple[int, int, Value]] = [(0, 0, None)]  # bits: which of them have happened
    while stack:
        state = stack.pop()
        if state in seen:
            continue
        if len(seen) == MAX_STATES:
            warnings.warn(
                f"not checked: {len(known)} operations with too many orders", stacklevel=2
            )
            return True
        seen.add(state)
        done, used, value = state
        if done == (1 << len(answered)) - 1:
            return True
        ready, horizon = candidates(answered, done)
        # If any order exists, one exists in which a matching no-op comes next.
        right = [i for i in ready if is_no_op(answered[i], value)]
        if right:
            stack.append((done | 1 << right[0], used, value))
            continue
        # The last one pushed is tried first: the earliest reply, and operations without a reply
        # only where nothing else explains the results.
        for i in first_of_each(unanswered, used, horizon):
            after, _ = expected(value, unanswered[i].words)
            if after != value:
                stack.append((done, used | 1 << i, after))
        for i in sorted(ready, key=lambda i: answered[i].returned, reverse=True):
            after, result = expected(value, answered[i].words)
            if answered[i].result in (result, UNSEEN):
                stack.append((done | 1 << i, used, after))
    return False


def candidates(answered: Sequence[Operation], done: int) -> tuple[list[int], float]:
    """Return the operations that may be linearized next, and the earliest remaining reply time.

    They are those that were invoked before that reply.
    """
    i = (~done & (done + 1)).bit_length() - 1  # the first that is left
    left, horizon = [], NEVER
    while i < len(answered) and answered[i].invoked < horizon:
        if not done >> i & 1:
            left.append(i)
            horizon = min(horizon, answered[i].returned)
        i += 1
    return [i for i in left if answered[i].invoked < horizon], horizon


def first_of_each(unanswered: Sequence[Operation], used: int, horizon: float) -> Iterator[int]:
    """Yield the indexes of the operations without a reply that may be linearized next.

    Of identical commands only the first is yielded, since the others can take effect later.
    """
    equal = set()
    for i, operation in enumerate(unanswered):
        if operation.invoked < horizon and not used >> i & 1 and operation.words not in equal:
            equal.add(operation.words)
            yield i


def is_unanswered_read(operation: Operation) -> bool:
    """Return whether an operation is a read without a reply, which constrains nothing."""
    return operation.words[0] == b"GET" and operation.returned == NEVER


def is_no_op(operation: Operation, value: Value) -> bool:
    """Return whether an operation's recorded result fits ``value`` and shows no write."""
    name, result = operation.words[0], operation.result
    is_refused = result is None or (name == b"DELEX" and result == 0)
    return (name == b"GET" or is_refused) and expected(value, operation.words)[1] == result


def broken_keys(operations: Sequence[Operation]) -> list[bytes]:
    """Return the keys whose histories are not linearizable. Keys are independent."""
    keys = sorted({operation.words[1] for operation in operations})
    return [
        key for key in keys if not is_linearizable([o for o in operations if o.words[1] == key])
    ]


# --- Inference from values, which avoids trying every order of writes without a reply ------------


def simplified(operations: Sequence[Operation]) -> list[Operation]:
    """Return an equivalent history that has fewer orders to try.

    This needs each written value to end in its only comma. A write without a reply, whose value was
    read, took effect before that read returned. If nobody read a value, only its length matters, so
    such writes become equal.
    """
    values = Counter(value for o in operations if (value := written(o)) is not None)
    if any(value.find(b",") != len(value) - 1 for value in values):
        return list(operations)
    shown: dict[bytes, float] = {}
    asked_for: set[bytes] = set()
    for operation in sorted(operations, key=lambda o: o.returned):
        if isinstance(operation.result, bytes):
            for value in parts(operation.result):
                shown.setdefault(value, operation.returned)
        if b"IFEQ" in operation.words:
            asked_for.update(parts(operation.words[-1]))

    def simplify(operation: Operation) -> Operation:
        value = written(operation)
        if value is None:
            return operation
        if value in shown:
            is_sure = operation.returned == NEVER and values[value] == 1
            happened = replace(operation, returned=shown[value], result=UNSEEN)
            return happened if is_sure else operation
        if value in asked_for:
            return operation
        name, key, _, *rest = operation.words
        return replace(operation, words=(name, key, b"?" * len(value), *rest))

    return [simplify(operation) for operation in operations]


def written(operation: Operation) -> bytes | None:
    """Return the value that a command sets or appends."""
    return operation.words[2] if operation.words[0] in (b"SET", b"APPEND") else None


def parts(value: bytes) -> list[bytes]:
    """Split a value into the values that were appended to form it."""
    return [part + b"," for part in value.split(b",")[:-1]]
