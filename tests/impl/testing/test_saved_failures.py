"""What is saved of a failure can be loaded, and loading runs no code of the database's choice."""

import enum
import os
import pickle
from collections import Counter, OrderedDict, defaultdict
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from http import HTTPStatus
from pathlib import PurePosixPath
from types import MappingProxyType
from typing import NamedTuple
from zoneinfo import ZoneInfo

import attrs
import dateutil.tz
import msgspec
import pytest
import pytz
from hypothesis import given
from hypothesis import strategies as st
from hypothesis.database import InMemoryExampleDatabase
from hypothesis.stateful import rule

from impl.testing.running import plain_pickle
from impl.testing.running.calls import Call
from impl.testing.running.runner import StateMachine
from impl.testing.running.saved_failures import SavedFailures
from tests.impl.embedding.codec import generated_types
from tests.impl.embedding.codec.generated_types import picture


class Colour(enum.Enum):
    """Early releases of Python 3.11 pickle its members by ``getattr``."""

    RED = 1


class Item(msgspec.Struct, kw_only=True, frozen=True):
    """msgspec pickles it by a function."""

    count: int
    note: str | msgspec.UnsetType = msgspec.UNSET


@attrs.frozen
class Line:
    """It has slots."""

    item: Item


@dataclass(frozen=True, slots=True)
class Order:
    """So has this."""

    lines: tuple[Line, ...]


class Pair(NamedTuple):
    """A named tuple."""

    left: int
    right: Decimal


class Name(str):
    """The library converts it."""


class Items(list):
    """And this."""


NOON = datetime(2030, 1, 1, 12)
IDENTICAL = [
    *(Colour.RED, HTTPStatus.OK, Item(count=1), Order((Line(Item(count=1)),)), Pair(1, Decimal(2))),
    *(NOON.replace(tzinfo=ZoneInfo("Europe/Paris")), Counter("aa"), OrderedDict(a=1)),
    *(defaultdict(list, a=[1]), {1}, PurePosixPath("a")),
]
EQUAL = [
    *(Name("a"), Items([Colour.RED]), MappingProxyType({"a": Colour.RED}), memoryview(b"a")),
    *(defaultdict(lambda: 1, a=2), pytz.timezone("Europe/Paris").localize(NOON)),
    *(NOON.replace(tzinfo=zone) for zone in (pytz.UTC, dateutil.tz.gettz("Asia/Tokyo"))),
]


class Machine(StateMachine):
    """It fails with its argument."""

    @rule(value=st.none())
    def take(self, value):
        raise KeyError(value)


def repeated(value):
    saved = SavedFailures(Machine, InMemoryExampleDatabase())
    assert saved.save([Call("take", {"value": value})], KeyError())
    return saved.first_failure().args[0]


@given(st.one_of(generated_types.ANYTHING, *generated_types.LEAVES.values()))
def test_a_generated_value_of_the_library_is_loaded_identical(value):
    assert picture(plain_pickle.loads(plain_pickle.dumps(value))) == picture(value)


@pytest.mark.parametrize("value", IDENTICAL, ids=lambda value: type(value).__name__)
def test_a_value_of_a_class_is_loaded_identical(value):
    assert repr(repeated(value)) == repr(value)


@pytest.mark.parametrize("value", EQUAL, ids=lambda value: type(value).__name__)
def test_a_value_that_the_library_converts_is_loaded_equal(value):
    assert repeated(value) == value


class Reduced:
    """It is pickled as a call."""

    def __init__(self, function, *arguments):
        self.call = function, arguments

    def __reduce__(self):
        return self.call


def saved_by_release_0_8(value):
    database = InMemoryExampleDatabase()
    key = f"the calls of {__name__}.Machine".encode()
    database.save(key, pickle.dumps(("KeyError", [Call("take", {"value": value})])))
    return SavedFailures(Machine, database)


def test_a_failure_of_release_0_8_is_loaded():
    values = [Pair(1, Decimal(2)), NOON.replace(tzinfo=ZoneInfo("Europe/Paris"))]
    saved = saved_by_release_0_8([*values, Reduced(getattr, Colour, "RED")])
    assert saved.first_failure().args == ([*values, Colour.RED],)


def test_loading_calls_no_function_and_no_other_class(tmp_path):
    path = str(tmp_path / "made")
    for value in (
        Reduced(os.mkdir, path),
        Reduced(getattr, PurePosixPath, "joinpath"),
        Reduced(plain_pickle._struct, PurePosixPath, {}),
        Reduced(type, "Name", (), {}),
        Reduced(open, path, "w"),
    ):
        with pytest.warns(UserWarning, match="cannot be repeated"):
            assert saved_by_release_0_8(value).first_failure() is None
    assert not any(tmp_path.iterdir())


def test_a_failure_says_if_the_next_run_could_not_load_it():
    saved = SavedFailures(Machine, database := InMemoryExampleDatabase())
    assert not saved.save([Call("take", {"value": Reduced(os.getpid)})], failure := KeyError())
    assert "cannot be saved for the next run" in failure.__notes__[0]
    assert not any(database.data.values())
