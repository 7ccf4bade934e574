"""The proof obligations of one symbolic step.

The actions that ``abstract_actions`` yields are run on the abstract state that the server was built
from. Their guards must hold, the resulting server must equal the one that the rules return, and the
rules must send only what the actions send. So each message satisfies its receiver's assumptions.
The step's effects must also satisfy the properties of ``spec`` about effects.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, fields, is_dataclass, replace
from functools import partial
from itertools import chain, starmap
from types import FunctionType
from typing import Any

import z3

from model_check.raft.proof.protocol import actions as act
from model_check.raft.proof.protocol import membership as joint
from model_check.raft.proof.protocol import reads as reading
from model_check.raft.proof.refinement.action_mapping import Call, StepAdapter
from model_check.raft.proof.symbolic.execution.executor import Unmerged, Unsupported, path
from model_check.raft.proof.symbolic.execution.merging import condition_of
from model_check.raft.proof.symbolic.execution.sequences import Many, Seq
from model_check.raft.proof.symbolic.execution.values import (
    ANY_SERVER,
    ME,
    SET,
    Num,
    Payload,
    Set,
    Term,
    term_of,
    z,
)
from model_check.raft.proof.symbolic.inputs.events import EVENTS, is_request, message_invariants
from model_check.raft.proof.symbolic.inputs.pending_reads import (
    ASKER,
    IS_ASKED_HERE,
    ONE,
    Earlier,
    Requests,
)
from model_check.raft.proof.symbolic.inputs.server import (
    MESSAGE,
    VALUE,
    S,
    base_of,
    begun_by_leaders,
    by_lemma,
    content,
    counts_answers,
    has_matched,
    in_force,
    local_invariants,
    part_of,
    read_invariants,
    round_of,
)
from model_check.raft.proof.symbolic.obligations.contracts import CHANGES, PARTS, SkippedCall
from model_check.raft.proof.symbolic.obligations.driver import forwarded, same_data, written
from model_check.raft.proof.symbolic.obligations.type_invariant import type_errors
from spec.events import (
    Effects,
    Event,
    PersistEntries,
    ReadReady,
    ReadRefused,
    ReadRequest,
    Restart,
    Send,
)
from spec.messages import AppendEntries, InstallSnapshot, ReadIndexResponse
from spec.properties.base import Step
from spec.properties.clients import requests_are_answered
from spec.properties.elections import (
    end_of_leadership_is_told,
    leaders_are_reported,
    new_leader_announces_itself,
)
from spec.properties.goals import STEPS
from spec.properties.logs import durable_before_sent
from spec.properties.reads import reads_are_not_forgotten
from spec.properties.snapshots import state_machine_can_follow
from spec.state import Candidate, Configuration, Leader, Server


@dataclass(frozen=True, slots=True)
class Statement:
    """The property of ``spec`` that an obligation states."""

    name: str
    restatement: str = ""
    """What the obligation says, unless it is the result of the property's own function."""


@dataclass(frozen=True, slots=True)
class Obligation:
    """A proof obligation: a formula that must hold at the end of a path."""

    name: str
    holds: Term
    written: str = ""
    """Source text that locates the line of ``spec`` that could violate it."""
    broken: str = " is false"
    """The suffix of the failure message."""
    states: Statement | None = None

    @property
    def is_trivial(self) -> bool:
        """Return whether the formula simplifies to true."""
        return self.holds is True or bool(z3.is_true(z3.simplify(self.holds)))


@dataclass
class SymbolicStep:
    """One step on one path, with its proof obligations."""

    after: Server
    obligations: Sequence[Obligation]
    """The obligations about the resulting server and the effects."""
    effects: Effects = ()
    guards: Sequence[Obligation] = ()
    """The obligations that the actions are enabled."""
    lemmas: Sequence[Term] = ()
    """Facts about the resulting state, which may be assumed once the guards are proved."""


