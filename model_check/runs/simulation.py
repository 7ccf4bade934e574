"""Random walks in the unreduced system, for bounds that cannot be exhausted.

A walk takes enabled steps at random and checks every property in every state and step. There are
no reductions and no visited set, so a pass shows only that these walks found no violation. A
violating walk is shrunk until no single step can be removed.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from model_check.core.properties import NO_EXCEPTION
from model_check.diagnostics.validation import reject_unknown_names
from model_check.diagnostics.watchdog import watchdog
from model_check.model import AnyModel, AnyStep, Property, Witness
from model_check.model.guard import guarded
from model_check.reporting.exit_codes import exit_code_of, never_applied
from model_check.reporting.scope import Scope
from model_check.reporting.trace import Trace
from model_check.reporting.trace_step import TraceStep
from model_check.runs.shrinking import minimised
from model_check.runs.stepper import Stepper, properties_to_check, scope_of_runs

DELIVERIES = 0.8
"""The probability that a walk delivers a message, if there is one, instead of taking an action."""
RECENT = 4
ATTEMPTS = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Simulation:
    """The result of a number of walks."""

    seed: int
    walks: int
    steps: int
    moves: int
    lengths: tuple[tuple[int, int], ...]
    """(steps, walks of this length), ascending."""
    witnesses: tuple[tuple[str, int], ...]
    """(witness, walks that reached it)."""
    trace: Trace | None
    scope: Scope
    warning: str = ""
    """Why the walks show little or nothing about the model, if so."""
    idle: tuple[str, ...] = ()
    """The properties that have applied in no walk."""
    unanswered: tuple[str, ...] = ()
    """What the walks were asked for and have never checked, in words."""

    @property
    def exit_code(self) -> int:
        is_violated = self.trace is not None
        return exit_code_of(is_violated=is_violated, is_complete=True, unanswered=self.unanswered)


def choose(path: Stepper, rng: random.Random) -> TraceStep | None:
    """Return a random enabled step, or ``None`` if there is none.

    A step without an effect is returned only after ``ATTEMPTS`` tries to find another.
    """
    found = None
    for _ in range(ATTEMPTS):
        steps = [*filter(path.can_send, _any_steps(path, rng))]
        if steps:
            found = rng.choice(steps) if len(steps) > 1 else steps[0]
            if path.does_something(found):
                return found
    return found or next((choice.step for choice in path.choices()), None)


def _any_steps(path: Stepper, rng: random.Random) -> list[TraceStep]:
    """Return the outcomes of one randomly chosen action or delivery."""
    model, process = path.model, rng.choice(path.model.processes)
    inbox = [(q, message) for q, _, message, _ in path.network.arriving(to=process)]
    if inbox and rng.random() < DELIVERIES:
        # Half of the time prefer a recent message, since old ones rarely have an effect.
        return path.steps_of(process, *rng.choice(inbox[-RECENT:] if rng.random() < 0.5 else inbox))
    offered = model.actions(process, path.state_of(process))
    weights = [model.weight(action) for action in offered]
    return path.steps_of(process, None, rng.choices(offered, weights)[0]) if offered else []


@watchdog()
def simulate(
    model: AnyModel,
    *,
    runs: int,
    depth: int,
    seed: int,
    only: Iterable[str] = (),
    report: Callable[[int, int], None] = lambda walks, steps: None,
) -> Simulation:
    """Take ``runs`` random walks of up to ``depth`` steps; stop at the first violation.

    After each step, ``report`` gets the number of walks that have passed, and of all steps.
    """
    model, named = guarded(model), set(only)
    reject_unknown_names(named, model.properties())
    properties, witnesses = properties_to_check(model, named), model.witnesses()
    steps = moves = walks = 0
    lengths: Counter[int] = Counter()
    reached: Counter[str] = Counter({w.name: 0 for w in witnesses})
    trace: Trace | None = None
    idle = [prop.name for prop in properties]
    initial = [tuple(states) for states in model.initial_states()]
    while walks < runs and trace is None:
        rng = random.Random(f"{seed}/{walks}")
        walk = Stepper(model, initial[0] if len(initial) == 1 else rng.choice(initial), properties)
        seen: set[str] = set()
        while len(walk.steps) < depth and not walk.violation:
            step = choose(walk, rng)
            if step is None:
                break
            walk.take(step)
            seen |= _reached(witnesses, walk, step, seen)
            report(walks, steps + len(walk.steps))
        walks += 1
        steps += len(walk.steps)
        moves += sum(step.moves for step in walk.steps)
        lengths[len(walk.steps)] += 1
        reached.update(seen)
        idle = [name for name in walk.idle() if name in idle]
        if walk.violation:
            trace = minimised(walk)
    warning = "" if trace else _warning(properties[1:], moves)
    unanswered = never_applied([name for name in idle if not model._may_stay_idle(name)])
    if warning and not (moves and (witnesses or NO_EXCEPTION.name in named)):
        unanswered = (warning, *unanswered)
    return Simulation(
        seed=seed,
        walks=walks,
        steps=steps,
        moves=moves,
        lengths=tuple(sorted(lengths.items())),
        witnesses=tuple(reached.items()),
        trace=trace,
        scope=scope_of_runs(model, properties),
        warning=warning,
        idle=tuple(idle),
        unanswered=() if trace else unanswered,
    )


def _warning(properties: Sequence[Property], moves: int) -> str:
    """Return a warning if the random walks passed vacuously, or else the empty string."""
    if not moves:
        return "no step changed any process"
    return "" if properties else "no property was checked, only that no step raises an exception"


def _reached(
    witnesses: Sequence[Witness], walk: Stepper, step: TraceStep, seen: set[str]
) -> set[str]:
    """Return the reachability checks (witnesses) that this step or state newly satisfies."""
    found = set()
    for witness in witnesses:
        if witness.name in seen or step.outcome is None:
            continue
        if isinstance(witness.over[0], AnyStep):
            shown = bool(step.outcome.step) and bool(witness.verdict(*step.outcome.step))
        else:
            values = (
                v for now in walk.global_states(witness) for v in now.combinations(witness.over)
            )
            shown = any(witness.verdict(*chosen) for chosen in values)
        if shown:
            found.add(witness.name)
    return found
