"""Every write obeys ``max-value`` and ``maxmemory``. The cases come from the command table."""

from contextlib import suppress
from functools import cache
from itertools import product

import pytest

from impl.client.connection import encode
from impl.store.data.database import EXPIRY_BYTES, KEY_BYTES
from impl.store.data.operations import OPERATIONS, Stores, stored_by
from impl.store.data.store import KeyValueStore
from impl.store.redis.command_actions import Write, pack
from impl.store.redis.commands.data import COMMANDS, Refused
from impl.store.redis.commands.server import KNOWN
from impl.store.redis.session import Session

MAX_VALUE = 1000
WORDS = b"long", b"missing", b"1", b"100000", b"1e2000"
"""Each serves as a key, a value and a number."""
OPTIONS = (), (b"IFEQ", b"1"), (b"EX", b"100"), (b"REPLACE",)
WRITES = [name for name, command in COMMANDS.items() if command.writes]


@cache
def calls(name: str) -> list[tuple[list[bytes], tuple]]:
    """Return the valid calls of a command, each with its operation."""
    command, valid = COMMANDS[name], []
    for words, options in product(product(WORDS, repeat=command.min_args - 1), OPTIONS):
        args = [name.encode(), *words, *options]
        if len(args) <= command.max_args:
            with suppress(Refused):
                valid.append((args, command.operation(args)))
    return valid


def filled() -> KeyValueStore:
    store = KeyValueStore()
    store.apply(1, [pack(("mset", b"long", bytes(MAX_VALUE), b"1", b"1"))])
    return store


def size(store: KeyValueStore) -> int:
    return store.used_bytes - EXPIRY_BYTES * len(store.database(0).due)


def longest(store: KeyValueStore) -> int:
    return max(store.query(1, ("strlen", key)) for key in WORDS)


def submit(store: KeyValueStore, args: list[bytes]) -> object:
    """Pass a command through a connection and a leader."""
    (action,) = Session(KNOWN, dict, max_value=MAX_VALUE).feed(encode(args))
    assert isinstance(action, Write)
    return store.apply(1, store.decide([action.command]))[0]


def test_the_cases_reach_every_write_and_only_from_commands_flagged_as_writes() -> None:
    declared = {name for name, declaration in OPERATIONS.items() if declaration.writes}
    reached = {name: {operation[0] for _, operation in calls(name)} for name in COMMANDS}
    assert declared.difference(*reached.values()) == {"set_skew"}, "only the leader sends it"
    assert {name for name in COMMANDS if reached[name] & declared} <= set(WRITES)


@pytest.mark.parametrize("name", WRITES)
def test_a_write_is_refused_beyond_the_quota_exactly_if_it_grows_the_data(name: str) -> None:
    for args, _ in calls(name):
        free, full = filled(), filled()
        before, full.quota = size(free), 1
        usual, reply = submit(free, args), submit(full, args)
        assert longest(free) <= MAX_VALUE, args
        if size(free) > before:
            assert (reply.code, size(full)) == ("OOM", before), args
        else:
            assert reply == usual, args


@pytest.mark.parametrize("name", WRITES)
def test_a_write_that_skips_the_dry_run_adds_no_more_than_its_arguments(name: str) -> None:
    for args, operation in calls(name):
        if stored_by(operation[0]) < Stores.ANYTHING:
            store = filled()
            before = size(store)
            store.apply(1, [pack(operation)])
            assert size(store) - before <= KEY_BYTES * len(args[1:]) + len(pack(operation)), args
