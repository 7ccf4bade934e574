"""The scope of a verdict: what was checked, and what was left out.

Every verdict takes its words from a ``Scope``. The unchecked properties are not declared, but
derived: they are those of the model for which no verdict exists. So a layer that switches one off
cannot forget to say so.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass

from model_check.core.properties import NO_EXCEPTION, Property, Witness
from model_check.model import Goal, Omission
from model_check.model.omission import Kind

PLURALS: dict[Kind, str] = {"property": "properties", "goal": "goals", "witness": "witnesses"}
"""The kinds of omission whose subject is a name."""
MOST_NAMES = 3
"""A verdict counts a longer list of names."""
ENDED_EARLY = "the search ended early"
"""The cause of what a violation or a limit has left out."""
NEEDS_A_SEARCH = "goals need a search"


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """What a verdict covers."""

    checked: tuple[str, ...] = ()
    """The names of the properties and goals that were checked."""
    omissions: tuple[Omission, ...] = ()

    @classmethod
    def of(
        cls,
        wanted: Iterable[Property | Goal],
        checked: Collection[str],
        why: Callable[[Property | Goal], str],
        more: Iterable[Omission] = (),
    ) -> Scope:
        """Compare what a full check covers with the names that were ``checked``.

        ``why`` gives the cause for each that is missing. ``more`` are the other omissions.
        """
        names, missing = list[str](), list[Omission]()
        for one in wanted:
            if one.name not in checked:
                missing.append(Omission(kind_of(one), one.name, why(one)))
            elif one is not NO_EXCEPTION and not isinstance(one, Witness):
                names.append(one.name)
        return cls(checked=tuple(names), omissions=(*missing, *more))

    def of_kind(self, *kinds: Kind) -> list[Omission]:
        """Return the omissions of these kinds."""
        return [omission for omission in self.omissions if omission.kind in kinds]

    @property
    def has_every_property(self) -> bool:
        """Whether every property, goal and witness was checked."""
        return not self.of_kind(*PLURALS)

    @property
    def is_counted(self) -> bool:
        """Whether a verdict gives the number of the checked properties."""
        return not self.has_every_property and len(self.checked) > MOST_NAMES

    @property
    def properties(self) -> str:
        """What was checked, in words."""
        if self.has_every_property:
            return "every property"
        if self.is_counted:
            return f"{len(self.checked)} properties"
        return _listed(self.checked or [NO_EXCEPTION.name])

    @property
    def properties_hold(self) -> str:
        """The statement that what was checked holds."""
        is_plural = not self.has_every_property and len(self.checked) > 1
        return f"{self.properties} {'hold' if is_plural else 'holds'}"

    @property
    def unchecked(self) -> str:
        """The remark that names the unchecked properties, goals and witnesses, if there are any."""
        by_cause: dict[str, list[Omission]] = {}
        for omission in self.of_kind(*PLURALS):
            by_cause.setdefault(omission.cause, []).append(omission)
        groups = [_because(_named(group), cause) for cause, group in by_cause.items()]
        return _remark("not checked", groups)

    @property
    def remarks(self) -> str:
        """The end of a verdict: what was left out, except by bounds. Each part begins with ";"."""
        uncovered = [_because(one.subject, one.cause) for one in self.of_kind("behaviour")]
        return self.unchecked + _remark("not covered", uncovered)


def kind_of(one: Property | Goal) -> Kind:
    """Return the kind of omission that leaving this out is."""
    if isinstance(one, Goal):
        return "goal"
    return "witness" if isinstance(one, Witness) else "property"


def _named(omissions: Sequence[Omission]) -> str:
    """Name the properties that one cause has left out. If a flag did so, count a long list."""
    if len(omissions) <= MOST_NAMES or omissions[0].cause == ENDED_EARLY:
        return _listed([omission.subject for omission in omissions])
    counts = Counter(omission.kind for omission in omissions)
    return _listed([f"{n} {kind if n == 1 else PLURALS[kind]}" for kind, n in counts.items()])


def _listed(words: Sequence[str]) -> str:
    *others, last = words
    return f"{', '.join(others)} and {last}" if others else str(last)


def _remark(caption: str, parts: Sequence[str]) -> str:
    return f"; {caption}: {', '.join(parts)}" if parts else ""


def _because(text: str, cause: str) -> str:
    return f"{text} ({cause})" if cause else text
