"""``data/defaults.txt`` records the current value of each default, limit and timeout of the store.

``pytest tests/impl/test_defaults.py --rewrite-figures`` writes that file: read the diff.
"""

from __future__ import annotations

import importlib
import inspect
import pkgutil
import re
from collections.abc import Iterator
from dataclasses import MISSING, fields, is_dataclass
from types import ModuleType

import pytest

import impl
from impl.consensus.config.settings import Settings
from impl.store.config.settings import StoreSettings
from impl.store.config.sources import show
from tests.impl import DATA

FILE = DATA / "defaults.txt"


def text(value: object) -> str:
    """Format a value, with sizes as they are written in the source."""
    for bits in (20, 10):
        if isinstance(value, int) and value >= 1 << bits and value % (1 << bits) == 0:
            return f"{value >> bits} << {bits}"
    return f"{value}"


def defaults_of(module: ModuleType) -> Iterator[str]:
    """Yield a module's numeric constants, and the numeric defaults of its classes."""
    source = inspect.getsource(module)
    for name, value in vars(module).items():
        if value is Settings or value is StoreSettings:
            continue
        if isinstance(value, int | float) and re.search(rf"^{name}\b.* = ", source, re.MULTILINE):
            yield f"{name} = {text(value)}" if abs(value) < 1 << 64 else f"{name} is enormous"
        elif is_dataclass(value) and value.__module__ == module.__name__:
            given = {f.name: f.default for f in fields(value)}
            for at, default in given.items():
                if isinstance(default, int | float | tuple) and default not in (0, ()):
                    yield f"{name}.{at} = {text(default)}"
        elif inspect.isclass(value) and value.__module__ == module.__name__:
            made_by = vars(value).get("__init__", defaults_of)
            for parameter in inspect.signature(made_by).parameters.values():
                if isinstance(parameter.default, int | float) and parameter.default:
                    yield f"{name}({parameter.name}) = {text(parameter.default)}"


def current_defaults() -> str:
    """Return the expected file: the settings first, then module by module."""
    lines = ["[settings]"]
    for f in fields(StoreSettings):
        given = show(f.default) if isinstance(f.default, float) else text(f.default)
        lines.append(f"{f.name} = {'must be given' if f.default is MISSING else given}")
    for module in pkgutil.walk_packages(impl.__path__, "impl."):
        if not (module.name.endswith("__main__") or module.name.startswith("impl.testing")):
            defaults = list(defaults_of(importlib.import_module(module.name)))
            lines += ["", f"[{module.name}]", *defaults] if defaults else []
    return "\n".join(lines) + "\n"


def test_defaults_match_the_recorded_file(pytestconfig: pytest.Config) -> None:
    if pytestconfig.getoption("--rewrite-figures"):
        FILE.write_text(current_defaults(), encoding="utf-8")
    assert current_defaults() == FILE.read_text(encoding="utf-8")
