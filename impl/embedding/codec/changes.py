"""Compare the descriptions of two versions of a type.

A change is safe if each version reads the other's data with the meaning that it was written with,
or refuses it. So a type may gain or lose an enum member, an alternative, or a field with a constant
default: decoding fails for data that uses what the reader lacks.
"""

from collections.abc import Iterator
from itertools import product

from impl.embedding.codec.descriptions import Description, Node, are_of_one_kind

ENUMS = "enum", "enum by name", "flag"
MOVE = "add a field or a command with the new type, and keep the old one"


def unsafe_changes(stored: Description, own: Description, title: str) -> Iterator[tuple[str, str]]:
    """Yield each field or parameter whose change is not safe, with the reason and the remedy."""
    pending = [(0, 0, title)]
    seen = set(pending)
    for before, after, subject in pending:  # the list grows meanwhile
        if (pairs := _shared_alternatives(stored, before, own, after)) is None:
            yield subject, _explain_other_type(stored[before], own[after])
        for old, new in [(stored[one], own[other]) for one, other in pairs or ()]:
            yield from ((subject, text) for text in _renumberings(old, new))
            for key in old.children | new.children:
                name = _name_of(key, new) or _name_of(key, old)
                inner = f"{new.name if after else title}.{name}" if name else subject
                if text := _changed_child(old, new, key):
                    yield inner, text
                if key in old.children and key in new.children:
                    child = old.children[key], new.children[key], inner
                    pending += {child} - seen
                    seen.add(child)


def _name_of(key: str, node: Node) -> str:
    """Return the name of a field or a parameter; nothing for the items of a container."""
    if node.kind in ("dataclass", "typed dict"):
        return key
    return next((name for name, at in node.stored_as.items() if at == f"item {key}"), "")


def _shared_alternatives(
    stored: Description, before: int, own: Description, after: int
) -> list[tuple[int, int]] | None:
    """Pair the alternatives of two types; return ``None`` if one was replaced, or is misread."""
    olds, news = _alternatives(stored, before), _alternatives(own, after)
    old_tags, new_tags = set(stored[before].tagged), set(own[after].tagged)
    pairs = {name: name for name in olds if name in news}
    for name in pairs.keys() & (old_tags ^ new_tags):
        rivals = [own[at] for at in news.values()] + [stored[at] for at in olds.values()]
        if not _needs_no_tag(own[news[name]] if name in old_tags else stored[olds[name]], rivals):
            return None
    for name, other in product(sorted(olds.keys() - old_tags), sorted(news.keys() - new_tags)):
        is_free = name not in pairs and other not in pairs.values()
        if is_free and are_of_one_kind(stored[olds[name]], own[news[other]]):
            pairs[name] = other  # data without a tag does not have the name
    shared = [(olds[name], news[other]) for name, other in pairs.items()]
    is_whole = len(shared) == min(len(olds), len(news))
    are_alike = all(are_of_one_kind(stored[one], own[other]) for one, other in shared)
    return shared if is_whole and are_alike else None


def _alternatives(description: Description, at: int) -> dict[str, int]:
    node = description[at]
    return node.children if node.kind == "union" else {node.name: at}


def _needs_no_tag(node: Node, rivals: list[Node]) -> bool:
    """Return whether ``OneOf.resolve`` takes the right alternative for a type's untagged data."""
    return node.kind == "dataclass" and all(
        rival.kind == "dataclass"
        and (node.name in rival.bases or not node.children.keys() >= set(rival.required))
        for rival in rivals
        if "dict" in rival.wire and rival.name != node.name
    )


def _explain_other_type(old: Node, new: Node) -> str:
    if old.kind in ENUMS and new.kind in ENUMS:
        return f"the values of {new.name} have other classes: give new members values like the old"
    if old.name == new.name:
        return f"the definition of {new.name} has changed: {MOVE}"
    return f"it is stored as {old.name}, but is {new.name} in this code: {MOVE}"


def _renumberings(old: Node, new: Node) -> Iterator[str]:
    """Describe the names that have moved to another value or position, or have taken one over."""
    kept = {value for name, value in new.stored_as.items() if old.stored_as.get(name) == value}
    owners = {value: name for name, value in old.stored_as.items() if value not in kept}
    for name, value in new.stored_as.items():
        if (stored := old.stored_as.get(name, value)) != value:
            yield f"{name} is stored as {stored}, but is {value} in this code: keep the old order"
        elif value in owners and new.kind in ENUMS:
            yield (
                f"{owners[value]} is stored as {value}, which is {name} in this code: add new "
                "members at the end, and keep an old name as an alias"
            )


def _changed_child(old: Node, new: Node, key: str) -> str:
    """Return why a field, an item or a parameter is not safe, apart from its type."""
    if key in old.children and key in new.children:
        for one, other in (old.constants, new.constants), (old.zoned, new.zoned):
            if len({one.get(key, 0), other.get(key, 0)} - {0}) > 1:
                return "its default has changed, or differs between processes: use the old constant"
        return ""
    node, verb = (new, "new") if key in new.children else (old, "gone")
    if node.kind == "named row":
        return f"it is {verb}, but a NamedTuple cannot change its length: {MOVE}"
    if key in node.required or (node.kind == "dataclass" and key not in node.constants):
        return f"it is {verb}, so some data lacks it: give it a constant default, such as None"
    return ""
