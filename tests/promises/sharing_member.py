"""A member whose class has a constant and shared objects; 0.12 and later can run it.

Its arguments are those of ``embedded_member``. It prints the value of each line of its input, or
else the error with which it has stopped.
"""

import logging
import sys
from dataclasses import dataclass, field

from checked_raft import Blocking, command
from tests.promises.embedded_application import TIMERS
from tests.promises.embedded_member import PATIENCE_S, wait_for_agreement


@dataclass(frozen=True)
class Unset:
    """A sentinel."""


UNSET = Unset()


@dataclass
class Terms:
    """A large object."""

    text: str


@dataclass
class Shop:
    """The replicated object."""

    seen: list[bool] = field(default_factory=list)
    orders: list[Terms] = field(default_factory=list)

    @command
    def change(self, cities: list[str | Unset]) -> bool:
        self.seen.append(cities[0] is UNSET)
        return self.seen[-1]

    @command
    def order(self, count: int) -> None:
        self.orders = [Terms("x" * 10_000)] * count


def serve(member: Blocking[Shop]) -> None:
    def state() -> tuple[list[bool], int]:
        found = member.read(lambda shop: (shop.seen, len(shop.orders)))
        wait_for_agreement(member)
        return found

    names = {"call": member.call, "compact": member.compact, "state": state}
    for line in sys.stdin:
        print(eval(line, globals() | names), flush=True)


def main(_: str, number: str, directory: str, *ports: str) -> None:
    logging.disable(logging.CRITICAL)
    members = {n: f"127.0.0.1:{port}" for n, port in enumerate(ports, 1)}
    place = {"member": int(number), "members": members, "data_dir": directory}
    try:
        with Blocking(Shop, **place, **TIMERS, request_timeout=PATIENCE_S) as member:
            serve(member)
    except Exception as error:
        print(f"stopped by {type(error).__name__}: {error}", flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main(*sys.argv[1:])
