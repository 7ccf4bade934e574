"""Decide from its source whether a property may read some fields of a server, its role or disk.

A *holder* is a role, a server, a server with its disk, or a step. A property cannot read the fields
if it does only this with each holder:

* It reads another field, by name or in a class pattern, or asks for the class.
* It gives the value a name, alone or as one of a tuple that is written out.
* It passes the value to a function that keeps to these rules.

All else may read them: ``==``, a hash, ``replace``, a list of servers, or code without source.
"""

import ast
import linecache
from collections.abc import Callable, Collection, Iterator
from dataclasses import fields
from functools import cache
from types import FunctionType
from typing import Any

from model_check.core.properties import parameter_names
from model_check.core.values import resolved
from model_check.raft.digests import digest_of
from spec.driver.disk import ServerOnDisk
from spec.properties.base import Step
from spec.state import Candidate, Follower, Leader, Server

HOLDERS = Step, ServerOnDisk, Server, Follower, Candidate, Leader
HOLDING_FIELDS = "before", "after", "server", "role"
FIELDS = {field.name for kind in HOLDERS for field in fields(kind)}


class Readers:
    """The search for a read of some fields, through all functions that get a holder."""

    def __init__(self, hidden: Collection[str]) -> None:
        self.visible = FIELDS - {*hidden}
        self.may_read = False
        self.functions: dict[tuple[Any, frozenset[str]], None] = {}
        """The functions that get a holder, each with the parameters that do."""

    def follow(self, function: Any, parameters: Collection[str]) -> None:
        """Examine a function whose parameters of these names are holders."""
        if parameters and (function, frozenset(parameters)) not in self.functions:
            self.functions[function, frozenset(parameters)] = None
            if definition := definition_of(function):
                _Body(self, function, definition, {*parameters}).examine()
            else:
                self.may_read = True


