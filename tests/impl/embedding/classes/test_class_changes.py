"""A change of the class is safe, or stops the first upgraded member before it applies anything."""

from collections import namedtuple
from collections.abc import Sequence
from dataclasses import dataclass, field, make_dataclass
from datetime import datetime
from decimal import Decimal
from enum import Enum
from typing import NamedTuple, NotRequired, TypedDict
from uuid import UUID, uuid4

import attrs
import pytest

from checked_raft import Blocking, StorageError, backup_directory, command, restore
from checked_raft.testing import Simulation
from impl.embedding.classes import versions
from impl.embedding.classes.schema import Schema
from tests.impl.embedding.objects.test_replicated import deploy, status
from tests.support.processes import free_port


def board(hint, **constants):
    """Return a version of a class that keeps values of a type."""

    def put(self, value: hint) -> None:
        self.values.append(value)

    values = "values", list[hint], field(default_factory=list)
    return make_dataclass("Board", [values], namespace={"put": command(put), **constants})


def job(*fields, **options):
    return make_dataclass("Job", [("name", str), *fields], **options)


def state(members):
    return Enum("State", members)


def with_command(function):
    return make_dataclass("Board", [("total", int, 0)], namespace={"pay": command(function)})


def with_field(*definition):
    return make_dataclass("Board", [("total", *definition)], namespace={"pay": command(pay)})


def pay(self, payer: str, payee: str, fee: int = 1) -> None: ...
def pay_renamed(self, sender: str, receiver: str, fee: int = 1) -> None: ...
def pay_with_note(self, payer: str, payee: str, fee: int = 1, note: str = "") -> None: ...
def pay_swapped(self, payee: str, payer: str, fee: int = 1) -> None: ...
def pay_more(self, payer: str, payee: str, fee: int = 2) -> None: ...
def pay_by_key(self, payer: str, payee: UUID, fee: int = 1) -> None: ...


def in_attrs(hint):
    return attrs.make_class("Holder", {"state": attrs.field(type=hint)})


Job, Old = job(), state("QUEUED DONE")
Rush = make_dataclass("Rush", [("hours", int, 1)], bases=(Job,))
Twin, Other = make_dataclass("Twin", [("name", str)]), make_dataclass("Other", [("size", int)])
Config = make_dataclass("Config", [("size", int, 1)], frozen=True)
NewConfig = make_dataclass("Config", [("size", int, 1), ("note", str, "")], frozen=True)
Keys = TypedDict("Keys", {"a": int})  # noqa: UP013
Span = NamedTuple("Span", [("first", int), ("last", int)])  # noqa: UP014

SAFE = {
    "enum member at the end": (Old, state("QUEUED DONE FAILED")),
    "enum member with its own value": (Old, state({"QUEUED": 1, "RUNNING": 9, "DONE": 2})),
    "enum member with an alias": (Old, state({"QUEUED": 1, "FINISHED": 2, "DONE": 2})),
    "field with a default": (Job, job(("note", str, ""))),
    "field with an empty list": (Job, job(("tags", list[str], field(default_factory=list)))),
    "field inside a default": (job(("c", Config, Config(2))), job(("c", NewConfig, NewConfig(2)))),
    "factory in both": tuple(job(("key", UUID, field(default_factory=uuid4))) for _ in "ab"),
    "other default": (job(("size", int, 1)), job(("size", int, 2))),
    "other default of an item": tuple(namedtuple("Pair", "a b", defaults=[n]) for n in (1, 2)),
    "optional key": (Keys, TypedDict("Keys", {"a": int, "b": NotRequired[int]})),
    "optional": (int, int | None),
    "subclass": (Job, Job | Rush),
    "subclass in a sequence": (Sequence[Job] | None, Sequence[Job | Rush] | None),
    "distinct class": (Job, Job | Other),
    "name of a class": (Job, Twin),
}
UNSAFE = {
    "enum member in the middle": (Old, state("QUEUED RUNNING DONE"), "values .*(DONE|RUNNING)"),
    "enum member replaced": (Old, state("QUEUED FAILED"), "values .* stored as 2, which is"),
    "enum member None": (Old, state({"QUEUED": 1, "DONE": 2, "X": None}), "values .* other class"),
    "enum in attrs": (in_attrs(Old), in_attrs(state("DONE QUEUED")), "values .* State.* order"),
    "random default": (Job, job(("key", UUID, field(default_factory=uuid4))), "key .* constant"),
    "clock": (Job, job(("at", datetime, field(default_factory=datetime.now))), "at .* constant"),
    "no default": (Job, job(("size", int)), "Job.size .* constant default"),
    "other type": (job(("size", str)), job(("size", Decimal)), "Job.size .* stored as"),
    "other alternative": (str | None, Decimal | None, "values .* stored as"),
    "ambiguous alternative": (str, str | Decimal, "values .* stored as"),
    "class with the same fields": (Job, Job | Twin, "values .* stored as"),
    "required key": (Keys, TypedDict("Keys", {"a": int, "b": int}), "Keys.b"),
    "order of items": (Span, NamedTuple("Span", [("last", int), ("first", int)]), "item 0"),
}


