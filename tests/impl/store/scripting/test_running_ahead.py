"""The scripts of one entry share a copy of the store, and the worker runs ahead with them."""

import asyncio
from contextlib import closing
from math import inf
from time import monotonic
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from impl.consensus.node.requests.pending import Lane, PendingWrite
from impl.consensus.node.requests.preparation import Draft
from impl.store.data.batch_header import HEADER, POSTPONE
from impl.store.data.store import NEWEST
from impl.store.redis.command_actions import pack
from impl.store.redis.limits import ClientLimits
from impl.store.redis.scripts.calls import Calls
from impl.store.redis.scripts.entry_preparation import _Entry
from impl.store.redis.scripts.messages import Job
from impl.store.redis.scripts.prepared_batches import Header, ScriptRequest
from impl.store.redis.scripts.runner import Worker
from tests.support.redis_commands import Server


def script(source: str, database: int = 0, call=None) -> list[bytes]:
    """Return a client's commands for a script on the key ``n``, with a ``max-value`` of 9."""
    job = Job(source.encode(), [b"n"], [], True, 9, b"", database)
    header = Header(1, {0: ScriptRequest(job, call, False, True, 1)}, 0, Lane.SLOW)
    return [HEADER + pack(header), POSTPONE]


INCR = "redis.call('INCR', 'n') "
REPORT = "return {redis.call('GET', 'n'), redis.call('REVISIONS', 'n')}"
COUNT = script(INCR + REPORT)
TOO_LONG = script(INCR + "redis.call('APPEND', 'n', '0123456789')")
"""Only the node notices this limit."""
WRITES = [
    *4 * [COUNT],
    TOO_LONG,
    script(REPORT),
    script(INCR + REPORT, database=1),
    script(INCR + REPORT, call=(1, 1, 1)),  # all but the first are retries
    script(INCR + "error('it keeps its change')"),
    script(INCR + "local function f() return f() end f()"),
    script("redis.call('INCR', 'undeclared')"),
    script("redis.call('FLUSHALL')"),
    script("redis.call('SELECT', 1) " + INCR),
    [pack(("incr", b"n", 10))],
    [pack(("del", b"missing"))],
]


def in_entries(worker: Worker | None, *entries: list[list[bytes]]) -> list:
    """Prepare and apply entries, and return the results of all their commands."""
    server, results = Server(worker), []
    server.apply([pack(("session_open",))])
    limits = ClientLimits(prepared_s=inf)
    services = SimpleNamespace(
        watchers=server, scripts=server.scripts, limits=limits, now=monotonic
    )

    async def run() -> None:
        for entry in entries:
            writes = [PendingWrite(commands, inf, print) for commands in entry]
            draft = Draft(writes=writes, unapplied=[], time_ms=1, version=NEWEST, member=1)
            results.extend(server.store.apply(1, await _Entry(services, draft).prepare()))

    asyncio.run(run())
    return results


@pytest.mark.parametrize("kind", ["simulated", pytest.param("real", marks=pytest.mark.slow)])
def test_one_entry_has_the_results_of_an_entry_for_each_write(kind) -> None:
    with closing(Worker()) as real:

        @settings(max_examples=60, deadline=None)
        @given(st.lists(st.sampled_from(WRITES), min_size=8, max_size=30))
        def compare(writes) -> None:
            together = in_entries(real if kind == "real" else None, writes)
            assert together == in_entries(None, *([write] for write in writes))

        compare()


def test_a_script_does_not_see_changes_that_were_discarded() -> None:
    writes = [COUNT, COUNT, TOO_LONG, COUNT]
    assert in_entries(None, writes) == in_entries(None, *([write] for write in writes))


def test_many_scripts_on_one_key_take_few_messages(monkeypatch) -> None:
    start, started = Calls.start, []
    monkeypatch.setattr(Calls, "start", lambda *call: started.append(call) or start(*call))
    assert in_entries(None, 100 * [COUNT])[-1][1] == 100
    assert len(started) < 10


@pytest.mark.slow
@pytest.mark.parametrize(
    "harm",
    ["while true do end", "string.find(('a'):rep(3e5), ('a?'):rep(3e5))", "redis.call('DBSIZE')"],
    ids=["loop", "crash", "question"],
)
def test_a_run_on_discarded_changes_harms_no_script(harm) -> None:
    misled = script(f"if redis.call('GET', 'n') == '31' then {harm} end {REPORT}")
    writes = [*30 * [COUNT], TOO_LONG, misled, COUNT]
    with closing(Worker()) as worker:
        assert in_entries(worker, writes) == in_entries(None, *([write] for write in writes))
