"""Conversions of Lua numbers, which are all floats, to text, bytes and 32-bit integers."""

import math
import struct
from collections.abc import Callable
from decimal import Decimal
from functools import reduce
from operator import and_, or_, xor

EXACT = 1 << 62
"""Integers up to this magnitude are formatted without an exponent."""


def text_of(number: float) -> bytes:
    """Format a number as Redis 7.2 does: the shortest text that parses to the same value."""
    if abs(number) <= EXACT and number == int(number):
        return b"%d" % number
    sign = "-" if math.copysign(1, number) < 0 else ""
    if not math.isfinite(number):
        return f"{sign}{abs(number)}".encode()
    _, parts, power = Decimal(repr(abs(float(number)))).normalize().as_tuple()
    assert isinstance(power, int)
    digits, size = "".join(map(str, parts)), len(parts)
    first = power + size - 1
    """The power of ten of the first digit."""
    if power >= 0 and first < size + 7:
        text = digits + "0" * power
    elif power < 0 and (power > -7 or abs(first) < 4):
        digits = digits.rjust(1 - power, "0")
        text = f"{digits[:power]}.{digits[power:]}"
    else:
        text = digits[0] + ("." + digits[1:] if size > 1 else "") + f"e{first:+d}"
    return (sign + text).encode()


def bytes_of(form: bytes, number: float) -> bytes:
    """Pack a number as ``struct`` does, little-endian; an integer has 8 bytes."""
    if form in b"fd":
        try:
            return struct.pack("<" + form.decode(), number)
        except OverflowError:
            return struct.pack("<f", math.copysign(math.inf, number))
    is_in_range = math.isfinite(number) and -1 << 63 <= number < 1 << 64
    return (int(number) % (1 << 64) if is_in_range else 1 << 63).to_bytes(8, "little")


def number_from(form: bytes, data: bytes) -> float:
    """Unpack what ``bytes_of`` returns, for integers of any length."""
    if form in b"fd":
        return float(struct.unpack("<" + form.decode(), data)[0])
    return float(int.from_bytes(data[:8], "little", signed=form == b"q"))


def _word(number: float) -> int:
    """Round a number to a 32-bit integer."""
    return round(number) & 0xFFFFFFFF if math.isfinite(number) else 0


def _on_words(operate: Callable[..., int]) -> Callable[..., int]:
    """Wrap an operation on 32-bit integers; its result is signed."""
    return lambda *numbers: (operate(*map(_word, numbers)) + (1 << 31)) % (1 << 32) - (1 << 31)


def _hex(number: float, digits: float = 8, *_: object) -> bytes:
    width = min(8, abs(int(digits)))
    text = b"%08x" % _word(number)
    return (text.upper() if digits < 0 else text)[8 - width :]


BITS: dict[bytes, Callable[..., int | bytes]] = {
    b"tobit": _on_words(lambda word, *_: word),
    b"bnot": _on_words(lambda word, *_: ~word),
    b"bswap": _on_words(lambda word, *_: int.from_bytes(word.to_bytes(4, "little"))),
    b"band": _on_words(lambda *words: reduce(and_, words)),
    b"bor": _on_words(lambda *words: reduce(or_, words)),
    b"bxor": _on_words(lambda *words: reduce(xor, words)),
    b"lshift": _on_words(lambda word, by, *_: word << (by & 31)),
    b"rshift": _on_words(lambda word, by, *_: word >> (by & 31)),
    b"arshift": _on_words(lambda word, by, *_: (word - (word >> 31 << 32)) >> (by & 31)),
    b"rol": _on_words(lambda word, by, *_: word << (by & 31) | word >> (32 - (by & 31))),
    b"ror": _on_words(lambda word, by, *_: word >> (by & 31) | word << (32 - (by & 31))),
    b"tohex": _hex,
}
"""The functions of the library ``bit``, for arguments that are numbers."""