def compare(old, new):
    versions.check_types(Schema(new), Schema(old).types)


@pytest.mark.parametrize("name", SAFE)
def test_a_safe_change_can_be_made_and_rolled_back(name):
    old, new = map(board, SAFE[name])
    compare(old, new)
    compare(new, old)


def test_a_command_may_rename_its_parameters_and_gain_one_with_a_default():
    compare(with_command(pay), with_command(pay_renamed))
    compare(with_command(pay), with_command(pay_with_note))


@pytest.mark.parametrize(
    ("old", "new", "text"),
    [
        *(pytest.param(board(a), board(b), text, id=n) for n, (a, b, text) in UNSAFE.items()),
        (with_command(pay), with_command(pay_swapped), "Board.pay .* keep the old order"),
        (with_command(pay), with_command(pay_more), "Board.pay.fee .* default"),
        (with_command(pay), with_command(pay_by_key), "Board.pay.payee .* stored as"),
        (with_field(int, 0), with_field(int, 1), "Board.total .* differs between processes"),
    ],
)
def test_any_other_change_is_refused_with_the_field_and_the_remedy(old, new, text):
    for versions_in_order in (old, new), (new, old):
        with pytest.raises(StorageError, match=text):
            compare(*versions_in_order)


@pytest.mark.slow
@pytest.mark.parametrize("place", ["log", "snapshot", "log of a peer", "snapshot of a peer"])
def test_the_first_upgraded_member_stops_and_can_be_rolled_back(place):
    old, new = board(Old), board(state("QUEUED RUNNING DONE"))
    with Simulation(old, snapshot_entries=2 if "snapshot" in place else 100) as cluster:
        for _ in range(6):
            cluster.call(old.put, Old.DONE)
        cluster.stop(3)
        if "peer" in place:
            cluster._nodes[3].wipe()
        with pytest.raises(AssertionError, match=r"Board\.values differs from the stored data"):  # noqa: PT012
            cluster.start(3, new)
            cluster.wait(10 if "peer" in place else 0)
        cluster.crash(3)
        cluster._simulation.loop.errors.clear()
        cluster.start(3, old)
        deploy(cluster, old, 1)
        assert cluster.run(3, lambda own: own.read(lambda s: s.values)) == [Old.DONE] * 6


@pytest.mark.slow
def test_a_class_gains_a_subclass_member_by_member():
    old, new = board(Job), board(Job | Rush)
    with Simulation(old) as cluster:
        cluster.call(old.put, Job("a"))
        for member, kind in (1, new), (1, old), (1, new), (2, new):
            deploy(cluster, kind, member)
            cluster.run(member, lambda own, kind=kind: own.call(kind.put, Job("a")))
            cluster.run(3, lambda own: own.call(old.put, Job("a")))
            cluster.run(member, lambda own: own.compact())
        deploy(cluster, new, 3)
        cluster.call(new.put, Rush("b"))
        cluster.wait(2)
        assert cluster.read(lambda s: s.values) == [*[Job("a")] * 9, Rush("b")]


def board_on(host):
    """Return a class as one host has it. Only ``make`` lets the host's name into the state."""
    kind = job(("origin", str, host))

    def echo(self, value: kind) -> kind:
        return value

    def make(self) -> None:
        self.values.append(kind("made"))

    return board(kind, JOB=kind, echo=command(echo), make=command(make))