def execute_step(
    step: Callable[[], Any], lifted: Any, before: Server, event: Event
) -> SymbolicStep:
    """Execute a step and its abstract actions, and collect the proof obligations."""
    after, asked = step()
    after, effects = own_part(after, asked)
    about = path().notes.get("is about")
    others = path().notes.get("ends with", [])
    if ill_typed := type_obligations(after, effects):
        return SymbolicStep(after, ill_typed, effects)
    adapter = StepAdapter(
        request=lambda message: MESSAGE,
        counted=counted,
        appended=appended,
        is_same=is_same,
        heard=lambda heartbeat: [(answer_heartbeat, (ME, heartbeat))],
        confirmed=lambda reads: path().notes.get("confirmed", {}).get(str(reads.round), NO_SERVERS),
    )
    calls = list(lifted["abstract_actions"](before, event, after, effects, adapter))
    state, guards, lemmas = run(S, calls)
    lifted["same_reads"](Decided(state), before, event, after, effects)
    lemmas += [] if after.log is before.log else list(configurations_kept(state, after))
    obligations = same_server(state, after) + sent(state, after, effects)
    own = Step(before, event, after, effects)
    owed = chain(same_data(own), written(own, lifted["options"]), forwarded(own))
    obligations += starmap(Obligation, owed)
    for rest in others:
        precondition = PARTS[rest.rule].precondition(rest.server, *rest.more)
        text = f"{rest.rule}: its precondition holds"
        obligations.append(Obligation(text, precondition, f"{rest.rule}("))
    for used, own_configuration in path().notes.get("counted in", ()):
        is_own = term_of(used) == term_of(own_configuration)
        text = "agreed_index gets the leader's configuration"
        obligations.append(Obligation(text, is_own, "agreed_index("))
    taken = Step(before, event, after, asked)
    obligations += effect_obligations(lifted, taken, others)
    if about in PARTS:
        obligations.append(postcondition_obligation(lifted, about, taken))
    if about in CHANGES:
        obligations.append(frame_obligation(about, before, after))
    return SymbolicStep(after, obligations, effects, guards, lemmas)


def own_part(after: Any, asked: Any) -> tuple[Any, Effects]:
    """Return the result of a step without the skipped helper rules that end it."""
    if asked.__class__ is not tuple or type(asked) not in (tuple, Many):
        raise Unsupported("a step returns effects that are not a tuple of effects")
    for rest in reversed(path().notes.get("ends with", [])):
        if after is not rest.left:
            raise Unsupported(
                f"a rule changes the server after {rest.rule}(), which must end the step"
            )
        after = rest.server
    return after, tuple(effect for effect in asked if type(effect) is not SkippedCall)


def execute_hidden(step: Callable[[], Any], about: str, before: Server) -> SymbolicStep:
    """Execute a helper rule that may only change which servers have responded to a leader."""
    after, _ = step()
    obligations = [*type_obligations(after, ()), frame_obligation(about, before, after)]
    if isinstance(before.role, Leader) and isinstance(after.role, Leader):
        same = counts_answers(before.role) == counts_answers(after.role)
        obligations.append(Obligation("answers are counted as before", same, "answered="))
    return SymbolicStep(after, obligations)


def execute_recovery(recover: Callable[..., Server], before: Server) -> SymbolicStep:
    """Execute ``recover`` as a driver calls it, on the persistent state of a server."""
    after = recover(
        server_id=before.server_id,
        configuration=before.first_configuration,
        current_term=before.current_term,
        voted_for=before.voted_for,
        log=before.log,
    )
    state, guards, lemmas = run(S, [(act.restart, (ME, after.commit_index))])
    lemmas += [] if after.log is before.log else list(configurations_kept(state, after))
    obligations = type_obligations(after, ()) or same_server(state, after)
    obligations += starmap(Obligation, same_data(Step(before, EVENTS["Restart"](), after, ())))
    return SymbolicStep(after, obligations, (), guards, lemmas)


