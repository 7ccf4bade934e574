"""Recognise steps that repeat an already checked step at a later log index.

A healthy cluster repeats the same steps: its leader appends commands, sends them, and counts the
responses. Only the numbers grow, and the commands differ. Properties compare an index only with
other indices, a round with other rounds, and an entry with those at the same index, so they hold
for the repeated step too.

A *form* is what such steps have in common: the step and all servers, with numbers replaced by
offsets. An index that is ``NEAR`` or more below the highest committed one stays absolute: the entry
there never changes, and no comparison depends on how many committed entries follow it.

Steps have forms only in the *steady state*: servers only append commands of one term, one leader
commits them, and nothing else changes except their indices and role state. Anything earlier, such
as an election, a snapshot or a membership change, soon lies far below.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import cache
from operator import attrgetter
from typing import Any, get_type_hints

from model_check.raft.replay.merge import ReplayedStep
from spec.events import ClientRequest, ReadRequest
from spec.log import agreement, base_index, entries_from, last_index, last_term
from spec.properties.history_variables import Applied, Elected, Fact
from spec.state import (
    NO_ROUND,
    ClientId,
    Command,
    Entry,
    Index,
    IndexOf,
    Leader,
    Read,
    RequestId,
    Round,
    Server,
    ServerId,
    Snapshot,
)

NEAR = 32
"""The number of most recent committed indices that are expressed as offsets."""

INNER = ("role", "reads", "message")
"""The fields whose values are records with numbers of their own."""

stable_fields = attrgetter(
    *("first_configuration", "configuration", "configuration_index"),
    *("current_term", "voted_for", "log.snapshot"),
)
"""The fields that no step changes in the steady state."""


class NoForm(Exception):
    """A step cannot be normalised to relative indices, so it cannot be skipped as a repeat."""


class StepDedup:
    """Recognises repeated steps by their *form*: the step with its numbers replaced by offsets.

    It remembers the forms that were checked.
    """

    def __init__(self, servers: Mapping[ServerId, Server]) -> None:
        """Start from the first recorded states."""
        self._servers = dict(servers)
        self._forms: dict[ServerId, object] = {}
        """The cached forms of the servers."""
        self.verified: set[object] = set()
        """The forms of the steps that passed the check."""
        self._committed = max(server.commit_index for server in servers.values())
        """The highest commit index that any server has had."""
        self._counted = Index(0)
        """The highest index that a recorded leader has committed."""
        self._counted_by: ServerId | None = None
        self._serials: dict[ClientId, int] = {}
        """The serial number of each node's last read request."""
        self.round = NO_ROUND
        """The last round of heartbeats for reads."""
        self._reset()

    def _reset(self) -> None:
        """Forget which steps were checked; look for repeats only beyond the longest current log."""
        self._log = max((server.log for server in self._servers.values()), key=last_index)
        """The longest log of any server."""
        self._steady_after = last_index(self._log)
        self.verified.clear()

    def form(self, taken: ReplayedStep) -> object:
        """Advance over a step, and return a key that its repeats at later log indices share.

        Return ``None`` if the step has no such key (its *form*).
        """
        before, event, after, forms = taken.before, taken.event, taken.after, self._forms
        if type(event) is ReadRequest:
            self._serials[event.read_id.client_id] = event.read_id.serial_number
            forms.clear()
        previous_form = forms.get(after.server_id)
        is_steady = self._stays_steady(taken)
        self._put(taken.then)
        low = self._committed - NEAR
        if not is_steady or low < self._steady_after:
            return None
        if type(event) is ClientRequest:
            new = entries_from(after.log, Index(last_index(before.log) + 1))
            if tuple([entry.payload for entry in new]) != event.commands:
                return None  # the commands were rejected
        try:
            if not forms or previous_form is None:
                previous_form = self._form_of(before, low)
            for server_id, server in self._servers.items():
                if server_id not in forms:
                    forms[server_id] = self._form_of(server, low)
            return (
                after.server_id,
                max(self._counted - low, 0),
                previous_form,
                *[forms[server_id] for server_id in self._servers],
                *[form_of(type(record))(record, low, self) for record in (event, *taken.effects)],
            )
        except NoForm:
            return None

    def skip(self, taken: ReplayedStep) -> None:
        """Advance over a step without computing the key by which repeats are recognised."""
        self._stays_steady(taken)
        self._put(taken.then)

    def _put(self, server: Server) -> None:
        if server is not self._servers[server.server_id]:
            self._servers[server.server_id] = server
            self._forms.pop(server.server_id, None)
            if server.commit_index > self._committed:
                self._committed = server.commit_index
                self._forms.clear()
            if type(server.role) is Leader and server.role.reads.round != self.round:
                self.round = server.role.reads.round
                self._forms.clear()

    def _stays_steady(self, taken: ReplayedStep) -> bool:
        """Return whether a step is routine replication in one term; else forget checked steps."""
        before, after = taken.before, taken.after
        if taken.then is before:
            return True
        if taken.then is after and self._is_steady(before, after, taken.facts):
            return True
        self._put(taken.then)
        self._reset()
        return False

    def _is_steady(self, before: Server, after: Server, new: Iterable[Fact]) -> bool:
        if stable_fields(before) != stable_fields(after):
            return False
        for fact in new:
            if isinstance(fact, Applied):  # the form has the commit index, and all logs agree
                continue
            if isinstance(fact, Elected) or after.server_id != self._counted_by:
                self._counted_by = after.server_id
                return False
            self._counted = fact.index
        log, longest = after.log, self._log
        if log is before.log:
            return True
        if agreement(before.log, log) < last_index(before.log):
            return False
        end, known = last_index(log), last_index(longest)
        if before.log is not longest and agreement(longest, log) < min(end, known):
            return False
        if end > known:
            term = last_term(longest)
            for entry in entries_from(log, Index(known + 1)):
                if entry.term != term or type(entry.payload) is not Command:
                    return False
            self._log = log
        return True

    def _form_of(self, server: Server, low: int) -> object:
        """Return a server's role and indices, with those above ``low`` made relative to it."""
        role, end = server.role, last_index(server.log)
        indices = end, server.commit_index, server.durable_index
        return form_of(type(role))(role, low, self), *[i - low if i > low else -i for i in indices]

    def request(self, request: RequestId) -> object:
        """Return a request ID's node, and its offset from that node's last request."""
        last = self._serials.get(request.client_id, 0)
        return request.client_id, request.serial_number - last

    def reads(self, reads: frozenset[Read]) -> object:
        """Return a set of pending reads with each ID made relative to its node's last request."""
        return frozenset([(self.request(read.read_id), read.asked_by) for read in reads])

    def entries(self, first: Index, entries: tuple[Entry, ...]) -> object:
        """Reduce entries to their number; raise ``NoForm`` unless the longest log has them."""
        log = self._log
        if entries and (
            first <= base_index(log) or entries_from(log, first, len(entries)) != entries
        ):
            raise NoForm
        return len(entries)


