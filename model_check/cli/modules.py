"""The files of a user's model: each is one module, whatever it is called, and is read anew.

Python takes a file that is named by its path for another module than the same file imported by a
second one. ``isinstance`` would then compare with another class of the same name.
"""

from __future__ import annotations

import ast
import os
import sys
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec, NamespaceLoader, PathFinder, SourceFileLoader
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any, NoReturn

from model_check.cli.imports import prefer_python
from model_check.cli.settings import default_in, parse_value
from model_check.core.errors import LIBRARIES

NAME = "foreign_model"
"""The last part of what a file that is named by its path is called."""
OURS = tuple(f"{Path(__file__).parents[2] / name}{os.sep}" for name in ("model_check", "spec"))
"""How the names of files begin that are no user's."""
READ: dict[str, ModuleType | None] = {}
"""The module of each file of the user's; ``None`` while it is read for the first time."""
EDITED: dict[str, int] = {}
"""When each file that came with a model had been edited last, as it was read."""
SETTINGS: dict[str, str] = {}
"""Constants that have other values than the files give them."""


class _Loader(SourceFileLoader):
    """Runs a file once. It keeps no bytecode, which is taken for right for a second."""

    def path_stats(self, path: str) -> NoReturn:
        """Without these, nothing is kept."""
        raise OSError

    def source_to_code(self, data: Any, path: Any, **_: Any) -> CodeType:  # type: ignore[override]
        """With the settings in the place of constants, so that all follows that is made of them."""
        tree = ast.parse(data, path)
        classes = [node for node in tree.body if isinstance(node, ast.ClassDef)]
        inner = [node for kind in classes for node in kind.body if isinstance(node, ast.Assign)]
        for node in (*tree.body, *inner):
            match node:
                case (
                    ast.Assign(targets=[ast.Name(id=name)], value=value)
                    | ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value)
                ) if name in SETTINGS:
                    parsed = parse_value(name, SETTINGS[name], default_in(value))
                    given = ast.parse(repr(parsed), mode="eval").body
                    node.value = ast.copy_location(given, value)
        return compile(tree, path, "exec", dont_inherit=True)

    def exec_module(self, module: ModuleType) -> None:
        """Run the file, or let its name stand for the module that it is already."""
        name, file = module.__name__, os.path.realpath(self.path)
        if READ.setdefault(file, None) is None:
            EDITED[file] = os.stat(file).st_mtime_ns
            super().exec_module(module)
            READ[file] = READ[file] or module  # a file that it imports may have imported it
        sys.modules[name] = READ[file] or module


class _Finder:
    """Finds what a model imports."""

    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """As Python does, but only files of the user's."""
        spec = PathFinder.find_spec(name, path, target)
        if not spec or type(spec.loader) is not SourceFileLoader or not _is_own(spec.loader.path):
            return None
        spec.loader = _Loader(name, spec.loader.path)
        return spec


def _is_own(file: str) -> bool:
    return not file.startswith((*OURS, *LIBRARIES))


def _forget() -> None:
    """Let all that came with models be read anew; what else the program has imported stays."""
    for name, module in sorted(sys.modules.items(), reverse=True):  # packages come last
        loader = getattr(module, "__loader__", None)
        is_folder = isinstance(loader, NamespaceLoader)
        is_unused = is_folder and not any(other.startswith(f"{name}.") for other in sys.modules)
        if isinstance(loader, _Loader) or is_unused:
            package, _, last = name.rpartition(".")
            if package in sys.modules:
                vars(sys.modules[package]).pop(last, None)
            del sys.modules[name]
    EDITED.clear()
    READ.clear()
    for module in [*sys.modules.values()]:
        if (file := getattr(module, "__file__", None)) and _is_own(file):
            READ[os.path.realpath(file)] = module


def read(model: str, settings: Mapping[str, str]) -> ModuleType | None:
    """The module of a file, or one that is named as in an import; ``None`` if there is none."""
    _forget()
    SETTINGS.clear()
    SETTINGS.update(settings)
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _Finder)
    file: str | None = model
    if Path(model).is_file():
        package = _package_of(Path(model).resolve())
    elif model.endswith(".py"):
        return None
    else:
        _look_in([os.getcwd()])
        found = find_spec(model)
        file, package = (found.origin, found.parent or "") if found else (None, "")
    spec = spec_from_file_location(f"{package}.{NAME}".lstrip("."), file) if file else None
    if spec is None or spec.loader is None:
        return None
    if isinstance(spec.loader, SourceFileLoader):
        spec.loader = _Loader(spec.name, spec.loader.path)
        if settings:  # the program may have imported it as it is
            READ.pop(os.path.realpath(spec.loader.path), None)
    module = sys.modules[spec.name] = module_from_spec(spec)
    spec.loader.exec_module(module)
    return sys.modules[spec.name]


def _package_of(file: Path) -> str:
    """The package that a file is in; Python finds it from now on, and what is beside the file."""
    root = file.parent
    while (root / "__init__.py").is_file():
        root = root.parent
    _look_in([str(file.parent), str(root)])
    if root == file.parent:  # a package needs no such file
        root = Path.cwd() if Path.cwd() in root.parents else root.parent
        sys.path.append(str(root))
    return ".".join(file.parent.relative_to(root).parts)


def _look_in(folders: Sequence[str]) -> None:
    """Have modules found in these folders before all others, but for Python's own."""
    sys.path[:] = dict.fromkeys([*folders, *sys.path])
    prefer_python()


def is_edited() -> bool:
    """Has anybody edited the model that was read last, or a file that it imports?"""
    return any(not os.path.exists(f) or os.stat(f).st_mtime_ns != t for f, t in EDITED.items())
