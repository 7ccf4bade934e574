"""A script that meets a limit ends, and changes nothing."""

import asyncio
import re
import time
import tracemalloc
from contextlib import closing

import pytest
import redis

from impl.store.redis.command_actions import Script
from impl.store.redis.scripts.calls import Calls
from impl.store.redis.scripts.runner import Worker
from tests.support.processes import PATIENCE_S, ROOT, SLOW, Nodes
from tests.support.redis_commands import Server

MB = "('x'):rep(2^10):rep(2^10)"
SHARED = f"local s, t = {MB}, {{}} for i = 1, 200 do t[i] = s end"
"""Makes a table of 200 MB that takes 1 MB in Lua."""
SLOW_COMMAND = "redis.call('SCAN', 0, 'MATCH', 'x', 'COUNT', 9999)"
LIMITS = {
    "time in Lua": [("while true do end", "stopped after")],
    "time in all": [(f"redis.call('SELECT', 1) while true do {SLOW_COMMAND} end", "stopped after")],
    "memory": [(f"local t = {{}} for i = 1, 99 do t[i] = {MB} .. i end", "not enough memory")],
    "nested calls": [("local function f() return f() end f()", "stack overflow")],
    "a command": [(f"{SHARED} redis.call('MSET', unpack(t))", "command is too large")],
    "the result of a command": [
        ("redis.call('MGET', 'large', 'large', 'large')", "ask for less"),
        ("redis.call('SELECT', 1) redis.call('KEYS', 'x')", "use SCAN"),
    ],
    "a value": [
        (f"redis.call('SET', 'k', {MB}:rep(9))", "max-value"),
        ("redis.call('SETRANGE', KEYS[1], 2^23, 'x')", "maximum allowed size"),
    ],
    "its changes": [
        ("for i = 1, 10000 do redis.call('INCR', KEYS[1]) end", "number or size of writes"),
        (f"for i = 1, 16 do redis.call('SET', 'k', {MB}) end", "number or size of writes"),
    ],
    "its reply": [
        (f"{SHARED} reply = t", "ask for less"),
        (f"for i = 1, 12 do redis.call('SET', 'k', {MB}) end reply = {MB}:rep(13)", "ask for less"),
    ],
    "its keys": [
        ("for i = 1, 6 do redis.call('COPY', 'large', i) end", "max-client-memory"),
        (f"local s = {MB} for i = 1, 33 do redis.call('GET', s .. i) end", "max-client-memory"),
    ],
    "the quota": [("for i = 1, 4 do redis.call('COPY', 'large', i) end", "maxmemory")],
}
"""For each row of the manual's table: statements that exceed the limit, and part of the error."""
CATCHERS = {
    "none": "f()",
    "pcall": "pcall(f)",
    "xpcall": "xpcall(f, function() return 'handled' end)",
    "resume": "coroutine.resume(coroutine.create(f))",
    "wrap": "pcall(coroutine.wrap(f))",
    "nested": "pcall(pcall, xpcall, f, type)",
}


def transfer(between: str, catcher: str = "pcall") -> str:
    """Return a script that runs statements between the two halves of a transfer."""
    return f"""
        local reply
        local function f() {between} end
        redis.call('DECRBY', KEYS[1], 10) {CATCHERS[catcher]} redis.call('INCRBY', 'to', 10)
        return reply"""