Form = Callable[[Any, int, StepDedup], object]


def _form_of_kind(kind: type) -> Form:
    """Return a function that converts a record of this class to a tuple with relative indices.

    It is generated, for speed. Its arguments are the record, the highest index that stays absolute,
    and the ``StepDedup``.
    """
    hints = get_type_hints(kind)
    if Snapshot in hints.values():
        return _no_form
    parts = ["kind", *[_source(name, hint, hints) for name, hint in hints.items()]]
    made: Form = eval(
        f"lambda record, low, known: ({', '.join(parts)},)", {"kind": kind, "form_of": form_of}
    )
    return made


form_of: Callable[[Any], Form] = cache(_form_of_kind)


def _source(name: str, hint: object, hints: Mapping[str, object]) -> str:
    """Return the Python expression that normalises a record's field, making indices relative."""
    value = f"record.{name}"
    if hint is Index:
        return f"i - low if (i := {value}) > low else -i"
    if hint is IndexOf:
        return f"tuple([(s, i - low if i > low else -i) for s, i in {value}.items_by_server])"
    if hint is Round:
        return f"i - known.round if (i := {value}) else None"
    if hint is RequestId:
        return f"known.request({value})"
    if hint == frozenset[Read]:
        return f"{value} and known.reads({value})"
    if name in INNER:
        return f"form_of(type({value}))({value}, low, known)"
    if hint == tuple[Entry, ...]:
        first = "first_index" if "first_index" in hints else "prev_log_index + 1"
        return f"known.entries(record.{first}, {value})"
    return f"len({value})" if hint == tuple[Command, ...] else value


def _no_form(*_: object) -> object:
    raise NoForm
