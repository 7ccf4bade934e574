"""The interface that users implement to check a protocol. Read ``core.model`` first.

``Model`` adds the methods that the layers around the core call: channels, deadlock, liveness, and
the texts of reports and diagrams.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from model_check.core.errors import ModelError
from model_check.core.model import CoreModel, Outcome
from model_check.core.properties import Sent
from model_check.core.values import names_in, show
from model_check.model.diagram_style import Look
from model_check.model.main_module import register_main_module
from model_check.model.omission import Omission
from model_check.model.temporal import Goal


@dataclass(frozen=True, slots=True, kw_only=True)
class Channel:
    """The faults that messages from one process to another may suffer; by default, all of them."""

    in_order: bool = False
    """Whether messages arrive in the order in which they were sent (FIFO)."""
    loses: bool = True
    """Whether a message may be lost."""
    repeats: bool = True
    """Whether a message may be duplicated."""
    capacity: int | None = None
    """The maximum number of messages in flight, or ``None`` for no limit.

    A full lossy channel drops a new message; a full reliable channel blocks the sender.
    """

    def __post_init__(self) -> None:
        """Reject a channel that can carry nothing."""
        if self.capacity is not None and self.capacity < 1:
            raise ModelError(f"the capacity of a channel must be at least 1, not {self.capacity}")

    def __str__(self) -> str:
        """Describe the channel in words."""
        happens = [
            "in order" if self.in_order else "in any order",
            "some may be lost" if self.loses else "none is lost",
            "some may be duplicated" if self.repeats else "none is duplicated",
        ]
        if self.capacity is not None:
            happens.append(f"at most {self.capacity} at a time")
        return "messages arrive " + ", ".join(happens)


class Model[State, Message, Action, Fact](CoreModel[State, Message, Action, Fact]):
    """A protocol of processes. Only ``processes`` and ``initial_states`` must be given."""

    name: str = "model"
    """By default, the name of the class."""
    notation: str = ""
    """How to read the output of ``show``, if that is not obvious."""

    _shortcuts_rest_on_properties = True
    """Whether a check of only some properties must use the model ``without_shortcuts``."""

    def _users_code(self) -> object:
        """Return the object whose attributes, class and module must not change during a search."""
        return self

    def _may_stay_idle(self, name: str) -> bool:
        """Return whether a check can pass although this property or goal has never applied."""
        return False

    def __init_subclass__(cls, **arguments: object) -> None:
        """Name a model after its class, unless it or a base class sets a name."""
        super().__init_subclass__(**arguments)
        owner = next(kind for kind in cls.__mro__ if "name" in vars(kind))
        if owner is Model or vars(owner)["name"] == owner.__name__:
            cls.name = cls.__name__
        if cls.__module__ == "__main__":
            register_main_module()

    # Channels, and bounds on the whole state.

    def initial_messages(self, states: tuple[State, ...]) -> Iterable[tuple[int, int, Message]]:
        """Return the messages in flight in an initial state, as (sender, receiver, message)."""
        return ()

    def channel(self, source: int, target: int) -> Channel:
        """Return the channel from one process to another.

        Overriding this method disables the reductions, which hold only for the default channel.
        """
        return Channel()

    def state_constraint(self, states: tuple[State, ...], messages: tuple[Sent, ...]) -> bool:
        """Return whether to explore the successors of a state, like TLC's CONSTRAINT."""
        return True

    # Deadlock and liveness.

    def may_end(self, states: tuple[State, ...]) -> bool:
        """Return whether a run may end in these process states, with no message in flight.

        It is called in states in which no step is enabled; false reports a deadlock. By default a
        run may end anywhere.
        """
        return True

    def need_not_happen(self, action: Action) -> bool:
        """Return whether a run may end although this action, such as a crash, is enabled."""
        return False

    def goals(self) -> Sequence[Goal]:
        """Return the goals and the liveness properties."""
        return ()

    def without_shortcuts(self) -> Model[State, Message, Action, Fact] | None:
        """Return the model without its model-specific reductions, or ``None`` if it has none.

        A violation that was found with those reductions is confirmed by a search without them. If
        they add behaviours, give this model no witnesses: those of the other are searched for.
        """
        return None

    def left_unchecked(self) -> Sequence[Omission]:
        """Return what the model itself leaves out of a check, so that the verdict can say it.

        By default this is what its shortcuts skip, since the checker cannot verify them.
        """
        if self.without_shortcuts() is None:
            return ()
        return [Omission("behaviour", "the runs that the model's shortcuts skip")]

    # Names and texts for reports.

    def description(self) -> str:
        """Describe the model and its bounds. A checkpoint with another one is rejected."""
        return f"{self.name} of processes {', '.join(map(str, self.processes))}"

    def weight(self, action: Action) -> float:
        """Return the relative frequency with which a random walk takes an action."""
        return 1.0

    def show(self, value: object) -> str:
        """Format a value for traces."""
        return show(value)

    # Diagrams.

    def look(self, process: int, state: State) -> Look:
        """Return how diagrams show a process in a state."""
        return Look(title=self.show(state))

    def label(self, value: Action | Message) -> str:
        """Return an action or a message in a few words."""
        return self.show(value)

    def changes(self, before: State, after: State) -> Sequence[str]:
        """Describe each change of a step in a few words.

        By default, traces list the changed fields.
        """
        return ()

    def why_refused(self, message: Message, outcome: Outcome[State, Message, Fact]) -> str:
        """Return why the receiver refuses a message in this outcome, or nothing if it does not."""
        return ""

    def is_crash(self, action: Action) -> bool:
        """Return whether an action makes a process lose what it has not stored."""
        return False

    def parts(self, value: object) -> Sequence[str]:
        """Return the fields of a value that traces compare one by one; none to show it whole."""
        return names_in(value) or ()


AnyModel = Model[Any, Any, Any, Any]
