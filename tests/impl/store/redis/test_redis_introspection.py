"""Connection setup and introspection commands get the same replies as from a real Redis."""

import shlex
import shutil
from pathlib import Path

import hiredis
import pytest

from impl.store.redis.commands import command_info
from impl.store.redis.commands.data import COMMANDS
from impl.store.redis.commands.server import KNOWN
from impl.store.redis.commands.syntax import OptionReader, parse
from tests.support.redis_commands import Server, Words, ask, real_redis

needs_redis = pytest.mark.skipif(
    shutil.which("redis-server") is None, reason="redis-server is not installed"
)
COMPARED = """
COMMAND GETKEYSANDFLAGS SET k v; COMMAND GETKEYSANDFLAGS MSET k v k2 v2; COMMAND COUNT x
COMMAND GETKEYSANDFLAGS COPY a b; COMMAND GETKEYS EVAL x 0; COMMAND GETKEYS EVAL x 5 a
COMMAND GETKEYS EVAL x 1 a; COMMAND GETKEYS NOSUCH a; COMMAND GETKEYS XREAD STREAMS a b 0 0
COMMAND GETKEYS OBJECT ENCODING a; COMMAND GETKEYS CLIENT NOSUCH a; COMMAND INFO get|key
COMMAND GETKEYS EVAL x -1 a
COMMAND INFO config|get|key; COMMAND LIST x; COMMAND LIST FILTERBY x; COMMAND LIST FILTERBY x y
COMMAND LIST FILTERBY ACLCAT @scripting; COMMAND LIST FILTERBY MODULE x; COMMAND NOSUCH
COMMAND LIST FILTERBY PATTERN get; COMMAND GETKEYS
CLIENT; CLIENT HELP x; CLIENT NOSUCH; CLIENT INFO x; CLIENT REPLY x; CLIENT REPLY ON; CLIENT REPLY
CLIENT LIST ID x; CLIENT LIST ID; CLIENT LIST TYPE x; CLIENT LIST TYPE normal ID 4; CLIENT LIST x
CLIENT KILL; CLIENT KILL x; CLIENT KILL ID 0; CLIENT KILL TYPE x; CLIENT KILL ADDR 1 LADDR
CLIENT PAUSE x; CLIENT PAUSE -1; CLIENT PAUSE 1 x; CLIENT UNPAUSE; CLIENT NO-EVICT x
CLIENT TRACKINGINFO; CLIENT GETREDIR; CLIENT TRACKING x; CLIENT TRACKING ON x; CLIENT SETNAME "a b"
CONFIG; CONFIG GET; CONFIG GET nosuch; CONFIG SET a; CONFIG SET hello world; CONFIG RESETSTAT
CONFIG SET maxmemory 1 maxmemory 2; CONFIG SET maxmemory 0 hello world; CONFIG SET maxmemory 0 port
CONFIG SET timeout 0 hz 20; CONFIG GET H?
CONFIG SET maxmemory 3mb; CONFIG GET maxmemory
CONFIG SET maxmemory 1x; CONFIG SET maxmemory 2G; CONFIG GET maxmemory; CONFIG SET maxmemory 0
CONFIG NOSUCH
AUTH a b c; AUTH; PING a b; SET c 5; SET t text; INCRBYFLOAT c inf; INCRBYFLOAT c -Infinity
OBJECT ENCODING c; OBJECT ENCODING t; OBJECT ENCODING none; OBJECT NOSUCH c; OBJECT ENCODING
MEMORY USAGE none; SLOWLOG GET; SLOWLOG LEN; SLOWLOG RESET; LATENCY LATEST; WAIT x 10; MODULE LIST
READONLY; READONLY x
CLUSTER NODES; HELLO 3 AUTH a; HELLO 3 SETNAME "a b"; HELLO x; HELLO 2 x; INFO nosuch; RESET x
SUBSCRIBE +switch-master; GET a; GET; NOSUCH; PING; PING x; CLIENT ID; PSUBSCRIBE +x; UNSUBSCRIBE
RESET; GET a; CLIENT TRACKING ON BCAST PREFIX a PREFIX b; CLIENT TRACKINGINFO; SELECT x; ECHO
CLIENT TRACKING ON BCAST PREFIX c NOLOOP; CLIENT TRACKINGINFO; CLIENT TRACKING ON PREFIX d
"""


@needs_redis
def test_introspection_replies_match_redis(tmp_path: Path) -> None:
    client, reader = Server().connect(), hiredis.Reader()
    with real_redis(tmp_path) as redis:
        for line in COMPARED.replace("\n", ";").split(";"):
            words: Words = tuple(word.encode() for word in shlex.split(line))
            if words:
                theirs, ours = ask(redis, reader, words), client.call(*words)
                assert str(ours) == str(theirs), line


@needs_redis
def test_command_info_arity_and_key_positions_match_redis(tmp_path: Path) -> None:
    reader, compared = hiredis.Reader(), 0
    with real_redis(tmp_path) as redis:
        for command in command_info.every(KNOWN.values()):
            (theirs,) = ask(redis, reader, (b"COMMAND", b"INFO", command.name.encode()))
            if theirs is not None and not command.name.startswith("command|getkeys"):  # changed
                (ours,) = command_info.rows(KNOWN, [command.name.encode()])
                assert (ours[1], ours[3:6]) == (theirs[1], theirs[3:6]), command.name
                compared += 1
    assert compared > 80


@needs_redis
def test_the_flags_that_operations_imply_match_redis(tmp_path: Path) -> None:
    client, reader = Server().connect(), hiredis.Reader()
    with real_redis(tmp_path) as redis:
        for name in COMMANDS:
            words = b"COMMAND", b"INFO", name.encode()
            (theirs,), (ours,) = ask(redis, reader, words), client.call(*words)
            for flag in (b"readonly", b"write", b"denyoom"):
                assert theirs is None or (flag in ours[2]) == (flag in theirs[2]), name


@pytest.mark.parametrize(
    ("words", "found"),
    [
        ("nx EX 5", {b"NX": [], b"EX": [b"5"]}),
        ("EX 5 EX 6", {b"EX": [b"5", b"6"]}),
        ("ID 1 2 3", {b"ID": [b"1", b"2", b"3"]}),
        ("PAIR a b NX", {b"PAIR": [b"a", b"b"], b"NX": []}),
        ("", {}),
        ("NX XX", None),
        ("EX", None),
        ("PAIR a", None),
        ("ID", None),
        ("other", None),
    ],
)
def test_options_are_parsed_according_to_the_command_syntax(words: str, found: object) -> None:
    parts = parse("key [NX | XX] [EX seconds] [PAIR (one two)] [ID number...]")
    given = ["COMMAND", "key", *words.split()]
    assert OptionReader(parts, 1).read([word.encode() for word in given]) == found


def test_config_set_rejects_an_overlong_value() -> None:
    client = Server().connect()
    assert "too long" in str(client.call("CONFIG", "SET", "save", "x" * 2000))
    assert client.call("CONFIG", "GET", "save") == [b"save", b""]