def type_obligations(after: Server, effects: Effects) -> list[Obligation]:
    """Return a false obligation for each part of a step's result that is not as declared."""
    errors = chain(type_errors(after, Server, "server"), type_errors(effects, Effects, "an effect"))
    return [
        Obligation(f"{place} {wanted}", z3.BoolVal(False), f"{place.rpartition('.')[2]}=")
        for place, wanted in errors
    ]


def frame_obligation(about: str, before: Server, after: Server) -> Obligation:
    """Return the obligation that a helper rule changes only the fields that it hides."""
    text = f"only {' and '.join(CHANGES[about])} changes"
    return Obligation(text, z3.BoolVal(same_except(before, after, CHANGES[about])))


def same_except(before: Any, after: Any, parts: Sequence[str]) -> bool:
    """Return whether two servers are identical, except for these fields of a leader's role."""

    def same(one: Any, other: Any, kind: type, but: Sequence[str]) -> bool:
        names = [field.name for field in fields(kind) if field.name not in but]
        return all(part_of(one, each) is part_of(other, each) for each in names)

    if after is before or not isinstance(after.role, Leader):
        return after is before
    return same(before, after, Server, ["role"]) and same(before.role, after.role, Leader, parts)


NO_SERVERS = z3.Const("nobody", SET)


# --- The actions --------------------------------------------------------------------------------


def counted(index: Any) -> Term:
    """Return the quorum that the leader counted to commit an index, or ``NO_SERVERS``."""
    return path().notes.get("counted", {}).get(str(index), NO_SERVERS)


def is_same(one: Any, other: Any) -> bool:
    """Compare two configurations syntactically; accidental equality makes no difference."""
    return bool(z3.eq(term_of(one), term_of(other)))


def appended(stored: PersistEntries) -> Iterator[Call]:
    """Yield the action that appends a configuration, or a symbolic number of commands."""
    entries = Seq.of(stored.entries)
    first = entries.item(z3.IntVal(0)).payload
    if isinstance(first, Configuration):
        yield append_configuration, (ME, term_of(first))
    else:
        yield (
            append_commands,
            (ME, entries.count, lambda i: Payload.of(entries.item(i).payload).content),
        )


def append_commands(s: Any, n: Term, count: Term, carried: Any) -> act.Effect:
    """Apply ``append_command`` to ``count`` payloads, under the current configuration."""
    names = path().names
    names["appended"] += 1
    value = z3.Function(f"appended {names['appended']}", z3.IntSort(), VALUE)
    j, now = z3.Int("j"), s.governing(lambda i: s.entry_value(n, i), s.last_index(n))
    fact = z3.And(content(value(j)) == carried(j), *governed(value(j), now))
    path().define(z3.ForAll([j], fact, patterns=[value(j)]))
    return client_requests(s, n, count, value)


def answer_heartbeat(s: Any, n: Term, heartbeat: Any) -> act.Effect:
    """Apply ``confirm_read`` if the heartbeat belongs to a round."""
    number = z(heartbeat.round)
    effect = reading.confirm_read(s, n, round_of(z(heartbeat.term), number))

    def confirmed(r: Term, k: Term) -> Term:
        return z3.If(number == 0, s.read_confirmed(r, k), effect.after.read_confirmed(r, k))

    guards = {name: z3.Or(number == 0, holds) for name, holds in effect.guards.items()}
    return act.Effect(guards, replace(s, read_confirmed=confirmed))


def append_configuration(s: Any, n: Term, configuration: Term) -> act.Effect:
    """Apply ``membership.append_configuration`` to a value for this configuration."""
    value = path().fresh("brought", VALUE)
    now = s.governing(lambda i: s.entry_value(n, i), s.last_index(n))
    brought = joint.Governing(
        s.last_index(n) + 1,
        configuration,
        now.index,
        now.configuration,
        s.commit_term(n),
        s.commit_event(n),
    )
    path().assume(*governed(value, brought))
    return joint.append_configuration(s, n, value)


