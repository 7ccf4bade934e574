"""Extend the subset of Python by what the methods of the session table need, and nothing else.

These are assignments to attributes and items, the operations of ``table``, and loops of unknown
length. A loop is proved by induction: one arbitrary iteration must keep ``table.only_forgets``.
"""

import ast
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, fields, is_dataclass, replace
from functools import partial
from types import FunctionType, ModuleType
from typing import Any, NoReturn

import z3
from z3 import And

from model_check.raft.proof.logic import Formula
from model_check.raft.proof.sessions.table import (
    RESULT,
    EmptyDict,
    Heap,
    Mutable,
    NewSession,
    Result,
    Results,
    Table,
    Values,
    any_number,
    heap,
    only_forgets,
)
from model_check.raft.proof.symbolic.execution.executor import path
from model_check.raft.proof.symbolic.execution.values import TRUTH, Num
from model_check.raft.proof.symbolic.subset import syntax
from model_check.raft.proof.symbolic.subset.names import OPERATIONS, Rules
from model_check.raft.proof.symbolic.subset.operands import refuse
from model_check.raft.proof.symbolic.subset.syntax import Translator, assign, call, load, store

# --- Syntax -------------------------------------------------------------------------------------


class MethodTranslator(Translator):
    """The translation of a function that may change the table."""

    def statement(self, node: ast.stmt) -> list[ast.stmt]:
        match node:
            case ast.Assign(targets=targets, value=value):
                return self.assignment(targets, value)
            case ast.AnnAssign(target=target, value=ast.expr() as value):
                return self.assignment([target], value)
            case ast.AugAssign(target=ast.Attribute(value=ast.Name()) as target, op=op):
                value = ast.copy_location(ast.BinOp(target, op, node.value), node)
                return self.assignment([target], value)
            case ast.While(orelse=[]):
                before, body = self.iteration(node)
                return [*before, ast.While(self.test(node.test), body, [])]
            case ast.For(target=ast.Name(), orelse=[]):
                items = self.temporary()
                before, body = self.iteration(node)
                loop = ast.For(node.target, call("last_item", load(items)), body, [])
                return [assign(store(items), self.expression(node.iter)), *before, loop]
            case ast.For() | ast.Continue():
                syntax.refuse(node)
            case ast.Match():
                return self.match(ast.Match(inspected_at(node.subject), node.cases))
            case _:
                return super().statement(node)

    def assignment(self, targets: list[ast.expr], value: ast.expr) -> list[ast.stmt]:
        """Translate an assignment, which evaluates its value first and then each target."""
        name = self.temporary()
        statements: list[ast.stmt] = [assign(store(name), self.expression(value))]
        for target in targets:
            match target:
                case ast.Attribute(value=owner, attr=field):
                    operands = self.expression(owner), ast.Constant(field), load(name)
                    statements.append(ast.Expr(call("set_attribute", *operands)))
                case ast.Subscript(value=owner, slice=key):
                    place = self.expression(owner), self.expression(key)
                    statements.append(ast.Expr(call("set_item", *place, load(name))))
                case _:
                    statements.append(assign(target, syntax.unpacked(load(name), target)))
        return statements

    def iteration(self, loop: ast.While | ast.For) -> tuple[list[ast.stmt], list[ast.stmt]]:
        """Return the statements that skip any number of iterations, and the body of one more."""
        entry = self.temporary()
        before: list[ast.stmt] = [assign(store(entry), call("skip_iterations"))]
        for node in ast.walk(loop):
            match node:
                case ast.Name(id=name, ctx=ast.Store()) | ast.MatchAs(name=str() as name):
                    before.append(assign(store(name), load("$UNKNOWN")))
        return before, [*self.block(loop.body), ast.Expr(call("end_iteration", load(entry)))]

    def comparison(self, node: ast.Compare) -> ast.expr:
        left, *others = map(inspected_at, (node.left, *node.comparators))
        return super().comparison(ast.copy_location(ast.Compare(left, node.ops, others), node))


def inspected_at(node: ast.expr) -> ast.expr:
    """Pass an operand through ``inspected``, since Python itself compares it with ``None``."""
    if isinstance(node, ast.Constant):
        return node
    return ast.fix_missing_locations(ast.copy_location(call("inspected", node), node))


# --- Operations ---------------------------------------------------------------------------------


def inspected(value: Any) -> Any:
    """Return an operand of a comparison or a ``match``, unless it may stand for anything."""
    if type(value) is Result or value is OPERATIONS["$UNKNOWN"]:
        refuse("a comparison of a result, or of a variable of an earlier iteration")
    if type(value) in (tuple, list):
        for item in value:
            inspected(item)
    elif is_dataclass(type(value)) and not isinstance(value, Mutable):
        inspected([getattr(value, field.name) for field in fields(value)])
    return value


class IterationEnds(Exception):
    """Ends the path of an arbitrary iteration, with the formula that it has kept the invariant."""

    def __init__(self, keeps_invariant: Formula) -> None:
        self.keeps_invariant = keeps_invariant


def skip_iterations() -> Heap:
    """Change the table as any number of iterations may, and return the heap before them."""
    now, entry = path(), replace(heap())
    now.names["loops"] += 1
    heap().change(
        is_open=now.fresh("stays open", TRUTH), is_stored=now.fresh("stays stored", TRUTH)
    )
    now.assume(only_forgets(entry.state, heap().state))
    return entry


