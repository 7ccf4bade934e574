"""The digest of a format, taken from the bytes of its samples (``format_samples``).

A few samples suffice, because each is also encoded with every part changed in turn. So the digest
depends on the place of each field, on its default, and on whether that default is written.
"""

import dataclasses
from collections.abc import Callable, Iterator, Sequence
from copy import replace
from enum import Enum
from hashlib import sha256
from inspect import Parameter, signature
from typing import Any, NamedTuple

import msgspec


class Format(NamedTuple):
    """Values, and how the product writes and reads them."""

    samples: Sequence[Any]
    encode: Callable[[Any], bytes]
    decode: Callable[[bytes], Any] | None = None


def digest_of(formats: Sequence[Format]) -> str:
    """Return a digest of the bytes of all samples and their variants."""
    digest = sha256()
    for samples, encode, decode in formats:
        for sample in samples:
            data = encode(sample)
            assert decode is None or decode(data) == sample, f"{sample} is read differently"
            digest.update(data)
            for variant, meaning in variants_of(sample):
                digest.update(encode(variant) + meaning.encode())
    return digest.hexdigest()[:12]


def fields_of(value: object) -> dict[str, Any]:
    """Return the fields of a record, sorted by name; nothing for any other value."""
    if isinstance(value, msgspec.Struct):
        names = value.__struct_fields__
    elif dataclasses.is_dataclass(value):
        names = [field.name for field in dataclasses.fields(value)]
    else:
        names = getattr(value, "_fields", ())
    return {name: getattr(value, name) for name in sorted(names)}


def is_record(value: object) -> bool:
    """Return whether a value has named fields, even if it has none at present."""
    is_class_with_fields = isinstance(value, msgspec.Struct) or dataclasses.is_dataclass(value)
    return is_class_with_fields or hasattr(value, "_fields")


def variants_of(value: Any) -> Iterator[tuple[Any, str]]:
    """Yield the value with one part changed, and what the bytes may not show of that change."""
    if is_record(value):
        yield from _variants_of_record(value)
    elif isinstance(value, Enum):
        yield from ((member, member.name) for member in type(value))
    elif isinstance(value, bool):
        yield not value, ""
    elif isinstance(value, int | float | str | bytes):
        yield 2 * value, ""
    elif isinstance(value, list | tuple):
        for position, item in enumerate(value):
            for variant, meaning in variants_of(item):
                yield type(value)([*value[:position], variant, *value[position + 1 :]]), meaning
    elif isinstance(value, dict):
        for key, item in value.items():
            for variant, meaning in variants_of(item):
                yield value | {key: variant}, meaning


def _variants_of_record(record: Any) -> Iterator[tuple[Any, str]]:
    fields, parameters = fields_of(record), signature(type(record)).parameters
    for name, value in fields.items():
        for variant, meaning in variants_of(value):
            yield replace(record, **{name: variant}), meaning
        if parameters[name].default is not Parameter.empty:
            without = type(record)(**{other: fields[other] for other in fields.keys() - {name}})
            # A default that is left out has no bytes, but stored data depends on it.
            yield without, repr(getattr(without, name))


def records_in(value: Any) -> Iterator[Any]:
    """Yield the records in a value, at any depth."""
    if is_record(value):
        yield value
        parts = fields_of(value).values()
    elif isinstance(value, dict):
        parts = value.values()
    else:
        parts = value if isinstance(value, list | tuple | frozenset) else ()
    for part in parts:
        yield from records_in(part)
