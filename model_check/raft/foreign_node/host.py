"""The events of one node, and its disk. Nothing else calls a node."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from inspect import iscoroutinefunction
from typing import Any, NamedTuple

from model_check.core.errors import ModelError, ask, definition_of, first_line
from model_check.core.properties import parameter_names
from model_check.core.values import kind_of, written
from model_check.raft.foreign_node.protocol import Start
from model_check.raft.foreign_node.saving import Saved, Saver, Unsavable, text_of
from model_check.raft.foreign_node.states import NodeState, line_of, names_of, state_in

METHODS = "election_timeout", "heartbeat", "propose", "receive", "state"
EVENTS = "election timeout", "heartbeat", "propose", "crash, restart"
TIMEOUT, HEARTBEAT, PROPOSE, RESTART = EVENTS
LEAVE_OUT = "move it to the code around the node, or leave it out in __getstate__"
OTHER_READ = "read() is called only if its one parameter is named answer"
STORE_FIRST = (
    "A node may crash after any write or message. Store before you send, and store what belongs\n"
    "together in one disk.update(). If your driver does that for the node, say so in its class:\n"
    "stores_before_sending = True"
)


@dataclass(frozen=True, slots=True)
class Message:
    """A message as it was when it was sent."""

    source: str
    kind: str
    saved: Saved

    def __str__(self) -> str:
        return text_of(self.saved)


@dataclass(frozen=True, slots=True)
class Read:
    """A read that begins after the entry with this index was committed."""

    committed: int
    kind = "read"

    def __str__(self) -> str:
        return f"read, after entry {self.committed} was committed"


@dataclass(frozen=True, slots=True)
class Answer:
    """The answer to a ``Read``, which reflects the entries up to an index."""

    committed: int
    reflected: int


def _kind_of(message: object) -> str:
    """Guess the kind of a message. That only helps to count, to vary and to shrink."""
    if isinstance(message, dict):
        kinds = (message[key] for key in ("type", "kind", "Type") if key in message)
        return str(next(kinds, "message"))
    return "message" if isinstance(message, str) else kind_of(message)


Event = str | Message | Read
"""A string is one of the ``EVENTS``, or the name of one of the node's ``extra_actions``."""
Sent = tuple[tuple[str, Message], ...]


class CrashPoint(NamedTuple):
    """A moment within a call: the disk, and the messages so far."""

    disk: Saved
    sent: Sent


class Effects(NamedTuple):
    """What a call has done. ``line`` is the node's state afterwards."""

    line: str
    sent: Sent
    answers: tuple[Answer, ...] = ()
    crash_points: tuple[CrashPoint, ...] = ()
    """The moments at which a crash would have lost a later write, if they were asked for."""
    has_crashed: bool = False


class Disk(dict[str, Any]):
    """A dictionary that stores copies. What a node changes in place is stored at once."""

    def __init__(self, copy: Callable[[Any], Any], on_write: Callable[[], None]) -> None:
        self._copy, self._on_write = copy, on_write

    def update(self, *others: Any, **more: Any) -> None:
        """Write several keys atomically."""
        super().update(self._copy(dict(*others, **more)))
        self._on_write()

    def __setitem__(self, key: str, value: Any) -> None:
        self.update({key: value})

    def __ior__(self, other: Any) -> Disk:  # type: ignore[override,misc]
        self.update(other)
        return self

    def setdefault(self, key: str, default: Any = None) -> Any:
        """Return a part of the disk. If that is a new dictionary, it stores copies too."""
        if key not in self and type(default) is dict:
            super().setdefault(key, Disk(self._copy, self._on_write)).update(default)
        elif key not in self:
            self[key] = default
        return self[key]

    def __reduce__(self) -> tuple[Any, ...]:
        return Disk, (self._copy, self._on_write), dict(self)

    def __setstate__(self, items: dict[str, Any]) -> None:
        super().update(items)