def governed(value: Term, by: joint.Governing) -> list[Term]:
    """Return z3 facts that say that the configuration in force at an entry is ``by``.

    An entry value that satisfies them exists for every ``by``.
    """
    return [fact == wanted for fact, wanted in zip(S.governing_of(value), by, strict=True)]


def client_requests(s: Any, n: Term, count: Term, value: Any) -> act.Effect:
    """Apply ``client_request`` to ``count`` values at once, which is sound by induction."""
    term, last = s.current_term(n), s.last_index(n)
    new = last + count

    def here(i: Term) -> Term:
        return z3.And(last < i, i <= new)

    return act.Effect(
        {"leader": s.is_leader(n), "some": count >= 1},
        s.put(
            n,
            last_index=new,
            entry_term=lambda i: z3.If(here(i), term, s.entry_term(n, i)),
            entry_value=lambda i: z3.If(here(i), value(i - last - 1), s.entry_value(n, i)),
        ).put(
            term,
            term_last=new,
            log_term=lambda i: z3.If(here(i), term, s.log_term(term, i)),
            log_value=lambda i: z3.If(here(i), value(i - last - 1), s.log_value(term, i)),
        ),
    )


SOURCE_HINTS = {
    "start_election": "current_term=",
    "request_votes": "RequestVote(",
    "update_term": "current_term=",
    "grant_vote": "voted_for=",
    "receive_vote": "votes_granted=",
    "become_leader": "BecameLeader(",
    "append_commands": "PersistEntries(",
    "append_configuration": "PersistEntries(",
    "save_entries": "durable_index=",
    "send_entries": "AppendEntries(",
    "keep_entries": "AppendEntriesSuccess(",
    "store_entries": "PersistEntries(",
    "receive_acknowledgement": "match_index=",
    "advance_commit_index": "commit_index=",
    "restart": "commit_index=",
    "take_snapshot": "PersistSnapshot(",
    "ignore_snapshot": "AppendEntriesSuccess(",
    "install_and_keep_log": "PersistSnapshot(",
    "install_and_discard_log": "PersistSnapshot(",
    "answer_heartbeat": "round=",
    "begin_read": "begin_round(",
    "serve_read": "_answer(",
}
"""For each action, source text that locates the corresponding line of ``spec``."""
SERVED_READ = Statement(
    "reads_are_linearizable",
    "a read that is served by ReadIndex covers all that was committed before its round began",
)


def run(s: Any, calls: Iterable[Call]) -> tuple[Any, list[Obligation], list[Term]]:
    """Return the state after the actions, their guards, and their proved consequences."""
    obligations: list[Obligation] = []
    following: list[Term] = []
    for action, arguments in calls:
        effect = action(s, *map(argument, arguments))
        name, states = action.__name__, SERVED_READ if action is reading.serve_read else None
        obligations += [
            Obligation(f"{name}: the guard {guard!r}", holds, SOURCE_HINTS[name], states=states)
            for guard, holds in effect.guards.items()
        ]
        following += effect.consequences().values()
        s = effect.after
    return s, obligations, following


def argument(value: Any) -> Any:
    """Convert an argument of an action to a z3 term."""
    if type(value) in (Set, frozenset):
        return Set.of(value).term
    if type(value) is tuple:
        return round_of(*map(z, value))
    is_record = is_dataclass(value.__class__)
    return value if callable(value) or z3.is_expr(value) or is_record else z(value)


@dataclass(frozen=True, slots=True)
class Decided:
    """A view of the abstract state of reads, whose symbolic booleans branch into Python ones."""

    state: Any

    def read_served(self, r: Any) -> bool:
        return path().decide(self.state.read_served(argument(r)))

    def read_index(self, r: Any) -> Num:
        return Num(self.state.read_index(argument(r)))

    def read_confirmed(self, r: Any, k: Any) -> bool:
        return path().decide(self.state.read_confirmed(argument(r), z(k)))


# --- The resulting server -----------------------------------------------------------------------


