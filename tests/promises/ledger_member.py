"""A member whose program sets its ``decimal`` rounding. Release 0.5 and later ones can run it.

Its usage is that of ``embedded_member``, with the application ``ledger``.
"""

import decimal
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from decimal import Decimal

from checked_raft import Blocking, StorageError, command
from tests.promises.embedded_application import TIMERS
from tests.promises.embedded_member import PATIENCE_S, wait_for_agreement


@dataclass
class Ledger:
    """Its total depends on the rounding. Release 0.5 cannot save its tags."""

    total: Decimal = Decimal(0)
    tags: list[Sequence[str]] = field(default_factory=list)

    @command
    def add(self, amount: Decimal) -> None:
        self.total += amount.quantize(Decimal("0.01"))

    @command
    def tag(self) -> None:
        self.tags.append(("a",))


def compacts(member: Blocking) -> bool:
    try:
        member.compact()
    except StorageError:
        return False
    return True


def main(_: str, number: str, directory: str, *ports: str) -> None:
    decimal.getcontext().rounding = decimal.ROUND_HALF_UP
    members = {n: f"127.0.0.1:{port}" for n, port in enumerate(ports, 1)}
    place = {"member": int(number), "members": members, "data_dir": directory}
    with Blocking(Ledger, **place, **TIMERS, request_timeout=PATIENCE_S) as member:
        for line in sys.stdin:
            match line.split():
                case ["add"]:
                    member.call(Ledger.add, Decimal("0.125"))
                case ["tag"]:
                    member.call(Ledger.tag)
                case ["total", total]:
                    assert member.read(lambda ledger: ledger.total) == Decimal(total)
                    wait_for_agreement(member)
                case ["compacts", expected]:
                    assert str(compacts(member)) == expected
                case _:
                    raise ValueError(line)
            print("done", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
