"""Symbolic numbers, servers, configurations and sets for the rules of ``spec``.

A comparison branches at once (``executor``), so there is no symbolic boolean that Python could
mistake for true. A loop over a set runs for one arbitrary server, which represents all.

The classes have only the operators that the proof needs, and impersonate a concrete type through
``__class__``. That is enough for the functions that check a step. The rules reach these values
only through ``subset``, which refuses every use that is not right.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import z3

from model_check.raft.proof.logic import member
from model_check.raft.proof.symbolic.execution.executor import Unmerged, Unsupported, path
from spec.state import Command, Configuration, NoOp

INT, TRUTH = z3.IntSort(), z3.BoolSort()
SORTS = "Server", "ServerSet", "Configuration", "Payload"
SERVER, SET, CONFIGURATION, CONTENT = map(z3.DeclareSort, SORTS)
ANY_SERVER = z3.Const("any_server", SERVER)
FOR_ALL = [ANY_SERVER]
"""A stack of arbitrary servers; the last one represents every member of a set."""
ME, OTHER_SERVER = z3.Consts("me other_server", SERVER)
"""The server that takes the step, and a name that occurs in no formula."""
VARIABLES: list[Any] = []
"""The servers and indices that stand for many, while the body of a loop is executed."""
size = z3.Function("size", SET, INT)
common = z3.Function("in_both", SET, SET, SET)
in_one_alone = z3.Function("in_one_alone", SET, SET, SERVER)
type Term = Any
"""A z3 term (not a Raft term)."""


BLANK = z3.Const("blank", CONTENT)
old = z3.Function("old_servers", CONFIGURATION, SET)
new = z3.Function("new_servers", CONFIGURATION, SET)
is_joint = z3.Function("is_joint", CONFIGURATION, TRUTH)
joined = z3.Function("joined", SET, TRUTH, SET, CONFIGURATION)
"""Builds a configuration from its old servers, joint flag and new servers."""


id_of = z3.Function("id_of", SERVER, INT)
with_id = z3.Function("with_id", INT, SERVER)
ANY_ID = z3.Int("any_id")
ONE_ID_EACH = z3.And(
    z3.ForAll([ANY_SERVER], with_id(id_of(ANY_SERVER)) == ANY_SERVER, patterns=[id_of(ANY_SERVER)]),
    z3.ForAll([ANY_ID], id_of(with_id(ANY_ID)) == ANY_ID, patterns=[with_id(ANY_ID)]),
)
"""Servers and integers correspond one to one. Only rules that use an ID as a number need this."""


@contextmanager
def standing_for_many(variable: Term) -> Iterator[None]:
    """Execute the body of a loop, in which this server or index stands for all items."""
    VARIABLES.append(variable)
    try:
        yield
    finally:
        VARIABLES.pop()


def z(value: Any) -> Term:
    """Return the z3 term of a number or a server."""
    return z3.IntVal(int(value)) if type(value) in (int, bool) else value.term


def made(kind: Any, /, **parts: Any) -> Any:
    """Create a record with symbolic fields, which the type checker would otherwise reject."""
    return kind(**parts)


class Symbolic:
    """A symbolic value, represented by the z3 term ``term``."""

    def __init__(self, term: Term) -> None:
        self.term = z3.simplify(term) if z3.is_expr(term) else z3.IntVal(term)

    def __eq__(self, other: object) -> bool:
        same = type(other) is type(self) or (type(self) is Num and type(other) is int)
        return same and path().decide(self.term == z(other))

    def __hash__(self) -> int:
        return int(self.term.hash())

    def __repr__(self) -> str:
        return str(self.term)


class Num(Symbolic):
    """A symbolic integer."""

    __class__ = property(lambda self: int)

    def __lt__(self, other: Any) -> bool:
        return path().decide(self.term < z(other))

    def __le__(self, other: Any) -> bool:
        return path().decide(self.term <= z(other))

    def __gt__(self, other: Any) -> bool:
        return path().decide(self.term > z(other))

    def __ge__(self, other: Any) -> bool:
        return path().decide(self.term >= z(other))

    def __bool__(self) -> bool:
        return path().decide(self.term != 0)

    def __add__(self, other: Any) -> Num:
        return Num(self.term + z(other))

    def __sub__(self, other: Any) -> Num:
        return Num(self.term - z(other))

    def __mul__(self, other: Any) -> Num:
        return Num(self.term * z(other))

    __radd__, __rmul__ = __add__, __mul__


class Id(Symbolic):
    """A symbolic server ID."""

    __class__ = property(lambda self: int)

    @staticmethod
    def of(server: Any) -> Id:
        """Return the server that an ID or a number denotes."""
        if type(server) is Id:
            return server
        path().define(ONE_ID_EACH)
        return Id(with_id(z(server)))

    @property
    def number(self) -> Num:
        """Return the ID as an integer, for its order and its truth."""
        path().define(ONE_ID_EACH)
        return Num(id_of(self.term))


class Data(Symbolic):
    """Symbolic bytes, which no rule inspects."""

    __class__ = property(lambda self: bytes)


class Members:
    """A symbolic ``Configuration``, represented by the z3 term ``term``."""

    __class__ = property(lambda self: Configuration)

    def __init__(self, term: Term) -> None:
        self.term = term

    @property
    def old(self) -> Set:
        return Set.known_as(old(self.term))

    @property
    def new(self) -> Set | None:
        """Return C_new if the configuration is joint, else ``None``."""
        return Set.known_as(new(self.term)) if path().decide(is_joint(self.term)) else None

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Configuration) and path().decide(self.term == term_of(other))

    __hash__ = object.__hash__


def term_of(configuration: Any) -> Term:
    """Return the z3 term of a configuration, which may be one that a rule created."""
    if type(configuration) in (Members, Payload):
        return configuration.term
    found = path().read
    if configuration not in found:
        others = configuration.new
        parts = Set.of(configuration.old).term, Set.of(others or ()).term
        whole = joined(parts[0], z3.BoolVal(others is not None), parts[1])
        joint = is_joint(whole) == (others is not None)
        path().define(z3.And(old(whole) == parts[0], new(whole) == parts[1], joint))
        found[configuration] = whole
    return found[configuration]


def quorum(servers: Term, configuration: Term) -> Term:
    """Return whether the servers are a majority of C_old and, if joint, of C_new (§6)."""
    majorities = [
        2 * size(common(servers, v(configuration))) > size(v(configuration)) for v in (old, new)
    ]
    return z3.And(majorities[0], z3.Implies(is_joint(configuration), majorities[1]))


class Payload(Members):
    """A log entry's symbolic payload: a configuration if ``brings`` holds, else opaque content."""

    __class__ = property(lambda self: Configuration if path().decide(self.brings) else Command)
    """Enough for the checking functions, which ask only for configurations; see ``is_a``."""

    def __init__(self, content: Term, brings: Term = False, configuration: Term = None) -> None:
        self.content, self.brings = content, brings if z3.is_expr(brings) else z3.BoolVal(brings)
        self.term = z3.Const("none", CONFIGURATION) if configuration is None else configuration

    @staticmethod
    def of(payload: Any) -> Payload:
        """Convert a payload that a rule created to a symbolic one."""
        if type(payload) is Payload:
            return payload
        if type(payload) is NoOp:
            return Payload(BLANK)
        if type(payload) not in (Members, Configuration):
            raise Unsupported(f"a rule creates an entry with a new {type(payload).__name__}")
        return Payload(BLANK, True, term_of(payload))

    def is_a(self, kind: type) -> Term:
        """Return whether this is a ``Configuration``, a ``NoOp`` or a ``Command``."""
        if kind is Configuration:
            return self.brings
        return z3.And(z3.Not(self.brings), (self.content == BLANK) == (kind is NoOp))

    @property
    def data(self) -> Data:
        """Return the bytes of a command."""
        return Data(self.content)

    def same_as(self, other: Any) -> Term:
        """Return whether both are the same configuration, or have the same content."""
        other = Payload.of(other)
        same = z3.If(self.brings, self.term == other.term, self.content == other.content)
        return z3.And(self.brings == other.brings, same)

    def __eq__(self, other: object) -> bool:
        return path().decide(self.same_as(other))

    __hash__ = object.__hash__