@pytest.mark.slow
def test_a_nested_default_may_differ_between_hosts_until_it_changes_the_state():
    kinds = dict.fromkeys((1, 2), board_on("a")) | {3: board_on("b")}
    with Simulation(kinds[1], strict=False) as cluster:
        deploy(cluster, kinds[3], 3)
        for member, kind in 2 * [*kinds.items()]:
            cluster.run(member, lambda own, kind=kind: own.call(kind.put, kind.JOB("put")))
            cluster.run(member, lambda own, kind=kind: own.call(kind.echo, kind.JOB("echoed")))
            cluster.wait(1.5)
            assert not status(cluster, member).problems
        assert cluster.read(lambda s: "".join(each.origin for each in s.values)) == "aabaab"
        cluster.run(1, lambda own: own.call(kinds[1].make))
        with pytest.raises(AssertionError, match=r"n3 has diverged .* field values"):
            cluster.wait(5)


@pytest.mark.slow
def test_a_changed_nested_default_that_changes_the_state_stops_a_single_member():
    old, new = board_on("a"), board_on("b")
    with Simulation(old, members=1, strict=False, snapshot_entries=100) as cluster:
        cluster.call(old.make)
        cluster.wait(2)
        cluster._nodes[1].kill()
        cluster.start(1, new)
        with pytest.raises(AssertionError, match="a command or a default has changed"):
            cluster.wait(5)


@pytest.mark.slow
def test_an_accepted_change_stops_neither_new_nor_old_members():
    renamed = state("QUEUED FINISHED")
    old, new = board(Old), board(renamed, ACCEPT_CHANGES=("Board.values", "Board.put.value"))
    with Simulation(old) as cluster:
        cluster.call(old.put, Old.DONE)
        deploy(cluster, new, 1)
        deploy(cluster, old, 2)
        deploy(cluster, new, 2, 3)
        for member in 1, 2, 3:
            cluster.run(member, lambda own: own.compact())
        deploy(cluster, board(renamed), 1, 2, 3)
        assert cluster.read(lambda s: s.values) == [renamed.FINISHED]


@pytest.mark.slow
def test_earlier_data_is_described_at_its_first_start_and_so_are_its_backups(tmp_path, monkeypatch):
    old, new = board(Old), board(state("QUEUED RUNNING DONE"))
    place = {"member": 1, "members": {1: f"127.0.0.1:{free_port()}"}, "data_dir": tmp_path / "1"}
    with monkeypatch.context() as earlier:
        earlier.setattr(versions, "announcement_of", lambda *_: {"{}": []})
        with Blocking(old, **place) as member:
            member.call(old.put, Old.DONE)
    Blocking(old, **place).close()
    with pytest.raises(StorageError, match="differs from the stored data"):
        Blocking(new, **place)
    with pytest.raises(StorageError, match="differs from the stored data"):
        backup_directory(new, place["data_dir"], tmp_path / "file")
    backup_directory(old, place["data_dir"], tmp_path / "file")
    place = {**place, "cluster": "new", "data_dir": tmp_path / "2"}
    restore(tmp_path / "file", **place)
    with pytest.raises(StorageError, match="differs from the stored data"):
        Blocking(new, **place)


def user_version(derives):
    @dataclass
    class User:
        email: str
        logins: list[int] = field(default_factory=list)
        if derives:
            length: int = field(init=False, default=0)

        def __post_init__(self):
            self.logins.append(0)
            if derives:
                self.domain, self.length = self.email.partition("@")[2], len(self.email)

    return User


@pytest.mark.slow
def test_what_a_new_post_init_derives_is_added_to_stored_objects():
    user, new_user = user_version(False), user_version(True)
    old, new = board(user), board(new_user)
    with Simulation(old, strict=False, snapshot_entries=100) as cluster:
        cluster.call(old.put, user("a@example.org"))
        cluster.run(2, lambda own: own.compact())
        deploy(cluster, new, 1, 2, 3)
        for member in 1, 2, 3:
            found = cluster.run(member, lambda own: own.read(lambda s: s.values))
            assert vars(found[0]) == vars(new_user("a@example.org"))
            assert not status(cluster, member).stopped
