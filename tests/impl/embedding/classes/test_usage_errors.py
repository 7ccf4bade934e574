"""Mistakes in a user's class are reported at startup, or by the first command in a simulation."""

import asyncio
import builtins
import logging
import os
import random
import sys
import time
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field, fields, make_dataclass
from datetime import datetime
from decimal import Decimal
from itertools import count
from typing import Any
from uuid import uuid4

import pytest

from checked_raft import ConfigError, Replicated, StorageError, command, now
from checked_raft.testing import Simulation
from impl.consensus.config.settings import Settings
from impl.embedding.options import Options
from tests.impl.embedding.sample_objects import Order, OutOfStock, Shop

PLACE = {"member": 1, "members": {1: "127.0.0.1:1"}, "data_dir": "unused"}


def nothing(self) -> None: ...
def untyped(self, count): ...
def variadic(self, *counts: int) -> None: ...


def made(*declared, method=nothing, **more):
    return make_dataclass("Made", declared, namespace={"change": command(method), **more})


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (Shop(), "pass the class Shop"),
        (OutOfStock, "not a dataclass"),
        (make_dataclass("Made", [("x", int, 0)]), "no method with @command"),
        (made(("x", int)), "Made.x needs a default"),
        (made(("x", dict[str, set[int]], field(default_factory=dict))), "Made.x .* order of a set"),
        (made(("x", deque[int], field(default_factory=deque))), "deque has no encoding"),
        (made(("x", dict, field(default_factory=lambda: defaultdict(int)))), "a defaultdict would"),
        (made(("x", str, field(default_factory=lambda: uuid4().hex))), "not deterministic"),
        (made(("x", int, None)), "cannot keep Made.x: Expected `int`"),
        (made(ACCEPT_CHANGES="Made.x"), "must be a tuple of names"),
        (made(items=[]), "Made.items belongs to the class"),
        (made(__post_init__=lambda self: setattr(self, "cache", {})), "would lose Made.cache"),
        (made(method=untyped), "annotation for count and return"),
        (made(method=variadic), r"without \*"),
        (type("Child", (Shop,), {"add": nothing}), "overrides a command"),
    ],
)
def test_a_class_that_cannot_be_replicated_is_refused(kind, text):
    with pytest.raises(TypeError, match=text):
        Replicated(kind, **PLACE)


@pytest.mark.skipif(sys.version_info < (3, 15), reason="needs frozendict")
def test_a_frozendict_is_refused_since_a_snapshot_would_copy_what_it_shares():
    kind = made(("x", builtins.frozendict[str, list[int]], builtins.frozendict()))
    with pytest.raises(TypeError, match=r"Made\.x .* frozendict has no encoding; use a dict"):
        Replicated(kind, **PLACE)


def test_a_command_cannot_be_async():
    async def change(self) -> None: ...

    with pytest.raises(TypeError, match="cannot be async"):
        command(change)


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"listen_http": "127.0.0.1:2"}, "an embedded member has no setting 'listen_http'"),
        ({"maxmemory": "1G"}, "an embedded member has no setting 'maxmemory'"),
        ({"data_dir": None}, "data_dir is missing"),
        ({"request_timout": 2}, "did you mean request_timeout"),
        ({"member": 2}, "member 2 is not among members"),
        ({"members": {1: "10.0.0.1:1"}}, "give peer_cert, .* or insecure_peers=True"),
        ({"members": {1: "127.0.0.1:1", 2: "127.0.0.1:1"}}, "n1 and n2 have the same address"),
        ({"max_bytes": "much"}, "max_bytes: 'much' is not a size"),
        ({"skip_entries": 7}, "skip_entries must be a list"),
        ({"member": []}, "member is empty"),
    ],
)
def test_a_wrong_setting_is_refused(options, text):
    with pytest.raises(ConfigError, match=text):
        Replicated(Shop, **PLACE | options)