def voted(s: Any, vote: Any) -> Term:
    """Return whether the server's vote in the abstract state equals ``vote``.

    If ``vote`` is a lazy field that no rule evaluated, the abstract vote must be unchanged.
    """
    if type(vote) is FunctionType:
        return z3.And(s.has_voted(ME) == S.has_voted(ME), s.voted_for(ME) == S.voted_for(ME))
    return z3.And(s.has_voted(ME) == (vote is not None), vote is None or s.voted_for(ME) == z(vote))


def configurations_kept(s: Any, server: Server) -> Iterator[Term]:
    """Yield instances of the lemma that a configuration is in force until the next one in the log.

    They relate the log's last configuration to the indices at which its entry is likely to be.
    """
    end, places = s.last_index(ME), [z(server.configuration_index)]
    if not isinstance(server.role, Leader):  # the log may have been truncated
        governing = s.governing(lambda i: s.entry_value(ME, i), end)
        places += [end, governing.index, base_of(server.log)]
    for at in places:
        yield by_lemma(joint.server_keeps_a_configuration, ME, end, at, s=s)


def same_server(s: Any, server: Server) -> list[Obligation]:
    """Return the obligations that the abstract state matches the server, for any index and peer."""
    n, role, entries = ME, server.role, Seq.of(server.log.entries)
    i, k, base = z3.Int("any_index"), ANY_SERVER, base_of(server.log)
    last = base + entries.count
    inside = z3.And(base < i, i <= last)
    here = entries.item(z3.simplify(i - base - 1))
    snapshot = server.log.snapshot
    found = [
        ("current_term", s.current_term(n) == z(server.current_term)),
        ("voted_for", voted(s, part_of(server, "voted_for"))),
        ("log", s.last_index(n) == last),
        ("log", z3.Implies(inside, s.entry_term(n, i) == z(here.term))),
        ("log", z3.Implies(inside, carries(s.entry_value(n, i), i, here.payload))),
        ("log", s.compacted(n) == base),
        ("log", snapshot is None or s.entry_term(n, base) == z(snapshot.last_included_term)),
        ("commit_index", s.commit_index(n) == z(server.commit_index)),
        ("role", s.is_candidate(n) == isinstance(role, Candidate)),
        ("role", s.is_leader(n) == isinstance(role, Leader)),
        *in_force(s, server),
    ]
    if isinstance(role, Candidate):
        votes = Set.of(role.votes_granted)
        found.append(("votes_granted", s.votes_granted(n, k) == votes.has(k)))
    if isinstance(role, Leader):
        found.append(("match_index", has_matched(s, role, k)))
    same = [Obligation(f"{name} matches the abstract state", c, f"{name}=") for name, c in found]
    assumed = local_invariants(server, k)
    if isinstance(role, Leader):
        assumed += read_invariants(s, server, k)
    assumed.append(("only a leader begins a round", begun_by_leaders(s)))
    return [*same, *(Obligation(name, holds, f"{name.split()[0]}=") for name, holds in assumed)]


EFFECT_PROPERTIES = {
    durable_before_sent: "replace(",
    state_machine_can_follow: "commit_index=",
    requests_are_answered: "return ",
    leaders_are_reported: "return ",
    end_of_leadership_is_told: "Follower(",
}
"""The properties of effects, each with source text that locates a line that may violate it."""
PROGRESS_PROPERTIES = dict.fromkeys(STEPS, "return ")
"""The same for the action properties that imply the progress goals."""
PROVED = (
    *EFFECT_PROPERTIES,
    *PROGRESS_PROPERTIES,
    new_leader_announces_itself,
    reads_are_not_forgotten,
)
"""The properties of ``spec`` that are proved in addition to the refinement."""


