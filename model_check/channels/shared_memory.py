"""A ``Model`` of threads that share memory: for locks, a common clock, or any global state."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple, NoReturn

from model_check.core.errors import ModelError, definition_of
from model_check.core.values import written
from model_check.model import Model, Outcome


class MemoryWasRead(BaseException):
    """A predicate needs more than the threads."""

    times: ClassVar[int] = 0
    """How often this was raised. A search compares it, since a predicate may catch anything."""


@dataclass(frozen=True, slots=True)
class Shared:
    """A global state: the state of each thread, and the memory."""

    threads: tuple[Any, ...]
    memory: Any = None

    if not TYPE_CHECKING:  # a type checker would accept any name

        def __getattr__(self, name: str) -> NoReturn:
            """Handle a missing attribute. A search leaves ``memory`` unset to see who reads it."""
            if name == "memory":
                MemoryWasRead.times += 1
                raise MemoryWasRead
            raise AttributeError(f"'Shared' object has no attribute {name!r}", name=name, obj=self)


class Turn(NamedTuple):
    """An action: this thread takes a step, with one of its choices."""

    thread: int
    choice: Any


class Threads(Model[Shared, Any, Turn, Any]):
    """Each step of a thread reads and changes its own state and the memory, and nothing else.

    Properties see all threads as one process, whose state is a ``Shared`` and whose actions are
    ``Turn`` values.
    """

    processes = (0,)

    def __init_subclass__(cls, **arguments: object) -> None:
        """Reject a class whose steps could read other threads."""
        super().__init_subclass__(**arguments)
        if vars(cls).keys() & {"actions", "act"}:
            raise ModelError(f"{cls.__name__}: threads define choices() and step(), not act()")

    @abstractmethod
    def begin(self) -> Iterable[Shared]:
        """Return the initial states."""

    def choices(self, thread: int, own: Any, memory: Any) -> Sequence[Any]:
        """Return the choices of a thread; none if it is blocked."""
        return (None,)

    @abstractmethod
    def step(self, thread: int, own: Any, memory: Any, choice: Any) -> tuple[Any, Any]:
        """Return the state of a thread and the memory after a step."""

    def initial_states(self) -> list[tuple[Shared]]:
        """Return the initial states of the single process that stands for all threads."""
        return [(state,) for state in self.begin()]

    def actions(self, process: int, state: Shared) -> list[Turn]:
        every = enumerate(state.threads)
        return [
            Turn(i, choice) for i, own in every for choice in self.choices(i, own, state.memory)
        ]

    def act(self, process: int, state: Shared, action: Turn) -> Outcome[Shared, Any, Any]:
        thread, choice = action
        found: object = self.step(thread, state.threads[thread], state.memory, choice)
        if not isinstance(found, tuple) or len(found) != 2:
            problem = f"step() must return the thread's state and the memory, not {written(found)}"
            if isinstance(found, list):
                problem += "; use choices() for nondeterminism"
            raise ModelError(problem).at(definition_of(self.step))
        own, memory = found
        threads = (*state.threads[:thread], own, *state.threads[thread + 1 :])
        return Outcome(state=Shared(threads, memory))

    def kind_of_action(self, action: Turn) -> str:
        """Return the name under which statistics count an action: that of its thread."""
        return f"thread {action.thread}"

    def name_of(self, process: int) -> str:
        """Name the one process that stands for all threads."""
        return "threads"

    def show(self, value: object) -> str:
        """Format a value for traces; a thread's step shows as its thread and its choice."""
        if not isinstance(value, Turn):
            return super().show(value)
        choice = "" if value.choice is None else f", {super().show(value.choice)}"
        return self.kind_of_action(value) + choice
