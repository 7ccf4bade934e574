"""Scripts share an interpreter, but none affects a later one except through the data."""

import pytest

from impl.store.scripting import lua
from tests.support.redis_commands import Connection, Server

CRAWL = """
-- Each table that a script can get hold of, by the first path to it.
local paths, tables, lines = {}, {}, {}
local function visit(path, value)
  local kind = type(value)
  lines[#lines + 1] = path .. '=' .. (('string number'):find(kind) and value or kind)
  if kind == 'table' and not paths[value] then
    paths[value], tables[#tables + 1] = path, value
  end
end
visit('_G', _G)
visit('of strings', getmetatable(''))
xpcall(function() bit.lshift(1) end, function(error) visit('of Python', getmetatable(error)) end)
for _, found in ipairs(tables) do
  local path, names = paths[found], {}
  for name in pairs(found) do names[#names + 1] = name end
  table.sort(names, function(a, b) return tostring(a) < tostring(b) end)
  for _, name in ipairs(names) do visit(path .. '.' .. name, rawget(found, name)) end
  visit(path .. ' metatable', getmetatable(found))
  visit(path .. ' pairs', (select(2, pairs(found))))
  visit(path .. ' length', #found)
end
"""
PROBE = f"""{CRAWL}
return {{lines, ('x'):upper(), tostring(redis.call('GET', 'missing')), cjson.encode({{1 / 3}}),
  {{cjson.encode_sparse_array()}}, cjson.decode_max_depth(), cmsgpack.pack(1)}}"""
"""Describes all that a script can see."""
ON_EACH_TABLE = {
    "assign": "t.x = 1",
    "rawset": "rawset(t, 'x', 1)",
    "clear": "for name in pairs(t) do rawset(t, name, nil) end",
    "insert": "table.insert(t, 1)",
    "metatable": "setmetatable(t, {__index = function() return 1 end})",
}
SCRIPTS = {
    **{
        name: f"{CRAWL} for _, t in ipairs(tables) do pcall(function() {change} end) end"
        for name, change in ON_EACH_TABLE.items()
    },
    "reply": f"{CRAWL} return tables",  # whose metatables are removed
    "error": "error(getmetatable(_G))",
    "settings": "cjson.encode_number_precision(2) cjson.encode_sparse_array(true, 3, 4)",
    "protocol": "redis.setresp(3)",
    "failed encoding": "pcall(cjson.encode, {1, type}) pcall(cmsgpack.unpack, '\\146')",
    "limit": "local function f() pcall(f) end f()",
}
GARBAGE = "local s = ('x'):rep(2^11):rep(2^11) for i = 1, 30 do local _ = s .. i end return 1"
NESTED = "local function f(n) return n == 0 and 1 or f(n - 1) end return f(tonumber(ARGV[1]))"


@pytest.fixture
def client() -> Connection:
    return Server().connect()


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_later_script_sees_no_change(client, name) -> None:
    before = client.call("EVAL", PROBE, "1", "a", "b")
    assert b"_G.string.rep=function" in before[0]
    assert "compiling" not in str(client.call("EVAL", SCRIPTS[name], "2", "x", "y", "z"))
    assert client.call("EVAL", PROBE, "1", "a", "b") == before


def test_a_seed_does_not_outlast_its_script(client) -> None:
    def draw() -> object:
        client.call("EVAL", "math.randomseed(1)", "0")
        return client.call("EVAL", "return math.random(2^30)", "0")

    assert len({draw() for _ in range(4)}) > 1


@pytest.mark.parametrize("option", ["'stop'", "'setpause', 1e6", "'setstepmul', 1"])
def test_a_later_script_has_its_garbage_collected(client, option) -> None:
    client.call("EVAL", f"collectgarbage({option})", "0")
    assert client.call("EVAL", GARBAGE, "0") == 1


@pytest.mark.parametrize("count", ["gcinfo()", "collectgarbage('count')"])
def test_a_later_script_is_not_shown_the_garbage(client, count) -> None:
    before = client.call("EVAL", f"return {count}", "0")
    client.call("EVAL", "local t = {} for i = 1, 1000 do t[i] = {} end", "0")
    assert client.call("EVAL", f"return {count}", "0") == pytest.approx(before, abs=2)


@pytest.mark.parametrize("keep", ["", "cmsgpack.pack(t)"], ids=["garbage", "in a library"])
def test_a_later_script_has_all_its_memory(client, keep) -> None:
    fill = "local t, s = {}, ('x'):rep(2^18) for i = 1, ARGV[1] do t[i] = s .. i / ARGV[1] end"
    assert client.call("EVAL", f"{fill} {keep}", "0", "40") is None
    assert client.call("EVAL", fill, "0", "248") is None


def test_a_later_script_has_the_same_stack(client) -> None:
    overflow = "local function f() return f() end xpcall(error, f)"
    shrink = "for i = 1, 1e6 do local _ = {} end"
    assert client.call("EVAL", f"{overflow} {shrink}", "0") is None
    assert "stack overflow" in str(client.call("EVAL", NESTED, "0", "16500"))
    assert client.call("EVAL", NESTED, "0", "16000") == 1


def test_ordinary_scripts_share_an_interpreter(client, monkeypatch) -> None:
    monkeypatch.setattr(lua, "LuaRuntime", None)
    for _ in range(100):
        assert client.call("EVAL", "return cjson.encode(redis.call('INCR', 'n'))", "0")
        assert "ERR" in str(client.call("EVAL", "return missing", "0"))


def taking(kept: float, garbage: float) -> str:
    """Return statements that keep some megabytes, and then make some of garbage."""
    # Lua compares strings whose hashes collide, which is quick only if they begin differently.
    return f"""
        local t, s = {{}}, ('x'):rep(4000)
        for i = 1, 256 * {kept} do t[i] = i .. s .. i end
        for i = 1, 256 * {garbage} do local _ = -i .. s .. i end """


@pytest.mark.parametrize("command", ["INCR", "EXISTS"])
@pytest.mark.parametrize("megabytes", [(7, 40), (34, 32), (38, 30)])
def test_the_memory_limit_does_not_depend_on_earlier_scripts(command, megabytes) -> None:
    # DBSIZE makes the node execute the commands so far.
    script = f"local n = redis.call('{command}', 'n') redis.call('DBSIZE')"
    script += f"{taking(*megabytes)} return n"
    alone = Server().connect().call("EVAL", script, "0")
    assert alone == (command == "INCR") or "not enough memory" in str(alone)
    for earlier in (0.08, 0.35), (0.16, 0.4), (0.2, 0.8):
        client = Server().connect()
        client.call("EVAL", taking(*earlier), "0")
        assert str(client.call("EVAL", script, "0")) == str(alone)


def test_an_error_of_the_collector_names_the_line_of_the_script(client) -> None:
    reply = str(client.call("EVAL", "collectgarbage('x')", "0"))
    assert "user_script:1: bad argument #1 to 'collectgarbage' (invalid option 'x')" in reply
