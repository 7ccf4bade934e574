"""Measure which bugs the random stateful tests find, and how soon: ``make stateful-mutants``.

Each TOML file here is a realistic bug, with a ``title`` and patches as in ``tests.mutants``.
``generated`` makes further ones mechanically, and ``search`` runs in the patched copy.
``branches`` measures the branch coverage.
"""

from __future__ import annotations

from pathlib import Path

import msgspec

from tests.mutants import Patch


class Bug(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A change of the server that the stateful tests should notice."""

    title: str
    patches: tuple[Patch, ...] = msgspec.field(name="patch")


def written() -> dict[str, Bug]:
    """Return the bugs in this directory, by name."""
    files = sorted(Path(__file__).parent.glob("*.toml"))
    return {file.stem: msgspec.toml.decode(file.read_bytes(), type=Bug) for file in files}
