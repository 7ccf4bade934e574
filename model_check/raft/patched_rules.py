"""Execute edited copies of the modules of ``spec``, beside the originals.

The copies import each other, and share their classes with ``spec``. An edit that the copies would
not run is refused, since a check of the original rules would then pass for a check of the edit.
"""

import ast
import builtins
import inspect
import linecache
from collections.abc import Mapping
from functools import lru_cache
from importlib import import_module
from types import CodeType, FunctionType, ModuleType
from typing import Any

from spec import events, messages, state


@lru_cache(128)
def _compiled(source: str, file: str) -> CodeType:
    """Compile a module without lazy imports, which would find the originals in place of copies."""
    tree = ast.parse(source, file)
    for statement in ast.walk(tree):
        if isinstance(statement, ast.Import | ast.ImportFrom):
            vars(statement)["is_lazy"] = 0
    return compile(tree, file, "exec", dont_inherit=True)


class IneffectivePatch(Exception):
    """The edited code would not run."""


def without_package(module: str) -> str:
    return module.rpartition(".")[2]


def execute_copies(sources: Mapping[str, str], label: str) -> dict[str, ModuleType]:
    """Execute the sources of these modules, in import order. ``label`` appears in tracebacks.

    A source may use any name of the modules before it, even one that it does not import.
    """
    originals = {name: inspect.getsource(import_module(name)) for name in sources}
    edited = [name for name in sources if sources[name] != originals[name]]
    changes = [_changes_code(originals[name], sources[name]) for name in edited]
    if not any(changes):
        raise IneffectivePatch("its patches change no code")
    copies: dict[str, ModuleType] = {}
    for name, source in sources.items():
        file = f"<{name} of {label if name in edited else 'all'}>"
        copies[name] = _execute(name, source, file, copies)
        _reject_originals(copies[name], sources)
    return copies


def _execute(name: str, source: str, file: str, copies: Mapping[str, ModuleType]) -> ModuleType:
    def import_copy(*arguments: Any) -> ModuleType:
        return _with_copies(builtins.__import__(*arguments), copies)

    copy = ModuleType(name)
    names = vars(copy)
    for earlier in (state, messages, events, *copies.values()):
        names.update((key, value) for key, value in vars(earlier).items() if key[0] != "_")
    names["__builtins__"] = {**vars(builtins), "__import__": import_copy}
    exec(_compiled(source, file), names)
    linecache.cache[file] = len(source), None, source.splitlines(keepends=True), file
    names.update(inspect.getmembers(import_module(name), inspect.isclass))
    return copy


def _with_copies(module: ModuleType, copies: Mapping[str, ModuleType]) -> ModuleType:
    """Return the copy of a module, or a view of a package that has the copies at any depth."""
    prefix = f"{module.__name__}."
    if not any(name.startswith(prefix) for name in copies):
        return copies.get(module.__name__, module)
    view = ModuleType(module.__name__)
    for name, value in vars(module).items():
        is_child = isinstance(value, ModuleType) and value.__name__ == prefix + name
        setattr(view, name, _with_copies(value, copies) if is_child else value)
    return view


def _reject_originals(copy: ModuleType, sources: Mapping[str, str]) -> None:
    """Refuse a copy that calls the original of a copied module, as after a wrong import order."""
    for value in vars(copy).values():
        if isinstance(value, FunctionType | ModuleType):
            names = value.__globals__ if isinstance(value, FunctionType) else vars(value)
            home = names["__name__"]
            if home in sources and names is vars(import_module(home)):
                raise IneffectivePatch(f"{copy.__name__} would call the unpatched {home}")


def _changes_code(original: str, edited: str) -> bool:
    """Return whether more than comments and docstrings differ. Refuse an edit of a class."""
    before, after = _statements(original), _statements(edited)
    for text, statement in before.items():
        if isinstance(statement, ast.ClassDef) and text not in after:
            raise IneffectivePatch(f"the class {statement.name} cannot be patched; edit spec/")
    return list(before) != list(after)


@lru_cache(64)
def _statements(source: str) -> dict[str, ast.stmt]:
    module = _WithoutDocstrings().visit(ast.parse(source))
    return {ast.dump(statement): statement for statement in module.body}


class _WithoutDocstrings(ast.NodeTransformer):
    def visit_Expr(self, node: ast.Expr) -> ast.Expr | None:
        return None if isinstance(node.value, ast.Constant) else node
