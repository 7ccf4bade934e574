"""Every definition of every file of ``spec``, with its digest and the definitions that it uses."""

import ast
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from functools import cache, cached_property
from hashlib import sha256

from model_check.raft.digests import digest_of, is_docstring
from model_check.raft.mutants import find
from model_check.raft.proof.symbolic.coverage.sources import (
    File,
    files_of_spec,
    imported_names,
    names_bound_by,
)

OTHER_STATEMENTS = "<module>"
"""The name of the statements of a module that define nothing. They may affect all its names."""


@dataclass
class Definition:
    """What a module does with one of its global names, unless it only imports that name."""

    file: File
    statements: list[ast.stmt]
    names: _Names

    @cached_property
    def uses(self) -> set[str]:
        """The full names that it mentions."""
        return self._mentioned(self.statements) | {f"{self.file.module}.{OTHER_STATEMENTS}"}

    @property
    def decorators(self) -> set[str]:
        """Those of them that only its decorators mention."""
        if not isinstance(function := self.statements[0], ast.FunctionDef):
            return set()
        in_function = self._mentioned([function.args, *function.body])
        return self._mentioned(function.decorator_list) - in_function

    def _mentioned(self, parts: Sequence[ast.AST]) -> set[str]:
        return {*self.names.mentioned(self.file.module, parts)}

    @property
    def digest(self) -> str:
        """A digest of its source, and of what the names in it denote."""
        parts = [digest_of(self.statements), *sorted(self.uses)]
        return sha256(" ".join(parts).encode()).hexdigest()[:12]

    @property
    def has_code(self) -> bool:
        """Whether it is or contains a function. Otherwise it is a constant, a record or a type."""
        nodes = (node for statement in self.statements for node in ast.walk(statement))
        return any(
            isinstance(n, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda) for n in nodes
        )


Definitions = Mapping[str, Definition]
"""By full name, such as ``spec.log.last_index``."""


@cache
def definitions_of_spec(mutant: str | None = None) -> Definitions:
    """Return the definitions of all files, whether or not anything imports them."""
    files = files_of_spec(find(mutant) if mutant else None)
    found: dict[str, tuple[File, list[ast.stmt]]] = {}
    imports: dict[str, str] = {}
    for file in files:
        for statement in file.tree.body:
            for name, origin in _bindings(statement):
                full_name = f"{file.module}.{name}"
                found.setdefault(full_name, (file, []))[1].append(statement)
                if origin:
                    imports[full_name] = origin
    found = {name: one for name, one in found.items() if not all(map(imported_names, one[1]))}
    names = _Names(found.keys(), imports)
    return {name: Definition(*one, names) for name, one in found.items()}


def _bindings(statement: ast.stmt) -> Iterable[tuple[str, str]]:
    """Return the names that a statement binds, each with its origin if it is imported."""
    if is_docstring(statement):
        return []
    names = names_bound_by(statement) or [OTHER_STATEMENTS]
    return zip(names, imported_names(statement) or [""], strict=True)


@dataclass(frozen=True)
class _Names:
    """Finds what a global name denotes, through any number of imports."""

    defined: Set[str]
    imports: Mapping[str, str]

    def origin(self, name: str) -> str:
        seen = {name}
        while name not in self.defined and self.imports.get(name, name) not in seen:
            name = self.imports[name]
            seen.add(name)
        return name

    def mentioned(self, module: str, parts: Sequence[ast.AST]) -> Iterator[str]:
        """Yield the full names of the globals in some code, also of those after ``module.``."""
        for node in (node for part in parts for node in ast.walk(part)):
            match node:
                case ast.Name(id=name) if self._is_bound(f"{module}.{name}"):
                    yield self.origin(f"{module}.{name}")
                case ast.Attribute(ast.Name(id=owner), name) if f"{module}.{owner}" in self.imports:
                    yield self.origin(f"{self.origin(f'{module}.{owner}')}.{name}")

    def _is_bound(self, name: str) -> bool:
        return name in self.defined or name in self.imports


def reached_from(roots: Iterable[str], within: Definitions) -> set[str]:
    """Return the roots and all that they use, as far as these definitions lead."""
    found, pending = set[str](), [*roots]
    while pending:
        name = pending.pop()
        if name in within and name not in found:
            found.add(name)
            pending += within[name].uses
    return found
