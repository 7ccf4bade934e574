"""The items of a tuple of unknown length, made from the item for a bound variable."""

from collections.abc import Callable
from typing import Any

import z3

from model_check.raft.proof.symbolic.execution.records import Record, replace
from model_check.raft.proof.symbolic.execution.sequences import Range, Seq, Table
from model_check.raft.proof.symbolic.execution.values import (
    SERVER,
    Data,
    Id,
    Members,
    Num,
    Payload,
    Set,
    Term,
    standing_for_many,
)
from model_check.raft.proof.symbolic.subset.operands import (
    CONSTANTS,
    SEQUENCES,
    WRITTEN_SETS,
    as_servers,
    field_names,
    refuse,
)


def substituted(item: Any, twin: Any, variable: Term, index: Term) -> Any:
    """Return the item of a generator, with an index in the place of its bound variable.

    ``twin`` is the item for another variable. A part that both share cannot depend on either, so
    it stays as it is, whatever its class. A set, table or sequence is read here at a fresh
    constant: a later loop may read it with its own variable, which has the same name.
    """

    def term(found: Term) -> Term:
        return z3.simplify(z3.substitute(found, (variable, index)))

    def part(one: Any, other: Any) -> Any:
        return substituted(one, other, variable, index)

    def per_server(function: Callable[[Term], Term]) -> Callable[[Term], Term]:
        server = z3.FreshConst(SERVER)
        found = term(function(server))
        return lambda k: z3.substitute(found, (server, k))

    def inner_item(place: Term) -> Any:
        # Reading it may give a set a name, which is refused if the set depends on the variable.
        with standing_for_many(variable):
            found = item.item(place)
        return part(found, twin.item(place))

    kind: type = type(item)
    if item is twin or kind is range or kind in CONSTANTS:
        return item
    if kind in WRITTEN_SETS and all(type(each) in CONSTANTS for each in item):
        return item
    if kind in (Num, Id, Data, Members):
        return kind(term(item.term))
    if kind is Payload:
        return Payload(term(item.content), term(item.brings), term(item.term))
    if kind is Set or kind in WRITTEN_SETS:
        servers = as_servers(item)
        known = None if servers.known is None else term(servers.known)
        return Set(per_server(servers.has), known).of_class(servers.kind)
    if kind is Table:
        return Table(per_server(item.has), per_server(item.at), item.kind)
    if kind in (Seq, Range):
        place = z3.FreshInt()
        inner, its_twin = inner_item(place), inner_item(z3.FreshInt())
        return kind(term(item.count), lambda i: substituted(inner, its_twin, place, i))
    if kind in SEQUENCES:
        return kind(part(*pair) for pair in zip(item, twin, strict=True))
    if kind is Record:
        return replace(item, **{n: part(item.parts[n], twin.parts[n]) for n in item.parts})
    if (names := field_names(kind)) is not None:
        return replace(item, **{n: part(getattr(item, n), getattr(twin, n)) for n in sorted(names)})
    refuse("a tuple of unknown length, with {} that is made for each item", item)