def effect_obligations(
    lifted: Any, step: Step, others: Sequence[SkippedCall]
) -> Iterator[Obligation]:
    """Yield the obligations that the effects on disk, state machine and clients are correct."""
    effects: Any = step.effects
    for rest in others:
        is_kept = z3.BoolVal(sum(effect is rest for effect in effects) == 1)
        yield Obligation(f"the effects of {rest.rule} are kept", is_kept, f"{rest.rule}(")
        is_last = z3.BoolVal(any(e is rest for e in effects[-1:]) or not PARTS[rest.rule].writes)
        yield Obligation(f"the effects of {rest.rule} come last", is_last, "return ")
    asked = (to_write(effect) if type(effect) is SkippedCall else [effect] for effect in effects)
    writing = replace(step, effects=tuple(chain.from_iterable(asked)))
    yield from property_obligations(lifted, writing, EFFECT_PROPERTIES)
    yield read_is_not_forgotten(writing)
    about = path().notes.get("is about")
    of_progress = (
        dict.fromkeys(PARTS[about].properties, "return ") if about else PROGRESS_PROPERTIES
    )
    yield from property_obligations(lifted, with_postconditions(lifted, step), of_progress)


def with_postconditions(lifted: Any, step: Step) -> Step:
    """Return the step with each call of a helper rule replaced by its contract's result."""
    asked: Any = step.effects
    after, effects = step.after, list[Any]()
    for effect in asked:
        if type(effect) is SkippedCall:
            after, known = PARTS[effect.rule].known(lifted["rules"], effect.server)
            effects += known
        else:
            effects.append(effect)
    return replace(step, after=after, effects=tuple(effects))


def postcondition_obligation(lifted: Any, about: str, step: Step) -> Obligation:
    """Return the obligation that a helper rule satisfies its contract.

    Its messages are checked separately, like those of any step.
    """
    after, known = PARTS[about].known(lifted["rules"], step.before)
    step = with_postconditions(lifted, step)
    kinds = {effect.__class__ for effect in known} - {Send}
    does_it = kinds <= {effect.__class__ for effect in step.effects}
    in_term = z(after.current_term) == z(step.after.current_term)
    return Obligation(f"{about} satisfies its postcondition", z3.And(does_it, in_term), "return ")


def property_obligations(
    lifted: Any, step: Step, properties: dict[Any, str]
) -> Iterator[Obligation]:
    """Yield an obligation for each of these properties."""
    for prop, line in properties.items():
        try:
            cases = path().outcomes_on_any_path(partial(is_violated, lifted[prop.__name__], step))
            holds = z3.Not(condition_of(cases, bool))
        except Unmerged:  # the property may raise an exception
            holds = z3.BoolVal(False)
        yield Obligation(prop.__name__, holds, line, states=Statement(prop.__name__))


def read_is_not_forgotten(step: Step) -> Obligation:
    """Return the obligation that a pending read keeps waiting or is answered, but not both.

    This is ``reads_are_not_forgotten`` for one arbitrary request (see ``pending_reads``).
    """
    before, event, after = step.before, step.event, step.after
    is_asked = isinstance(event, ReadRequest) and event.read_id is ONE
    arrives = isinstance(before.role, Leader) and is_asked
    waited = z3.Or(waits(before.role), z3.And(arrives, IS_ASKED_HERE))
    is_answered_now = z3.Or([z3.BoolVal(False), *map(answers, step.effects)])
    leads_on = z3.And(
        isinstance(after.role, Leader), z(before.current_term) == z(after.current_term)
    )
    must_wait = z3.And(waited, z3.Or(IS_ASKED_HERE, leads_on), not isinstance(event, Restart))
    holds = z3.Implies(must_wait, waits(after.role) != is_answered_now)
    name = reads_are_not_forgotten.__name__
    restated = Statement(name, "one arbitrary read keeps waiting or is answered")
    return Obligation(name, holds, "return ", states=restated)


def waits(role: Any) -> Term:
    if not isinstance(role, Leader):
        return z3.BoolVal(False)
    reads, earlier = role.reads, Earlier.of(role.earlier)
    pending = [z3.And(there, Requests.of(each.confirming).has_it) for there, each in earlier]
    return z3.Or(*pending, Requests.of(reads.confirming | reads.waiting).has_it)


