"""A second opinion on new invariants: seeded random walks of the model, without reductions.

The walks share no code with the proof. They can refute an invariant, and never show that it holds.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from itertools import product

from model_check.model import Witness
from model_check.raft.bounds.flags import parse_setup
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.model.servers import RULES, Rules
from model_check.reporting.trace import Trace
from model_check.runs.simulation import simulate

CLUSTERS = (
    ("--servers 3 --terms 6 --log-length 6", 8),
    ("--servers 1 --terms 12 --log-length 12 --with parallel-write,snapshot", 2),
    ("--servers 2 --terms 4 --log-length 6 --with parallel-write,snapshot,transfer", 2),
    ("--servers 3 --terms 4 --log-length 8 --with membership,snapshot", 4),
    ("--servers 3 --terms 4 --log-length 4 --with reads,transfer", 3),
    ("--servers 5 --terms 5 --log-length 4", 2),
)
"""The bounds, each with its number of walks in each profile."""
PROFILES = "paper", "server"
DEPTH = 300


@dataclass(frozen=True)
class Refutation:
    """A shortened run that violates an invariant."""

    flags: str
    trace: Trace
    walks: int

    def command(self, name: str) -> str:
        """Return the command that repeats these walks."""
        walks = f"--runs {self.walks} --depth {DEPTH} --seed 0"
        return f"python -m model_check simulate {self.flags} {walks} --property {name}"


class _WithoutWitnesses(RaftModel):
    def witnesses(self) -> Sequence[Witness]:
        return ()


def refutations(
    names: Collection[str], rules: Rules = RULES, poll: Callable[[], None] = lambda: None
) -> dict[str, Refutation]:
    """Return a run for each of these properties that a walk violates.

    ``poll`` is called after each step, and may raise to end the walks.
    """
    found: dict[str, Refutation] = {}
    for (bounds, walks), profile in product(CLUSTERS if names else (), PROFILES):
        flags = f"{bounds} --profile {profile}"
        model = _WithoutWitnesses(parse_setup(flags).unreduced(), rules)
        while only := {p.name for p in model.properties() if p.name in names} - found.keys():
            trace = simulate(
                model, runs=walks, depth=DEPTH, seed=0, only=only, report=lambda *_: poll()
            ).trace
            # A rule that raises an exception ends the walks too, but refutes no invariant.
            if not (trace and trace.violation and trace.violation.property.name in only):
                break
            found[trace.violation.property.name] = Refutation(flags, trace, walks)
    return found
