"""INCRBYFLOAT's numbers: C's ``long double`` with 64 bits of precision, in exact arithmetic.

So every node, on whatever hardware, gets the digits that Redis gets on x86.
"""

import re
from fractions import Fraction

PRECISION = 64
MAX_EXPONENT = 4932
"""The decimal exponent at which a ``long double`` ends, roughly."""
DECIMALS = 17
"""The most digits after the decimal point in a result."""
TOO_LARGE = 10 ** (4300 - DECIMALS)
"""Python's limit on printing longer numbers depends on the environment; results must not."""

_parts = re.compile(rb"([+-]?)(\d+\.?\d*|\.\d+)(?:[eE]([+-]?\d{1,5}))?").fullmatch


def parse(word: bytes) -> Fraction | None:
    """Parse a number; return ``None`` if it is invalid."""
    matched = _parts(word) if len(word) <= MAX_EXPONENT else None
    if matched is None or abs(int(matched[3] or 0)) > MAX_EXPONENT:
        return None
    return rounded(Fraction(word.decode()))


def rounded(number: Fraction) -> Fraction:
    """Round to the nearest number with ``PRECISION`` bits."""
    if not number:
        return number
    spare = number.numerator.bit_length() - number.denominator.bit_length() - PRECISION
    unit = Fraction(2) ** spare
    if abs(number) >= unit * 2**PRECISION:
        unit *= 2
    return round(number / unit) * unit


def text(number: Fraction) -> bytes:
    """Format a number with the decimals that it needs, ``DECIMALS`` at most."""
    digits = b"%0*d" % (DECIMALS + 1, abs(round(number * 10**DECIMALS)))
    sign = b"-" if number < 0 and digits.strip(b"0") else b""
    return sign + (digits[:-DECIMALS] + b"." + digits[-DECIMALS:]).rstrip(b"0").rstrip(b".")
