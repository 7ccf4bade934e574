"""States and facts in the terms of a node's author, for counterexamples."""

from model_check.raft.foreign_node.host import Answer, Message, Read
from model_check.raft.foreign_node.states import Machine, NodeState, id_of
from model_check.raft.model import diagram_style
from model_check.raft.model.value_formatting import show_in_raft
from model_check.raft.trace_checking.comparisons import Candidacy, Vote
from spec._util.fast_replace import replace
from spec.log import base_index, term_at
from spec.properties.history_variables import Applied, Committed, Elected
from spec.state import Log


def show(value: object) -> str:
    """Format a state, a fact, an event or a set of servers."""
    match value:
        case NodeState(server=server, machine=machine):
            return (
                f"S{server.server_id}: {value.role}, term {value.term}, vote {value.vote}, "
                f"log {show(value.log)}, commit {value.commit}"
            ) + (f", machine {machine.contents}" if machine else "")
        case Log(entries=entries):
            base = base_index(value)
            snapshot = [f"<snapshot up to {base}, of term {term_at(value, base)}>"] if base else []
            return f"[{' '.join([*snapshot, *map(show_in_raft, entries)])}]"
        case frozenset():
            return show_in_raft(frozenset(f"S{server}" for server in value))
        case Message() | Read():
            return str(value)
        case _:
            return _fact(value) or show_in_raft(value)


def _fact(value: object) -> str:
    match value:
        case Elected(term=term, leader_id=leader, log=log):
            return f"S{leader} became leader of term {term}, with the log {show(log)}"
        case Committed(term=term, index=index, entry=entry):
            return f"the leader of term {term} committed entry {index} = {show_in_raft(entry)}"
        case Applied(index=index, entry=entry):
            return f"entry {index} = {show_in_raft(entry)} is committed"
        case Vote(voter, term, candidate, last):
            return f"{voter} voted for {candidate} in term {term}; {_end(*last)}"
        case Candidacy(candidate, term, last):
            return f"{candidate} was a candidate in term {term}; {_end(*last)}"
        case Answer(committed, reflected):
            began = f"a read that began after entry {committed} was committed"
            return f"answer({reflected}), to {began}"
        case Machine(applied, contents):
            return f"a state machine was {contents} after entry {applied}"
        case _:
            return ""


def _end(term: int, index: int) -> str:
    return f"its log ended with entry {index}, of term {term}" if index else "its log was empty"


def changes(before: NodeState, after: NodeState) -> list[str]:
    """Describe how a node has changed, in the paper's terms."""
    old, new = (
        replace(state.server, voted_for=id_of(state.vote) if state.vote else None)
        for state in (before, after)
    )
    return diagram_style.changes(old, new, show_in_raft)
