"""Find in the source of ``spec`` the code of a property, and the definitions that it refers to."""

import ast
import inspect
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from itertools import pairwise


@dataclass(frozen=True)
class Definition:
    """A function, a class, a field or an assignment."""

    module: str
    name: str
    node: ast.stmt
    docstring: str

    @property
    def source(self):
        """Its lines, without decorators, and the docstring that follows an assignment."""
        lines = lines_of(self.module)[self.node.lineno - 1 : self.node.end_lineno]
        if isinstance(self.node, ast.Assign) and self.docstring:
            lines.append(f'"""{self.docstring}"""')
        return "\n".join(lines)

    @property
    def members(self):
        """The fields and methods of a class."""
        body = self.node.body if isinstance(self.node, ast.ClassDef) else []
        return definitions_in(self.module, body)

    def nodes(self, kind):
        """Return the syntax nodes of this kind in it, apart from its decorators."""
        decorators = getattr(self.node, "decorator_list", [])
        parts = [part for part in ast.iter_child_nodes(self.node) if part not in decorators]
        return [node for part in parts for node in ast.walk(part) if isinstance(node, kind)]

    def uses(self):
        """Return the definitions of ``spec`` that it names."""
        known = names_in(self.module)
        return [known[name.id] for name in self.nodes(ast.Name) if name.id in known]


@cache
def lines_of(module):
    return inspect.getsource(import_module(module)).splitlines()


@cache
def names_in(module):
    """Return what a module defines, and what it imports from ``spec``, by name."""
    body = ast.parse("\n".join(lines_of(module))).body
    found = {one.name: one for one in definitions_in(module, body)}
    for node in body:
        if isinstance(node, ast.ImportFrom) and node.module.startswith("spec."):
            theirs = names_in(node.module)
            found |= {a.asname or a.name: theirs[a.name] for a in node.names if a.name in theirs}
    return found


def definitions_in(module, body):
    found = []
    for node, following in pairwise([*body, None]):
        match node:
            case ast.FunctionDef(name=name) | ast.ClassDef(name=name):
                found.append(Definition(module, name, node, ast.get_docstring(node) or ""))
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                docstring = following.value.value if isinstance(following, ast.Expr) else ""
                found.append(Definition(module, name, node, docstring))
    return found


def definition_of(function):
    return names_in(function.__module__)[function.__name__]


def reachable(roots, follows):
    """Return these definitions, and those that they lead to through the ones that it follows."""
    found = list(roots)
    for one in found:
        found += dict.fromkeys(used for used in one.uses() if follows(used) and used not in found)
    return found


def code_of(*functions):
    """Return functions of one module, with the helpers and constants that they have there."""
    module = functions[0].__module__
    return reachable(
        map(definition_of, functions),
        lambda one: one.module == module and not isinstance(one.node, ast.ClassDef),
    )


def attributes_in(code):
    """Return the names of the fields and methods that some code reads, calls or matches."""
    names = {node.attr for one in code for node in one.nodes(ast.Attribute)}
    return names | {
        name for one in code for node in one.nodes(ast.MatchClass) for name in node.kwd_attrs
    }


def needed_by(code):
    """Return what some code names but does not define, and the classes of the fields it reads."""
    needed = [*dict.fromkeys(used for one in code for used in one.uses() if used not in code)]
    missing = attributes_in(code) - {member.name for one in needed for member in one.members}
    for one in reachable(needed, lambda one: not isinstance(one.node, ast.FunctionDef)):
        if provided := missing & {member.name for member in one.members}:
            needed.append(one)
            missing -= provided
    return needed
