"""The digest of a format changes whenever its bytes do, and its samples leave nothing out."""

import importlib
import pkgutil
from dataclasses import is_dataclass
from enum import Enum
from typing import NewType, TypeAliasType, get_args, get_type_hints

import msgspec
import pytest
from msgspec import defstruct

import impl
from impl.consensus.trace_recording import Beginning, Ended, Happened
from impl.consensus.transport.wire import LinkMessage
from spec.events import Persist
from tests.promises.encodings import digest_of, fields_of, records_in
from tests.promises.format_samples import FORMATS, msgpack

RECORDS = [*records_in([each.samples for formats in FORMATS.values() for each in formats])]
SAMPLED = {type(record) for record in RECORDS}
WITHIN_ONE_NODE = {
    "impl.consensus.node.requests.pending",
    "impl.consensus.sessions._Session",
    "impl.embedding.codec.base.Packing",
    "impl.embedding.codec.repeats.TreePacking",
    "impl.store.redis.command_actions",
    "impl.store.redis.replies",
    "impl.store.redis.scripts.messages.Answer",
    "impl.store.redis.scripts.messages.Progress",
}
"""The structs, and the modules of structs, that are neither stored nor sent to another member."""


def classes_in(annotation):
    """Yield the classes of records that an annotation names."""
    if isinstance(annotation, TypeAliasType):
        yield from classes_in(annotation.__value__)
    elif is_dataclass(annotation) or hasattr(annotation, "__struct_fields__"):
        yield annotation
    for argument in get_args(annotation):
        yield from classes_in(argument)


def test_every_message_and_every_class_that_a_sample_may_hold_has_a_sample():
    annotations = [LinkMessage, Persist, Beginning | Happened | Ended]
    annotations += [hint for kind in SAMPLED for hint in get_type_hints(kind).values()]
    assert {kind for each in annotations for kind in classes_in(each)} - SAMPLED == set()


def test_every_struct_that_leaves_its_node_has_a_sample():
    missing = set()
    for module in pkgutil.walk_packages(impl.__path__, "impl."):
        for kind in vars(importlib.import_module(module.name)).values():
            is_struct = isinstance(kind, msgspec.StructMeta) and kind.__module__ == module.name
            if is_struct and kind not in SAMPLED and module.name not in WITHIN_ONE_NODE:
                missing.add(f"{module.name}.{kind.__name__}")
    assert missing - WITHIN_ONE_NODE == set()


def test_every_field_has_a_value_in_some_sample():
    """An empty value would hide the encoding of its items."""
    fields = [
        (f"{type(record).__name__}.{name}", value)
        for record in RECORDS
        for name, value in fields_of(record).items()
    ]
    empty = {name for name, _ in fields} - {name for name, value in fields if value}
    assert empty == {"Job.reserved_list"}  # its type allows no item


@pytest.mark.parametrize("name", FORMATS)
def test_the_samples_are_read_as_they_were_written(name):
    assert digest_of(FORMATS[name]) == digest_of(FORMATS[name])


def ping(*fields, name="Ping", value=7, **options):
    """Return a sample of a new struct, whose fields all have this value."""
    fields = fields or [("term", int)]
    return defstruct(name, fields, **options)(*[value] * len(fields))


def cause(**values):
    kind = Enum("Cause", {"FIRST": 1, **values})
    return ping(("cause", kind), value=kind.FIRST)


def nested(inner):
    return ping(("entries", list[type(inner)]), value=[inner])


CHANGES = {
    "default": (ping(("term", int, 0)), ping(("term", int, 1))),
    "default that is left out": [ping(("term", int, n), omit_defaults=True) for n in (0, 1)],
    "whether a default is written": [
        ping(("term", int, 0), omit_defaults=b) for b in (False, True)
    ],
    "base of a NewType": [ping(("term", NewType("T", t)), value=t(7)) for t in (int, str)],
    "array or map": (ping(array_like=True), ping(array_like=False)),
    "tag": (ping(tag=1), ping(tag=2)),
    "class name that is the tag": (ping(tag=True), ping(name="Probe", tag=True)),
    "renamed field": (ping(), ping(rename={"term": "t"})),
    "order of equal fields": [ping((a, int), (b, int), array_like=True) for a, b in ("ab", "ba")],
    "another member of an enum": (cause(SECOND=2), cause(SECOND=3)),
    "deep within": (nested(ping(("term", int, 0))), nested(ping(("term", int, 1)))),
}


@pytest.mark.parametrize("name", CHANGES)
def test_a_change_of_a_format_changes_its_digest(name):
    before, after = CHANGES[name]
    assert digest_of([msgpack(before)]) != digest_of([msgpack(after)])


def test_a_name_that_is_not_encoded_does_not_change_the_digest():
    type Term = int
    assert digest_of([msgpack(ping(("term", Term), name="Probe"))]) == digest_of([msgpack(ping())])


def test_a_sample_that_its_type_no_longer_allows_is_an_error():
    with pytest.raises(msgspec.ValidationError):
        digest_of([msgpack(ping(("term", str)))])
