"""Flow control: pipelining (D10.2.2), and backtracking by whole terms (§5.3).

With ``streaming`` a leader sends entries only when its driver asks for them. The driver chooses
batches and windows; any choice is safe.
"""

from typing import assert_never

from spec._util.fast_replace import replace
from spec.events import Effects, Replicate
from spec.leader import send_from
from spec.log import first_of_term, last_index, term_at
from spec.messages import AppendEntries, AppendEntriesMismatch
from spec.options import Options
from spec.state import Candidate, Follower, Index, Leader, Server, Term


def on_replicate(server: Server, event: Replicate) -> tuple[Server, Effects]:
    """Send the requested slice of the log, which starts at or after next_index (§5.3).

    Once the follower has acknowledged an entry, next_index advances optimistically past the entries
    sent (D10.2.2).
    """
    match server.role:
        case Leader(next_index=next_index, match_index=match_index) if (
            event.to in next_index
            and next_index[event.to] <= event.first_index <= last_index(server.log) + 1
        ):
            sent = send_from(server, event.to, event.first_index, event.count)
            if (
                match_index[event.to]
                and event.first_index == next_index[event.to]
                and isinstance(sent.message, AppendEntries)
            ):
                following = Index(event.first_index + len(sent.message.entries))
                role = replace(server.role, next_index=next_index.put(event.to, following))
                server = replace(server, role=role)
            return server, (sent,)
        case Follower() | Candidate() | Leader():
            return server, ()
        case _:
            assert_never(server.role)


def where_to_retry(options: Options, server: Server, request: AppendEntries) -> tuple[Index, Term]:
    """Return the hint in a follower's rejection: a next_index, and the term before it (§5.3).

    With ``fast_backtracking`` the hint skips all entries that the follower lacks, and those of
    newer terms than the request's ``prev_log_term``.
    """
    if not options.fast_backtracking:
        return request.prev_log_index, Term(0)
    newer = first_of_term(server.log, Term(request.prev_log_term + 1))
    retry_from = min(request.prev_log_index, max(newer, Index(server.commit_index + 1)))
    return retry_from, term_at(server.log, Index(retry_from - 1)) or Term(0)


def backtrack(server: Server, response: AppendEntriesMismatch) -> Index:
    """Return the next_index that a leader tries after a rejection (§5.3).

    If the rejection names the follower's term before the proposed index, the leader skips its own
    entries of newer terms: none of them is in both logs.
    """
    if not response.retry_term:
        return response.retry_from
    return min(response.retry_from, first_of_term(server.log, Term(response.retry_term + 1)))
