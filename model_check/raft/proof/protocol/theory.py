"""The theories: the actions, axioms and lemmas that make up each proof."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, fields, replace
from functools import cache, wraps
from inspect import signature
from typing import Any, get_type_hints

from model_check.raft.bounds.setup import Setup
from model_check.raft.proof.logic import Sort
from model_check.raft.proof.protocol import actions, lemmas, membership, reads, snapshots
from model_check.raft.proof.protocol.actions import Action, Effect
from model_check.raft.proof.protocol.lemmas import Lemma
from model_check.raft.proof.protocol.state import State


@dataclass(frozen=True, kw_only=True)
class Theory:
    """One inductive proof: the lemmas hold initially, and every action preserves them."""

    name: str
    title: str
    state: type[State]
    actions: Sequence[Action]
    axioms: Sequence[Lemma]
    layers: Sequence[Sequence[Lemma]]
    """The inductive invariant. The proof of a layer assumes that layer and the earlier ones."""
    consequences: Sequence[Lemma]
    used: Sequence[str] = ("leader_completeness",)
    """The consequences that the proof of inductive lemmas uses."""

    @property
    def lemmas(self) -> list[Lemma]:
        return [lemma for layer in self.layers for lemma in layer]


@cache
def variables(function: Callable[..., Any]) -> tuple[tuple[str, Sort], ...]:
    """Return the name and sort of each parameter after the state."""
    hints = get_type_hints(function, include_extras=True)
    names = list(signature(function).parameters)[1:]
    return tuple((name, hints[name].__metadata__[0]) for name in names)


def vocabulary(state: type[State]) -> dict[str, tuple[tuple[Sort, ...], Sort]]:
    """Return the argument sorts and the result sort of each field of a state."""
    hints = get_type_hints(state, include_extras=True)
    found = {}
    for field in fields(state):
        arguments, result = hints[field.name].__metadata__
        found[field.name] = (
            tuple(sort.__metadata__[0] for sort in arguments),
            result.__metadata__[0],
        )
    return found


def theory_about(setup: Setup) -> Theory:
    """Return the smallest theory that covers the features of a setup."""
    reads = setup.clients is not None and setup.clients.reads > 0
    if setup.snapshots and reads:
        return WHOLE
    more = "-snapshots" if setup.snapshots else "-reads" if reads else ""
    return THEORIES[("joint" if setup.membership else "static") + more]


def without_guard(theory: Theory, action: str, guard: str) -> Theory:
    """Return the theory with one guard deleted, which should make it unprovable."""

    def weaken(whole: Action) -> Action:
        @wraps(whole)
        def weak(s: State, *arguments: Any) -> Effect:
            effect = whole(s, *arguments)
            guards = {name: holds for name, holds in effect.guards.items() if name != guard}
            return replace(effect, guards=guards)

        return weak

    return replace(
        theory, actions=[weaken(a) if a.__name__ == action else a for a in theory.actions]
    )


def without_lemma(theory: Theory, name: str) -> Theory:
    """Return the theory without one lemma or axiom."""
    return replace(
        theory,
        axioms=[axiom for axiom in theory.axioms if axiom.name != name],
        layers=[[lemma for lemma in layer if lemma.name != name] for layer in theory.layers],
    )


MORE = [*lemmas.FOR_READS, *lemmas.FOR_MEMBERSHIP]
STATIC = Theory(
    name="static",
    title="basic Raft (§5), fixed membership",
    state=State,
    actions=actions.ACTIONS,
    axioms=lemmas.AXIOMS,
    layers=[lemmas.LEMMAS],
    consequences=lemmas.CONSEQUENCES,
)

STATIC_SNAPSHOTS = replace(
    STATIC,
    name="static-snapshots",
    title="basic Raft with log compaction and InstallSnapshot (§7), fixed membership",
    state=snapshots.SnapshotState,
    actions=(*actions.ACTIONS, *snapshots.ACTIONS),
    layers=[[*lemmas.LEMMAS, *snapshots.LEMMAS]],
)

JOINT = Theory(
    name="joint",
    title="Raft with joint consensus (§6): a configuration holds from when it is appended",
    state=membership.JointState,
    actions=membership.with_configurations(actions.ACTIONS),
    axioms=(*lemmas.AXIOMS, *membership.AXIOMS),
    layers=[[*lemmas.LEMMAS, *MORE], membership.ORIGINS, membership.SPANS],
    consequences=membership.with_steps(lemmas.CONSEQUENCES),
)

STATIC_READS = replace(
    STATIC,
    name="static-reads",
    title="basic Raft with reads by ReadIndex (§8), fixed membership",
    state=reads.ReadState,
    actions=(*actions.ACTIONS, *reads.ACTIONS),
    layers=[[*lemmas.LEMMAS, *lemmas.FOR_READS], reads.LEMMAS],
    consequences=(*STATIC.consequences, *reads.CONSEQUENCES),
    used=("leader_completeness", "no_later_leader"),
)
JOINT_SNAPSHOTS = replace(
    JOINT,
    name="joint-snapshots",
    title="Raft with joint consensus (§6), log compaction and InstallSnapshot (§7)",
    state=membership.JointSnapshotState,
    actions=(*JOINT.actions, *snapshots.ACTIONS),
    layers=[[*STATIC_SNAPSHOTS.layers[0], *MORE], membership.ORIGINS, membership.SPANS],
)
JOINT_READS = replace(
    JOINT,
    name="joint-reads",
    title="Raft with joint consensus (§6) and reads by ReadIndex (§8)",
    state=reads.JointReadState,
    actions=(*JOINT.actions, *reads.ACTIONS),
    layers=[*JOINT.layers, [*reads.LEMMAS, *reads.FOR_MEMBERSHIP]],
    consequences=(*JOINT.consequences, *reads.with_steps(reads.CONSEQUENCES)),
    used=STATIC_READS.used,
)
WHOLE = replace(
    JOINT_READS,
    name="whole",
    title="Raft with joint consensus (§6), log compaction (§7) and reads by ReadIndex (§8)",
    state=reads.WholeState,
    actions=(*JOINT_SNAPSHOTS.actions, *reads.ACTIONS),
    layers=[*JOINT_SNAPSHOTS.layers, *JOINT_READS.layers[len(JOINT.layers) :]],
)

PARTS = STATIC, STATIC_SNAPSHOTS, STATIC_READS, JOINT, JOINT_SNAPSHOTS, JOINT_READS
"""The theories that ``WHOLE`` combines. None has a redundant guard or lemma."""
THEORIES = {theory.name: theory for theory in (*PARTS, WHOLE)}
