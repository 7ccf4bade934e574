"""The steps of nodes in a search: restore a node, give it one event, and save it again."""

from collections.abc import Callable
from contextlib import redirect_stdout
from functools import lru_cache, partial
from math import inf
from typing import NamedTuple

from model_check.core.errors import ModelError
from model_check.core.values import Content
from model_check.raft.foreign_node.host import PROPOSE, Effects, Event, Host, Read
from model_check.raft.foreign_node.protocol import Start
from model_check.raft.foreign_node.saving import Saved, Saver, place_of_difference
from model_check.raft.foreign_node.states import NodeState, id_of, names_of, state_in
from model_check.reporting.limits import LimitReached
from spec._util.fast_replace import replace

REPETITIONS = 40
"""If so many equal events in a row each change a node, it counts as having endless states."""
REMEMBERED = 1 << 17


class Call(NamedTuple):
    """What a call has done, and the node with its disk afterwards."""

    effects: Effects
    saved: Content


class SavedNodes:
    """Runs each step once for all searches of a node. It refuses one that none could exhaust."""

    def __init__(self, start: Start, servers: int, *, is_finite: bool = True) -> None:
        """``is_finite`` refuses a node whose states have no end within any bounds."""
        self.start, self._is_finite, self._saver = start, is_finite, Saver()
        self._saver.keep_constants_of(start)
        self.hosts = {id_of(n): Host(start, n, servers, self._saver) for n in names_of(servers)}
        self.steps_left = inf
        """How many more new steps may be run."""
        self._interned = lru_cache(REMEMBERED)(lambda saved: Content(saved, key=saved))
        self._calls = lru_cache(REMEMBERED)(self._new_calls)
        self.disk_of = lru_cache(REMEMBERED)(self._disk_of)
        self.first = tuple(map(self._first_state, self.hosts.values()))

    def _first_state(self, host: Host) -> NodeState:
        effects, saved = self._run_twice(host, self._saved(host), host.install)
        return replace(state_in(effects.line), saved=saved)

    def calls(self, process: int, state: NodeState, event: Event) -> list[Call]:
        """Return the whole call, and then each crash within it."""
        proposed = state.proposed if event == PROPOSE else 0  # it decides the command
        return self._calls(process, state.line, proposed, state.saved, event)

    def _new_calls(
        self, process: int, line: str, proposed: int, saved: Content, event: Event
    ) -> list[Call]:
        if self.steps_left <= 0:
            raise LimitReached("the budget of the default search")
        self.steps_left -= 1
        host = self.hosts[id_of(process)]
        call = partial(host.call, replace(state_in(line), proposed=proposed), event)
        whole = self._run_twice(host, saved, partial(call, may_crash=True))
        is_hidden = whole.saved != saved and whole.effects.line == line
        if self._is_finite and is_hidden and event != PROPOSE and not isinstance(event, Read):
            self._reject_endless_changes(host, whole, call)
        crashes = [partial(host.crash, point) for point in whole.effects.crash_points]
        return [whole, *(self._run_twice(host, saved, crash) for crash in crashes)]

    def _disk_of(self, process: int, saved: Content) -> Content:
        host = self.hosts[id_of(process)]
        return self._interned(host.save(host.restore(saved.value)["disk"]))

    def _saved(self, host: Host) -> Content:
        return self._interned(host.save({"self": host.node, "disk": host.disk}))

    def _run(self, host: Host, saved: Content, call: Callable[[], Effects]) -> Call:
        host.node, host.disk = host.restore(saved.value).values()
        with redirect_stdout(None):  # a node's prints would be those of all runs at once
            effects = call()
        return Call(effects, self._saved(host))

    def _run_twice(self, host: Host, saved: Content, call: Callable[[], Effects]) -> Call:
        first = self._run(host, saved, call)
        if (again := self._run(host, saved, call)) != first:
            raise ModelError(
                f"{_difference(first, again)} of {host.title} is not deterministic: equal calls "
                "give it different values; leave clocks, random numbers and global counters to "
                "the code around it"
            )
        return first

    def _reject_endless_changes(self, host: Host, first: Call, call: Callable[[], Effects]) -> None:
        seen = [first.saved]
        for _ in range(REPETITIONS):
            try:
                again = self._run(host, seen[-1], call)
            except Exception:  # the search gets there by itself
                return
            if again.effects.line != first.effects.line or again.saved in seen:
                return
            seen.append(again.saved)
        place = _place(seen[-2].value, seen[-1].value)
        raise ModelError(
            f"{place} of {host.title} changes at each repetition of an event, so no search can "
            "end: bound it, or leave it out in __getstate__; test-node takes it as it is"
        )


def _difference(one: Call, other: Call) -> str:
    """Name what two calls have done differently."""
    if one.saved != other.saved:
        return _place(one.saved.value, other.saved.value)
    sent, again = (tuple(message.saved for _, message in c.effects.sent) for c in (one, other))
    return f"message.{_place(sent, again)}".rstrip(".") if sent != again else "state()"


def _place(one: Saved, other: Saved) -> str:
    return place_of_difference(one, other).lstrip(".")
