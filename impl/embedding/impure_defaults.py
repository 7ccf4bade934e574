"""Find a default that is computed when its class is defined, and so differs between processes."""

from __future__ import annotations

import ast
import inspect
import textwrap
from dataclasses import fields, is_dataclass
from functools import lru_cache

from impl.embedding.commands import MARK

IMPURE = frozenset(
    {
        *(f"time.{name}{unit}" for name in ("time", "monotonic") for unit in ("", "_ns")),
        *("time.perf_counter", "time.localtime", "posix.urandom", "posix.getpid", "posix.stat"),
        *("io.open", "_io.open", "_socket.gethostname"),
        *("datetime.now", "datetime.utcnow", "datetime.today", "date.today"),
    }
)
"""Built-in functions whose results depend on the process."""
IMPURE_DEFAULTS = frozenset({"now", "utcnow", "today", "uuid1", "uuid4", "getpid", "gethostname"})
"""Functions that give each process another default when a class is defined."""


@lru_cache(64)
def impure_default(kind: type) -> str:
    """Return a message about a default such as ``datetime.now()``; nothing if none is found."""
    for base in kind.__mro__[:-1]:
        for default in _defaults_in(base):
            if any(map(_is_impure, ast.walk(default))):
                return (
                    f"the default {ast.unparse(default)} in {base.__name__} differs between "
                    "processes: use a constant, or None"
                )
    return ""


def _defaults_in(kind: type) -> list[ast.expr]:
    """Return the defaults of a class's own fields and commands, if its source is available."""
    try:
        tree = ast.parse(textwrap.dedent(inspect.getsource(kind)))
    except (OSError, TypeError, SyntaxError):
        return []
    names = [field.name for field in fields(kind)] if is_dataclass(kind) else []
    defaults: list[ast.expr | None] = []
    for node in ast.iter_child_nodes(tree.body[0]):
        if isinstance(node, ast.AnnAssign) and ast.unparse(node.target) in names:
            defaults.append(node.value)
        elif isinstance(node, ast.FunctionDef) and hasattr(vars(kind).get(node.name), MARK):
            defaults += [*node.args.defaults, *node.args.kw_defaults]
    return [default for default in defaults if default is not None]


def _is_impure(node: ast.AST) -> bool:
    name = ast.unparse(node.func) if isinstance(node, ast.Call) else ""
    return name in IMPURE or name.rpartition(".")[2] in IMPURE_DEFAULTS