class Host:
    """A running node with its disk. Raises ``ModelError`` if the node breaks the protocol."""

    def __init__(self, start: Start, name: str, servers: int, saver: Saver) -> None:
        self.name, self.title = name, getattr(start, "__name__", "node")
        self._start, self._names, self._saver = start, names_of(servers), saver
        self._sent: list[tuple[str, Message]] = []
        self._answers: list[Answer] = []
        self._is_atomic = False
        self._sent_with: dict[Saved, int] | None = None
        """While a call may crash: how many messages it has sent up to each state of the disk."""

        def send(to: str, message: Any) -> None:
            if to not in self._names:
                raise ValueError(f"send() takes one of {self._names} first, not {written(to)}")
            self._sent.append((to, Message(name, _kind_of(message), self.save(message, "message"))))
            note_progress()

        def answer(read: Read, index: int) -> None:
            self._answers.append(Answer(read.committed, index))

        def note_progress() -> None:
            if self._sent_with is not None:
                with suppress(Unsavable):
                    self._sent_with[saver.save(self.disk)] = len(self._sent)

        def copy(value: Any) -> Any:
            with suppress(Exception):
                return saver.restore(saver.save(value))
            self._is_atomic = True  # only a test can take such a disk, and it cannot undo a write
            if type(value) is dict:
                return {key: copy(item) for key, item in value.items()}
            return [*value] if type(value) is list else value

        for function in send, answer, note_progress, copy:
            saver.keep(function.__name__, function)
        self._send, self._answer, self.disk = send, answer, Disk(copy, note_progress)
        self.node: Any = None

    def install(self) -> Effects:
        """Start the node for the first time, and note what it offers."""
        self._sent = []
        ask(f"{self.title}(name, peers, disk, send) raised", self._restart)
        self.extra_actions: tuple[str, ...] = tuple(getattr(self.node, "extra_actions", ()))
        for name in *METHODS, *self.extra_actions:
            method = getattr(self.node, name, None)
            if not callable(method) or iscoroutinefunction(method):
                needs = f"{self.title} needs a method {name}, without async"
                raise ModelError(f"{needs}; it takes {', '.join(METHODS)}")
        read = getattr(self.node, "read", None)  # many nodes have one for their own clients
        self.has_reads = callable(read) and parameter_names(read) == ["answer"]
        self.has_other_read = callable(read) and not self.has_reads
        self._is_atomic |= getattr(self.node, "stores_before_sending", False)
        effects = Effects(ask("state() raised", self._line), tuple(self._sent))
        self.has_votes = '"vote":' in effects.line
        self.has_machine = state_in(effects.line).machine is not None
        return effects

    def call(self, state: NodeState, event: Event, *, may_crash: bool = False) -> Effects:
        """Give an event to the node, which is in this state."""
        self._sent, self._answers = [], []
        sent_with: dict[Saved, int] = {}
        self._sent_with = sent_with if may_crash and not self._is_atomic else None
        try:
            self._dispatch(state, event)
        finally:
            self._sent_with = None
        sent, points = tuple(self._sent), tuple[CrashPoint, ...]()
        if sent_with and not self._is_atomic:
            sent_with.pop(self.save(self.disk, "disk"), None)
            points = tuple(CrashPoint(disk, sent[:count]) for disk, count in sent_with.items())
        return Effects(self._line(), sent, tuple(self._answers), points)

    def crash(self, point: CrashPoint) -> Effects:
        """Undo what the last call has done after a moment, and restart the node."""
        self.disk, self._sent = self.restore(point.disk), [*point.sent]
        self._restart()
        return Effects(self._line(), tuple(self._sent), has_crashed=True)

    def _dispatch(self, state: NodeState, event: Event) -> None:
        node = self.node
        if isinstance(event, Message):
            node.receive(event.source, self.restore(event.saved))
        elif isinstance(event, Read):
            node.read(partial(self._answer, event))
        elif event == PROPOSE:
            node.propose(f"{state.term}.{state.next_index}")
        elif event == RESTART:
            self._restart()
        else:
            getattr(node, event.replace(" ", "_"))()

    def close(self) -> None:
        """End what a node with asyncio runs in the background. It writes and sends nothing."""
        if end_tasks := getattr(type(self.node), "_end_tasks", None):
            end_tasks(self.node)

    def _restart(self) -> None:
        self.close()
        peers = [name for name in self._names if name != self.name]
        self.node = self._start(self.name, peers, self.disk, self._send)

    def _line(self) -> str:
        """Return the node's state as a line of a trace."""
        state = self.node.state()
        try:
            return line_of(self.name, state, self._names)
        except (TypeError, ValueError, LookupError) as error:
            raise ModelError(f"state() {error}").at(definition_of(self.node.state)) from None

    def save(self, value: object, name: str = "") -> Saved:
        try:
            return self._saver.save(value)
        except Unsavable as error:
            place = f"{name}{error.place}".lstrip(".")
            problem = f"{place} of {self.title} cannot be saved ({error})"
            raise ModelError(f"{problem}: {LEAVE_OUT}") from None

    def restore(self, saved: Saved) -> Any:
        try:
            return self._saver.restore(saved)
        except Exception as error:  # it is no fault of the node's Raft
            raise ModelError(f"{self.title} cannot be restored: {first_line(error)}") from None