@pytest.mark.slow
@pytest.mark.xdist_group("processes")
def test_a_script_changes_nothing_at_each_limit_in_the_manual(tmp_path) -> None:
    manual = (ROOT / "docs/store/store.md").read_text("utf-8")
    table = manual.partition("| A script's limit on |")[2].partition("\n\n")[0]
    assert re.findall(r"^\| (.*?) \|", table, re.MULTILINE) == [*LIMITS]
    nodes = Nodes(tmp_path, 1, **SLOW, max_client_memory="32M", request_timeout="20s")
    try:
        nodes.start()
        port = nodes.leader().clients
        client, many = (redis.Redis(port=port, db=n, socket_timeout=PATIENCE_S) for n in (0, 1))
        many.mset(dict.fromkeys(range(100_001), ""))
        client.mset({"from": 100, "to": 0, "large": bytes(6 << 20)})
        for limit, cases in LIMITS.items():
            client.config_set("maxmemory", "30mb" if limit == "the quota" else 0)
            for between, problem in cases:
                with pytest.raises(redis.ResponseError, match=problem):
                    client.eval(transfer(between), 1, "from")
                assert (client.mget("from", "to"), client.dbsize()) == ([b"100", b"0"], 3), limit
    finally:
        nodes.stop()


@pytest.mark.parametrize("catcher", CATCHERS)
@pytest.mark.parametrize("limit", ["memory", "nested calls", "a command", "a value"])
def test_no_function_catches_a_limit(limit, catcher, caplog) -> None:
    client, (between, problem) = Server().connect(), LIMITS[limit][0]
    script = transfer(between, catcher)
    script = script.replace("return reply", "redis.log(redis.LOG_WARNING, 'it went on')")
    assert problem in str(client.call("EVAL", script, "1", "from"))
    assert (client.call("DBSIZE"), caplog.text) == (0, "")


@pytest.mark.parametrize("catcher", ["none", "pcall", "xpcall", "resume"])
@pytest.mark.parametrize(
    "error", ["error('stack overflow')", "assert(false, 'not enough memory')", "redis.call('GET')"]
)
def test_an_ordinary_error_keeps_the_earlier_changes(error, catcher) -> None:
    client = Server().connect()
    client.call("EVAL", transfer(error, catcher), "1", "from")
    assert client.call("MGET", "from", "to") == [b"-10", None if catcher == "none" else b"10"]


@pytest.mark.parametrize(
    "leaving",
    [
        "return t",
        "return redis.call('MGET', unpack(t))",
        *(
            f"for i = 1, 200 do t[i] = {value} end return t"
            for value in (
                *(f"{{{field} = s}}" for field in ("ok", "err", "big_number")),
                "{verbatim_string = {format = 'txt', string = s}}",
                "{map = {[s] = 1}}",
                "{set = {[s] = true}}",
            )
        ),
    ],
)
def test_values_are_counted_as_they_leave_lua(leaving) -> None:
    client = Server().connect()
    tracemalloc.start()
    try:
        reply = client.call("EVAL", f"{SHARED} {leaving}", "0")
        assert tracemalloc.get_traced_memory()[1] < 24 << 20
    finally:
        tracemalloc.stop()
    assert "16777216 bytes" in str(reply)


def test_a_predicted_read_meets_the_limit_on_results() -> None:
    client = Server().connect()
    client.call("SET", "large", "x" * 1_000_000)
    script = "local t = {} for i = 1, 20 do t[i] = KEYS[1] end redis.pcall('MGET', unpack(t))"
    assert "ask for less" in str(client.call("EVAL", script, "1", "large"))


@pytest.mark.slow
def test_the_event_loop_has_many_rounds_between_slow_commands(monkeypatch) -> None:
    """A heartbeat and its response take several."""
    events = []

    def slow_command(*_, **__) -> int:
        time.sleep(0.02)
        events.append("command")
        return 0

    async def run(server) -> None:
        args = [b"EVAL", b"for i = 1, 20 do redis.call('GET', KEYS[1]) end", b"1", b"k"]
        running = asyncio.create_task(server.scripts.run(Script(2, 0, args)))
        while not running.done():
            if events:
                events.append("round")
            await asyncio.sleep(0)

    monkeypatch.setattr(Calls, "execute", slow_command)
    with closing(Worker()) as worker:
        asyncio.run(run(Server(worker)))
    assert events.count("command") == 20
    assert events.count("round") > 40