class _Body:
    """The uses of holders in one function. A name that is a holder anywhere is one everywhere."""

    def __init__(
        self, readers: Readers, function: FunctionType, tree: ast.FunctionDef, names: set[str]
    ) -> None:
        self.readers, self.function, self.names = readers, function, names
        self.nodes = [node for statement in tree.body for node in ast.walk(statement)]
        self.locals = {*function.__code__.co_varnames, *function.__code__.co_cellvars}

    def examine(self) -> None:
        known = set[str]()
        while known != self.names:
            known = {*self.names}
            understood = {part for node in self.nodes for part in self._understood_in(node)}
        if any(self._holds(node) and node not in understood for node in self.nodes):
            self.readers.may_read = True

    def _holds(self, node: ast.AST) -> bool:
        match node:
            case ast.Name(id=name, ctx=ast.Load()):
                return name in self.names
            case ast.Attribute(value=owner, attr=name):
                return name in HOLDING_FIELDS and self._holds(owner)
            case _:
                return False

    def _understood_in(self, node: ast.AST) -> Iterator[ast.expr]:
        """Yield the operands of a node that it uses in one of the harmless ways."""
        match node:
            case ast.Attribute(value=owner, attr=name) if self._holds(owner):
                if name in self.readers.visible or self._follow_method(name):
                    yield owner
            case ast.Call(ast.Name("isinstance"), [value, _]):
                yield value
            case ast.Call(ast.Name(name)) if name not in self.locals:
                yield from self._passed(resolved(self.function.__globals__.get(name)), node)
            case ast.Assign([target], value) | ast.NamedExpr(target, value):
                yield from self._named(target, value)
            case ast.For(target, ast.Tuple(items)) | ast.comprehension(target, ast.Tuple(items)):
                for item in items:
                    yield from self._named(target, item)
            case ast.Match(subject, cases):
                yield from self._matched(subject, [case.pattern for case in cases])

    def _follow_method(self, name: str) -> bool:
        """Examine a method or a property of a step; return whether there is one."""
        member = vars(Step).get(name)
        function = member.fget if isinstance(member, property) else member
        if name.startswith("_") or type(function) is not FunctionType:
            return False
        self.readers.follow(function, ["self"])
        return True

    def _passed(self, function: Any, call: ast.Call) -> Iterator[ast.expr]:
        given = [*call.args, *(each.value for each in call.keywords)]
        if type(function) is not FunctionType or not any(map(self._holds, given)):
            return
        if any(isinstance(each, ast.Starred) for each in given):
            return
        parameters = parameter_names(function)
        names = [*parameters[: len(call.args)], *(each.arg for each in call.keywords)]
        held = {
            n: value for n, value in zip(names, given, strict=False) if n and self._holds(value)
        }
        if len(names) == len(given) and held.keys() <= {*parameters}:
            self.readers.follow(function, held)
            yield from held.values()

    def _named(self, target: ast.expr, value: ast.expr) -> Iterator[ast.expr]:
        match target, value:
            case ast.Name(id=name), _ if self._holds(value):
                self.names.add(name)
                yield value
            case ast.Tuple(targets), ast.Tuple(values) if len(targets) == len(values):
                if not any(isinstance(each, ast.Starred) for each in (*targets, *values)):
                    for one, its_value in zip(targets, values, strict=True):
                        yield from self._named(one, its_value)

    def _matched(self, subject: ast.expr, patterns: list[ast.pattern]) -> Iterator[ast.expr]:
        if isinstance(subject, ast.Tuple):
            for place, part in enumerate(subject.elts):
                parts = [_at(place, len(subject.elts), pattern) for pattern in patterns]
                yield from self._matched(part, parts)
        elif self._holds(subject) and all([*map(self._is_harmless, patterns)]):
            yield subject

    def _is_harmless(self, pattern: ast.pattern) -> bool:
        """Return whether a pattern for a holder reads only visible fields. Note what it names."""
        match pattern:
            case ast.MatchAs(pattern=inner, name=name):
                self.names.update(filter(None, [name]))
                return inner is None or self._is_harmless(inner)
            case ast.MatchOr(patterns=choices):
                return all(map(self._is_harmless, choices))
            case ast.MatchClass(patterns=[], kwd_attrs=names, kwd_patterns=parts):
                held = [p for n, p in zip(names, parts, strict=True) if n in HOLDING_FIELDS]
                return self.readers.visible >= {*names} and all(map(self._is_harmless, held))
            case _:
                return False


def _at(place: int, length: int, pattern: ast.pattern) -> ast.pattern:
    """Return the pattern for one item of a tuple; if that is unclear, one that is not harmless."""
    match pattern:
        case ast.MatchSequence(parts) if len(parts) == length:
            return parts[place]
        case ast.MatchAs(pattern=None, name=None):
            return pattern
        case _:
            return ast.MatchStar()


def definition_of(function: Callable[..., Any]) -> ast.FunctionDef | None:
    """Return the source of a plain function, if there is one. A closure has none."""
    if type(function) is not FunctionType or function.__closure__:
        return None
    code = function.__code__
    return _functions_in(_source_of(function)).get((code.co_name, code.co_firstlineno))


def digest_of_function(function: Callable[..., Any]) -> str:
    definition = definition_of(function)
    return digest_of([definition]) if definition else "no source"


def _source_of(function: Callable[..., Any]) -> str:
    return "".join(linecache.getlines(function.__code__.co_filename))


@cache
def _functions_in(source: str) -> dict[tuple[str, int], ast.FunctionDef]:
    """Return the functions and methods of a module, by name and first line."""
    statements = ast.parse(source).body
    classes = (each for each in statements if isinstance(each, ast.ClassDef))
    return {
        (node.name, (node.decorator_list[0] if node.decorator_list else node).lineno): node
        for node in (*statements, *(member for each in classes for member in each.body))
        if isinstance(node, ast.FunctionDef)
    }
