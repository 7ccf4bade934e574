"""A member whose class has defaults, sentinels and a generic base; 0.8 and later can run it.

Its arguments are those of ``embedded_member``. It prints the value of each line of its input.
"""

import logging
import sys
from collections import Counter
from dataclasses import dataclass, field
from decimal import Decimal
from enum import StrEnum
from typing import Any, Generic, NamedTuple, TypeVar

from checked_raft import Blocking, command
from tests.promises.embedded_application import TIMERS
from tests.promises.embedded_member import PATIENCE_S, wait_for_agreement

T = TypeVar("T")


class Point(NamedTuple):
    """0.8 stores it as a tuple."""

    x: int
    y: int


class Size(StrEnum):
    """0.8 stores it as a str."""

    SMALL = "small"


@dataclass
class Job:
    """0.8 cannot store it for a type variable."""

    number: int


@dataclass
class Unset:
    """A mutable sentinel."""

    reason: str = "omitted"


UNSET = Unset()


def is_given(value: object) -> bool:
    return value is not UNSET


@dataclass
class Queue(Generic[T]):
    """A generic base class."""

    items: list[T] = field(default_factory=list)
    seen: list[Any] = field(default_factory=list)
    """What each command has found in its parameters."""

    def note(self, found: Any) -> Any:
        self.seen.append(found)
        return found

    @command
    def put(self, item: T) -> str:
        self.items.append(item)
        return self.note(type(item).__name__)

    @command
    def last(self) -> T:
        return self.items[-1]


@dataclass
class Shop(Queue[Point | Size | Job]):
    """The replicated object."""

    @command
    def make(self, is_job: bool = False) -> None:
        self.items += [Job(1)] if is_job else [Size.SMALL, Point(1, 2)]

    @command
    def move(self, city: str | Unset = UNSET, floor: int = 0) -> bool:
        return self.note(is_given(city))

    @command
    def label(self, city: str | Unset = UNSET, tags: list[str] = []) -> bool:  # noqa: B006
        return self.note(is_given(city) and not tags)

    @command
    def tag(self, tags: list[str] = []) -> int:  # noqa: B006
        tags.append("new")
        return self.note(len(tags))

    @command
    def buy(self, discounts: dict[str, int] = Counter()) -> int:  # noqa: B006
        return self.note(10 - discounts["tea"])

    @command
    def pay(self, fee: Decimal = 0, times: int = 1) -> int:
        self.note(type(fee).__name__)  # up to 0.9 and in 0.11, it arrives as a Decimal
        return int(fee * times)


def main(_: str, number: str, directory: str, *ports: str) -> None:
    logging.disable(logging.WARNING)
    members = {n: f"127.0.0.1:{port}" for n, port in enumerate(ports, 1)}
    place = {"member": int(number), "members": members, "data_dir": directory}
    with Blocking(Shop, **place, **TIMERS, request_timeout=PATIENCE_S) as member:

        def state() -> list[Any]:
            found = member.read(lambda shop: [*shop.seen, len(shop.items)])
            wait_for_agreement(member)
            return found

        names = {"call": member.call, "compact": member.compact, "state": state}
        for line in sys.stdin:
            try:
                print(eval(line, globals() | names), flush=True)
            except Exception as error:
                print(type(error).__name__, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
