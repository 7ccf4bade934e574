"""The built-in functions for the code that checks a step: properties, and the refinement mapping.

That code is part of what is proved, not the subject of the proof. It runs unchanged, and is written
for representatives: a loop over servers states something of one arbitrary server.
"""

import builtins
from collections.abc import Callable
from functools import partial
from types import CellType, FunctionType, GeneratorType
from typing import Any

import z3

from model_check.raft.proof.symbolic.execution.executor import path
from model_check.raft.proof.symbolic.execution.merging import extreme_of_two, truth
from model_check.raft.proof.symbolic.execution.sequences import Items, Seq
from model_check.raft.proof.symbolic.execution.values import FOR_ALL, INT, SERVER, Id, Num, Set


def symbolic_len(items: Any) -> Any:
    return Num(items.count) if type(items) is Seq else builtins.len(items)


def symbolic_enumerate(items: Any, start: Any = 0) -> Any:
    if type(items) is Seq and not items.is_counted:
        return Items(items, start)
    return ((start + offset, item) for offset, item in builtins.enumerate(items))


def symbolic_all(items: Any) -> bool:
    """Implement ``all``; of a symbolic sequence, it tests one arbitrary item."""
    frame: Any = items.gi_frame if type(items) is GeneratorType else None
    source = frame.f_locals.get(".0") if frame else None
    if type(source) is not Items:
        return builtins.all(items)
    cells = tuple(CellType(frame.f_locals[name]) for name in items.gi_code.co_freevars)
    generator = FunctionType(items.gi_code, frame.f_globals, None, None, cells)
    at = path().fresh("place", INT)
    return not path().decide(source.has(at)) or all(generator(iter((source.at(at),))))


def as_server_set(choose: Callable[..., Any]) -> Callable[..., Set]:
    """Wrap a function that filters servers one by one, so that it returns a symbolic set."""

    def chosen(*arguments: Any) -> Set:
        each = z3.Const("each_server", SERVER)
        FOR_ALL.append(each)
        try:
            condition = truth(lambda: Id(each) in choose(*arguments))
        finally:
            FOR_ALL.pop()
        return Set(lambda k: z3.substitute(condition, (each, k)))

    return chosen


BUILTINS = {
    **vars(builtins),
    "len": symbolic_len,
    "min": partial(extreme_of_two, min),
    "max": partial(extreme_of_two, max),
    "enumerate": symbolic_enumerate,
    "all": symbolic_all,
}
