"""Writing to disk in parallel (D10.2.1): a leader sends entries while it writes them.

It then counts itself only for entries that are durable, up to ``durable_index``.
``spec.driver.disk`` says which messages must wait for which writes.
"""

from collections.abc import Callable
from typing import assert_never

from spec._util.fast_replace import replace
from spec.events import DurableUpTo, Effects
from spec.log import last_index, term_at
from spec.options import Options, Rule
from spec.state import Candidate, Follower, Index, Leader, Server


def with_durable_index(options: Options, server: Server, first_index: Index) -> Server:
    """Update ``durable_index`` for a log write that starts at ``first_index``.

    Without ``parallel_write`` the write is durable before the next event.
    """
    durable_index = last_index(server.log)
    if options.parallel_write:
        durable_index = min(server.durable_index, Index(first_index - 1))
    return replace(server, durable_index=durable_index)


def on_durable_up_to(
    options: Options,
    server: Server,
    written: DurableUpTo,
    commit_entries: Rule,
    replicate: Callable[[Options, Server], Effects],
) -> tuple[Server, Effects]:
    """Record that the log is durable up to an entry, unless that was replaced meanwhile.

    A leader never replaces entries of its own term, so for those even a late report is valid.
    """
    if written.index <= server.durable_index or term_at(server.log, written.index) != written.term:
        return server, ()
    server = replace(server, durable_index=written.index)
    match server.role:
        case Leader():
            end = last_index(server.log)
            server, advanced = commit_entries(options, server)
            if last_index(server.log) > end:
                advanced += replicate(options, server)
            return server, advanced
        case Follower() | Candidate():
            return server, ()
        case _:
            assert_never(server.role)