def answers(effect: Any) -> Term:
    """Return whether the effect answers or rejects the tracked read request."""
    match effect:
        case ReadReady(read_id=read_id) | ReadRefused(read_id=read_id) if read_id == ONE:
            return IS_ASKED_HERE
        case Send(to=to, message=ReadIndexResponse(read_id=read_id)) if read_id == ONE:
            return z3.And(z3.Not(IS_ASKED_HERE), z(to) == ASKER)
        case _:
            return z3.BoolVal(False)


def is_violated(prop: Callable[[Step], bool | None], step: Step) -> bool:
    """Return whether the property is violated; ``None`` means that it does not apply."""
    return prop(step) is False


def to_write(rest: SkippedCall) -> list[PersistEntries]:
    """Return a stand-in for the effects of a rule that is proved separately, and skipped here.

    It is an empty log write if the rule may write, else nothing.
    """
    log = rest.server.log
    end: Any = Num(base_of(log) + Seq.of(log.entries).count + 1)
    return [PersistEntries(first_index=end, entries=())] if PARTS[rest.rule].writes else []


def carries(value: Term, index: Term, payload: Any) -> Term:
    """Return whether an abstract value matches the payload of an entry."""
    brings = S.configuration_index(value) == index
    return Payload(content(value), brings, S.entry_configuration(value)).same_as(payload)


# --- The messages sent --------------------------------------------------------------------------


def sent(s: Any, after: Server, effects: Effects) -> list[Obligation]:
    """Return the obligations that an action sends each message, and that its invariants hold."""
    obligations: list[Obligation] = []
    sends = [effect for effect in effects if isinstance(effect, Send)]
    for number, effect in enumerate(sends):
        message: Any = effect.message
        name, m = message.__class__.__name__, z3.Const(f"sent_{number}", MESSAGE.sort())
        obligations.append(
            Obligation(f"{name} goes to another server", z(effect.to) != ME, f"{name}(")
        )
        now, own = s, z3.BoolVal(True)
        if isinstance(message, AppendEntries | InstallSnapshot):
            own = carries_own_entries(s, after, message, m)
            now, more, _ = run(s, [(act.send_entries, (ME, m))])
            obligations += more
        is_true = z3.And(own, *message_invariants(now, ME, z(effect.to), message, m))
        obligations.append(
            Obligation(f"some action sends {name} as it was sent", is_true, f"{name}(")
        )
    return obligations


def carries_own_entries(s: Any, after: Server, message: Any, m: Term) -> Term:
    """Return whether a sent AppendEntries or InstallSnapshot matches its sender's log.

    Also define ``m`` as the message's counterpart in the abstract protocol.
    """
    i, own = z3.Int("i"), z3.BoolVal(True)
    first, last = S.prev_log_index(m), S.final_index(m)
    if isinstance(message, InstallSnapshot):
        terms, own = s.entry_term(ME, i), z3.BoolVal(message.snapshot is after.log.snapshot)
    else:
        prev, entries, any_index = z(message.prev_log_index), Seq.of(message.entries), z3.Int("any")
        terms = z(entries.item(z3.simplify(i - prev - 1)).term)
        here = entries.item(z3.simplify(any_index - prev - 1)).payload
        inside = z3.And(first < any_index, any_index <= last)
        own = z3.Implies(inside, carries(s.entry_value(ME, any_index), any_index, here))
    path().assume(
        *is_request(m, message),
        S.request_commit_term(m) == s.commit_term(ME),
        S.request_commit_event(m) == s.commit_event(ME),
    )
    content = z3.And(S.sent_term(m, i) == terms, S.sent_value(m, i) == s.entry_value(ME, i))
    patterns = [S.sent_term(m, i), S.sent_value(m, i)]
    inside = z3.And(first < i, i <= last)
    path().define(z3.ForAll([i], z3.Implies(inside, content), patterns=patterns))
    return own