def test_the_options_are_the_settings_of_a_member_and_three_more():
    named = {*Options.__annotations__, *PLACE} - {"max_bytes", "start_timeout", "skip_entries"}
    assert named == {setting.name for setting in fields(Settings)}


@pytest.mark.parametrize("name", ["certs/peer-cert.pem", "--join", "data-dir (flag)"])
def test_an_error_repeats_the_users_text_unchanged(name, tmp_path):
    path = tmp_path / name
    with pytest.raises(ConfigError) as raised:
        Replicated(Shop, **PLACE, peer_cert=path, peer_key=path, peer_cacert=path)
    assert str(raised.value) == f"peer_cert: there is no file {path}"
    with pytest.raises(ConfigError) as raised:
        Replicated(Shop, **PLACE, election_timeout_min=name)
    assert str(raised.value).startswith(f"election_timeout_min: {name!r} is not a duration")


def test_the_directory_of_another_member_is_named_as_given(tmp_path):
    async def start(member):
        members = {member: "127.0.0.1:0"}
        async with Replicated(Shop, member=member, members=members, data_dir=directory):
            pass

    directory = tmp_path / "data-dir"
    asyncio.run(start(1))
    with pytest.raises(StorageError) as raised:
        asyncio.run(start(2))
    assert str(raised.value).startswith(f"{directory}/")
    assert str(raised.value).endswith('give cluster="raft", member=1')


SERIAL = count()


@dataclass
class Flawed:
    """Each command but the last has one mistake."""

    values: dict[str, Any] = field(default_factory=dict)
    orders: list[Order] = field(default_factory=list)

    @command
    def clock(self) -> None:
        self.values["at"] = int(time.time()) // 3600

    @command
    def today(self) -> int:
        return datetime.now().year

    @command
    def local_time(self) -> datetime:
        return datetime.fromtimestamp(now())

    @command
    def environment(self) -> str:
        return os.environ.get("REGION", "")

    @command
    def coin(self) -> None:
        self.values["side"] = random.choice("aa")

    @command
    def number(self) -> None:
        self.values["serial"] = next(SERIAL)

    @command
    def half(self) -> None:
        self.values["done"] = True
        raise KeyError("late")

    @command
    def attribute(self) -> None:
        self.total = 1

    @command
    def nested(self) -> None:
        self.orders.append(Order("tea", Decimal(1)))
        self.orders[0].is_paid = True

    @command
    def pair(self) -> None:
        self.values["pair"] = {1, 2}

    @command
    def convert(self) -> None:
        self.values["status"] = Counter()

    @command
    def logs(self) -> None:
        logging.getLogger("impl.example").warning("this reads the clock")


@pytest.mark.parametrize(
    ("method", "text"),
    [
        (Flawed.clock, r"Flawed.clock\(\) is not deterministic: it calls time.time"),
        (Flawed.today, "it calls datetime.now"),
        (Flawed.local_time, "two runs gave different results"),
        (Flawed.environment, "it calls os.getenv"),
        (Flawed.coin, "it calls random.getrandbits"),
        (Flawed.number, "two runs left different values"),
        (Flawed.half, "changed values, and then raised KeyError"),
        (Flawed.attribute, "would lose Flawed.total"),
        (Flawed.nested, r"cannot keep Flawed.orders\[0\].is_paid"),
        (Flawed.pair, r"Flawed.values\['pair'\]: a set would not come back"),
        (Flawed.convert, "cannot keep Flawed.values: it has a Counter"),
    ],
)
def test_simulation_reports_each_kind_of_flawed_command(method, text):
    with Simulation(Flawed, members=1) as simulation:
        simulation.call(Flawed.logs)
        with pytest.raises(AssertionError, match=text):
            simulation.call(method)


def test_a_read_that_changes_the_object_is_reported():
    with Simulation(Flawed, members=1) as simulation:  # noqa: SIM117
        with pytest.raises(AssertionError, match="a read has changed the object"):
            simulation.read(lambda flawed: flawed.values.setdefault("a", 1))
