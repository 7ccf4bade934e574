"""The objects that the tests replicate."""

from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum
from uuid import uuid4

from checked_raft import command, now


class OutOfStock(Exception):
    """An exception whose constructor arguments differ from its ``args``."""

    def __init__(self, sku: str, *, left: int) -> None:
        super().__init__(f"only {left} of {sku}")
        self.left = left


@dataclass
class Order:
    """A nested value."""

    sku: str
    price: Decimal
    at: float = 0


@dataclass
class Shop:
    """A correct object."""

    stock: dict[str, int] = field(default_factory=dict)
    orders: list[Order] = field(default_factory=list)
    balance: float = 0

    @command
    def add(self, sku: str, count: int = 1) -> int:
        self.stock[sku] = self.stock.get(sku, 0) + count
        return self.stock[sku]

    @command
    def take(self, sku: str, *, count: int = 1) -> Order:
        if self.stock.get(sku, 0) < count:
            raise OutOfStock(sku, left=self.stock.get(sku, 0))
        self.stock[sku] = self.stock.get(sku, 0) - count
        self.orders.append(Order(sku, Decimal("1.50"), now()))
        return self.orders[-1]

    @command(shrinks=True)
    def clear(self) -> None:
        self.stock.clear()


@dataclass
class NewShop(Shop):
    """The next version of ``Shop``, with a new field and a new command."""

    notes: list[str] = field(default_factory=list)

    @command
    def note(self, text: str) -> int:
        self.notes.append(text)
        return len(self.notes)


@dataclass
class RandomShop(Shop):
    """A version that is not deterministic."""

    @command
    def add(self, sku: str, count: int = 1) -> int:
        self.stock[sku] = uuid4().int % 10**9
        return 0


@dataclass
class DoublingShop(Shop):
    """A version in which a command has another meaning."""

    @command
    def add(self, sku: str, count: int = 1) -> int:
        return super().add(sku, 2 * count)


def till_version(number):
    """Return a class. Version 2 has a new enum member, a new nested field and a new command."""
    currencies = Enum("Currency", ["EUR", "USD"][:number])

    @dataclass
    class Sale:
        currency: currencies
        if number == 2:
            note: str = ""

    @dataclass
    class Till:
        SALE, CURRENCY = Sale, currencies
        sales: list[Sale] = field(default_factory=list)

        @command
        def sell(self, sale: Sale) -> Sale:
            self.sales.append(sale)
            return sale

        if number == 2:

            @command
            def erase_notes(self) -> None:
                for sale in self.sales:
                    sale.note = ""

    return Till


def press_version(margin):
    """Return a class whose results have a field with this default."""

    @dataclass
    class Page:
        number: int
        blank: bytes = bytes(margin)

    @dataclass
    class Press:
        printed: int = 0

        @command
        def print(self) -> Page:
            self.printed += 1
            return Page(self.printed)

    return Press