class Set:
    """A symbolic set of servers, represented by its membership condition."""

    __class__ = property(lambda self: self.kind)
    kind: type = frozenset
    """The class of the real value. A tuple or a list has each server once, in an unknown order."""

    def __init__(self, has: Callable[[Term], Term], term: Term = None) -> None:
        """Create the set of servers that satisfy ``has``; ``term`` is its z3 term, if any."""
        self.has, self.known = has, term

    def of_class(self, kind: type) -> Set:
        """Return the same servers as a ``frozenset``, ``set``, ``tuple`` or ``list``."""
        same = Set(self.has, self.known)
        same.kind = kind
        return same

    @staticmethod
    def known_as(term: Term) -> Set:
        """Return the set that this z3 term denotes."""
        return Set(lambda k: member(k, term), term)

    @staticmethod
    def of(servers: Any) -> Set:
        """Convert a collection of servers to a symbolic set."""
        if type(servers) is Set:
            return servers
        # A loop has run only for the representative, so a set of its items would lack all others.
        if any(type(k) is Id and z3.eq(k.term, each) for k in servers for each in FOR_ALL):
            instead = "combine sets with | & and -"
            raise Unsupported("a symbolic set of servers is built one by one", instead)
        named = [Id.of(each).term for each in servers]
        return Set(lambda k: z3.Or([k == n for n in named]))

    @property
    def term(self) -> Term:
        """Return the set's z3 term. The same condition always gives the same term."""
        if self.known is None:
            self.require_no_variable()
            condition = z3.simplify(self.has(ANY_SERVER))
            sets = path().explorer.sets
            if condition.get_id() not in sets:
                made = z3.Const(f"set {len(sets) + 1}", SET)
                rule = member(ANY_SERVER, made) == condition
                inside = [member(ANY_SERVER, made)]
                rule = z3.ForAll([ANY_SERVER], rule, patterns=inside)
                sets[condition.get_id()] = made, rule, condition
            self.known, rule, _ = sets[condition.get_id()]
            path().define(rule)
        return self.known

    def require_no_variable(self) -> None:
        """Refuse a set that differs between the items of a loop: one term cannot name them all."""
        condition = self.has(OTHER_SERVER) if VARIABLES else None
        for variable in VARIABLES:
            another = z3.FreshConst(variable.sort())
            if z3.eq(z3.substitute(condition, (variable, another)), condition):
                continue
            if path().outer is not None:
                raise Unmerged
            raise Unsupported("a set of servers that depends on the item of a loop is counted")

    def __contains__(self, server: Id) -> bool:
        return path().decide(self.has(server.term))

    def __iter__(self) -> Iterator[Any]:
        """Yield the representative server, if it is in the set."""
        if path().follows(Set, self.has(FOR_ALL[-1])):
            yield Id(FOR_ALL[-1])

    def __bool__(self) -> bool:
        return path().decide(size(self.term) > 0)

    def same_as(self, other: Set) -> Term:
        """Return the extensionality axiom: the sets are equal, or some server is in only one."""
        one = in_one_alone(self.term, other.term)
        return z3.Or(self.term == other.term, self.has(one) != other.has(one))

    def __eq__(self, other: object) -> bool:
        is_set = isinstance(other, frozenset | set)
        return is_set and path().decide(self.term == Set.of(other).term)

    __hash__ = object.__hash__

    def __or__(self, more: Any) -> Set:
        more = Set.of(more)
        return Set(lambda k: z3.Or(self.has(k), more.has(k)))

    def __and__(self, more: Any) -> Set:
        more = Set.of(more)
        both = common(self.term, more.term)
        return Set(lambda k: z3.And(self.has(k), more.has(k)), both)

    def __sub__(self, more: Any) -> Set:
        more = Set.of(more)
        return Set(lambda k: z3.And(self.has(k), z3.Not(more.has(k))))

    def __rand__(self, more: Any) -> Set:
        return Set.of(more) & self

    __ror__ = __or__