def end_iteration(entry: Heap) -> NoReturn:
    is_same_session = heap().session is entry.session
    raise IterationEnds(And(is_same_session, only_forgets(entry.state, heap().state)))


@dataclass(eq=False)
class Comprehension(Mutable):
    """A comprehension over serial numbers, whose body returns a list of at most one item."""

    source: Any
    body: Callable[[Any], list[Any]]
    filters: bool
    is_nested: bool


@dataclass(eq=False)
class ListOfNumbers(Mutable):
    """A list of unknown length, of which at most one arbitrary item is seen."""

    seen: list[Any]
    is_used: bool = False


def as_list(comprehension: Comprehension) -> ListOfNumbers:
    """Implement a list comprehension over the serial numbers of a session."""
    if type(comprehension.source) is not Results or heap().is_read_only:
        refuse("a comprehension over {}", comprehension.source)
    path().names["loops"] += 1
    heap().is_read_only = True
    seen = comprehension.body(any_number())
    heap().is_read_only = False
    if any(type(item) is not Num for item in seen):
        refuse("a list of {}", seen[0])
    return ListOfNumbers(seen)


def last_item(items: Any) -> list[Any]:
    """Return the item for one more iteration of a ``for`` statement, or none if it ends."""
    if type(items) not in (ListOfNumbers, Values):
        refuse("a loop over {}", items)
    if type(items) is ListOfNumbers:
        if items.is_used:
            refuse("a second loop over one list")
        items.is_used = True
    if path().either("the loop ends"):
        return []
    return items.seen if type(items) is ListOfNumbers else [items.any_item()]


def values_in(value: Any, /) -> Values:
    """Implement ``iter``, for the values of a dict."""
    if type(value) is not Values:
        refuse("an iterator over {}", value)
    return value


def any_size(result: Any, /) -> Num:
    """Implement ``_size``, of which only the type matters."""
    return any_number()


def sizes(function: Any, values: Any, /) -> Values:
    """Implement ``map``, with ``_size``."""
    if function is not any_size:
        refuse("map() with another function than _size")
    values_in(values)
    return Values(any_number)


def any_sum(numbers: Any, /) -> Num:
    """Implement ``sum``, of sizes."""
    if values_in(numbers).any_item is not any_number:
        refuse("sum() of anything but sizes")
    return any_number()


def extended(name: str, operation: Callable[..., Any], operand: int = 0) -> Callable[..., Any]:
    """Return an operation of the subset that also accepts an object of the table as an operand."""

    def either(*operands: Any) -> Any:
        if isinstance(operands[operand], Mutable):
            return operation(*operands)
        if name not in OPERATIONS:
            refuse("{} is changed in place", operands[operand])
        return OPERATIONS[name](*operands)

    return either


TABLE_OPERATIONS: dict[str, Any] = {
    "$attribute": extended("$attribute", lambda owner, name: owner.attribute(name)),
    "$item_at": extended("$item_at", lambda owner, key: owner.item_at(key)),
    "$is_true": extended("$is_true", lambda owner: bool(owner.length())),
    "$is_in": extended("$is_in", lambda key, owner: owner.contains(key), 1),
    "$is_not_in": extended("$is_not_in", lambda key, owner: not owner.contains(key), 1),
    "$set_attribute": extended("$set_attribute", lambda owner, *rest: owner.set_attribute(*rest)),
    "$set_item": extended("$set_item", lambda owner, *rest: owner.set_item(*rest)),
    "$generator": Comprehension,
    "$as_list": as_list,
    "$inspected": inspected,
    "$skip_iterations": skip_iterations,
    "$end_iteration": end_iteration,
    "$last_item": last_item,
}
TABLE_BUILTINS: dict[str, Any] = {
    "iter": values_in,
    "len": extended("$length", lambda owner: owner.length()),
    "map": sizes,
    "next": lambda values, /: values_in(values).any_item(),
    "sum": any_sum,
}

# --- Names --------------------------------------------------------------------------------------


class Methods(Rules):
    """The symbolic versions of the methods of ``Sessions`` in a module."""

    translator = MethodTranslator
    operations = OPERATIONS | TABLE_OPERATIONS

    def __init__(self, module: ModuleType) -> None:
        super().__init__()
        self.module = module

    def bound(self, table: Table, name: str) -> Any:
        """Return a method of the table, or ``None`` if the class has no member of this name."""
        if not hasattr(self.module.Sessions, name):
            return None
        member = vars(self.module.Sessions).get(name)
        if type(member) is not FunctionType:
            refuse(f"Sessions.{name}, which is not a plain method")
        return partial(self.symbolic(member), table)

    def definitions_in(self, module: ast.Module) -> list[ast.stmt]:
        classes = (node for node in module.body if isinstance(node, ast.ClassDef))
        return [*module.body, *(member for each in classes for member in each.body)]

    def look_up(self, namespace: dict[str, Any], name: str) -> Any:
        if name in TABLE_BUILTINS and name not in namespace:
            return TABLE_BUILTINS[name]
        return super().look_up(namespace, name)

    def meaning(self, name: str, value: Any) -> Any:
        if value is self.module._Session:
            return NewSession
        if value is self.module._size:
            return any_size
        if value is OrderedDict:
            return EmptyDict
        if type(value) is self.module.Failure:
            return Result(z3.Const(name, RESULT), is_error=True)
        return super().meaning(name, value)
