"""Import the files of a user's model: one module per file, reloaded with each model.

Python treats a file that is loaded by its path and the same file imported by name as two modules.
``isinstance`` would then compare against a different class of the same name.
"""

import ast
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from importlib.machinery import ModuleSpec, NamespaceLoader, PathFinder, SourceFileLoader
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any, NoReturn

from model_check.cli.loading.import_path import prefer_python
from model_check.cli.loading.model_parameters import parse_value
from model_check.core.errors import LIBRARIES

NAME = "foreign_model"
"""The last component of the module name of a file that is loaded by its path."""
PROJECT_PATHS = tuple(
    f"{Path(__file__).parents[3] / name}{os.sep}" for name in ("model_check", "spec")
)
"""The path prefixes of this project's own files."""
LOADED: dict[str, ModuleType | None] = {}
"""The module of each user file; ``None`` while it is being loaded for the first time."""
MTIMES: dict[str, int] = {}
"""The modification time of each file of the model when it was loaded."""
SETTINGS: dict[str, str] = {}
"""The constants that ``--set`` overrides."""
OVERRIDE = "__override__"
"""The name under which a user's module finds ``_override``."""


def _override(name: str, value: object) -> object:
    """Return the setting for a constant, read as a value of the kind that it replaces."""
    is_constant = not (callable(value) or isinstance(value, ModuleType))
    return parse_value(name, SETTINGS[name], value) if is_constant else value


class _Settings(ast.NodeTransformer):
    """Assigns a setting again after each statement that binds its name, in whatever form.

    It leaves out functions, the members of enums, and the fields of records.
    """

    def __init__(self, *, in_record: bool = False) -> None:
        self._in_record = in_record

    def visit(self, node: ast.AST) -> Any:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.expr():
                return node
            case ast.AnnAssign() if self._in_record or node.value is None:
                return node
            case ast.ClassDef():
                bases = " ".join(map(ast.unparse, node.bases))
                is_record = bool(node.decorator_list) or "NamedTuple" in bases
                inner = _Settings(in_record=is_record)
                return node if "Enum" in bases else inner.generic_visit(node)
            case ast.stmt():
                names = [name for name in _bound_by(node) if name in SETTINGS]
                return [self.generic_visit(node), *(_assignment(name, node) for name in names)]
            case _:
                return self.generic_visit(node)


def _bound_by(node: ast.AST) -> Iterator[str]:
    """Yield the names that a statement binds, without those of the statements inside it."""
    for part in ast.iter_child_nodes(node):
        match part:
            case ast.Name(name, ast.Store()):
                yield name
            case ast.alias(name, other_name):
                yield other_name or name
            case ast.stmt() | ast.comprehension() | ast.Lambda():
                pass
            case _:
                yield from _bound_by(part)


def _assignment(name: str, after: ast.stmt) -> ast.stmt:
    (statement,) = ast.parse(f"{name} = {OVERRIDE}({name!r}, {name})").body
    for node in ast.walk(statement):
        ast.copy_location(node, after)  # for a traceback
    return statement


class _Loader(SourceFileLoader):
    """Executes a file once, without the bytecode cache, which misses edits within one second."""

    def path_stats(self, path: str) -> NoReturn:
        """Raise ``OSError``, which disables the bytecode cache."""
        raise OSError

    def source_to_code(self, data: Any, path: Any, *_: Any, **__: Any) -> CodeType:  # type: ignore[override]
        """Compile with the settings substituted for constants, so that derived values follow."""
        tree = _Settings().visit(ast.parse(data, path))
        return compile(tree, path, "exec", dont_inherit=True)

    def exec_module(self, module: ModuleType) -> None:
        """Execute the file, or alias its name to the module that was already loaded from it."""
        name, file = module.__name__, os.path.realpath(self.path)
        if LOADED.setdefault(file, None) is None:
            MTIMES[file] = os.stat(file).st_mtime_ns
            vars(module)[OVERRIDE] = _override
            super().exec_module(module)
            LOADED[file] = LOADED[file] or module  # a circular import may have loaded it
        sys.modules[name] = LOADED[file] or module


class _Finder:
    """An import finder that loads the user's files with ``_Loader``."""

    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Find a module as Python does, but only among the user's files."""
        spec = PathFinder.find_spec(name, path, target)
        if (
            not spec
            or type(spec.loader) is not SourceFileLoader
            or not _is_user_file(spec.loader.path)
        ):
            return None
        spec.loader = _Loader(name, spec.loader.path)
        return spec


def _is_user_file(file: str) -> bool:
    return not file.startswith((*PROJECT_PATHS, *LIBRARIES))


def _unload() -> None:
    """Unload the modules that earlier models imported; keep the program's other modules."""
    for name, module in sorted(sys.modules.items(), reverse=True):  # packages come last
        loader = getattr(module, "__loader__", None)
        is_folder = isinstance(loader, NamespaceLoader)
        is_unused = is_folder and not any(other.startswith(f"{name}.") for other in sys.modules)
        if isinstance(loader, _Loader) or is_unused:
            package, _, last = name.rpartition(".")
            if package in sys.modules:
                vars(sys.modules[package]).pop(last, None)
            del sys.modules[name]
    MTIMES.clear()
    LOADED.clear()
    for module in [*sys.modules.values()]:
        if (file := getattr(module, "__file__", None)) and _is_user_file(file):
            LOADED[os.path.realpath(file)] = module


def read(model: str, settings: Mapping[str, str]) -> ModuleType | None:
    """Load a module by its path or its import name; return ``None`` if there is none."""
    _unload()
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
        _prepend_to_path([os.getcwd()])
        found = find_spec(model)
        file, package = (found.origin, found.parent or "") if found else (None, "")
    spec = spec_from_file_location(f"{package}.{NAME}".lstrip("."), file) if file else None
    if spec is None or spec.loader is None:
        return None
    if isinstance(spec.loader, SourceFileLoader):
        spec.loader = _Loader(spec.name, spec.loader.path)
        if settings:  # the program may have imported it without them
            LOADED.pop(os.path.realpath(spec.loader.path), None)
    module = sys.modules[spec.name] = module_from_spec(spec)
    spec.loader.exec_module(module)
    return sys.modules[spec.name]


def _package_of(file: Path) -> str:
    """Return the package of a file, and make that package and the file's siblings importable."""
    root = file.parent
    while (root / "__init__.py").is_file():
        root = root.parent
    _prepend_to_path([str(file.parent), str(root)])
    if root == file.parent:  # a namespace package has no ``__init__.py``
        root = Path.cwd() if Path.cwd() in root.parents else root.parent
        sys.path.append(str(root))
    return ".".join(file.parent.relative_to(root).parts)


def _prepend_to_path(folders: Sequence[str]) -> None:
    """Put these folders first on the import path, after the standard library."""
    sys.path[:] = dict.fromkeys([*folders, *sys.path])
    prefer_python()


def is_edited() -> bool:
    """Return whether a file of the last loaded model has been edited since."""
    return any(not os.path.exists(f) or os.stat(f).st_mtime_ns != t for f, t in MTIMES.items())
