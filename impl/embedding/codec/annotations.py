"""Evaluate annotations. No other module of the library does.

Since Python 3.14 they are evaluated late, when the class is complete. Then a method ``list`` hides
the type of that name, and one name that only a type checker imports spoils all the others.
"""

from __future__ import annotations

import inspect
import sys
from annotationlib import Format, call_annotate_function, get_annotations
from collections.abc import Mapping, Sequence
from types import CellType, FunctionType
from typing import Any, get_type_hints

BODY = "__classdict__"


def owners_in(kind: type) -> dict[str, type]:
    """Return the annotated names of a class, each with the base that declares it."""
    return {name: base for base in reversed(kind.__mro__) for name in annotations_of(base)}


def annotations_of(owner: Any) -> dict[str, Any]:
    """Return the own annotations of a class or a function; one that fails is left as its text."""
    found = get_annotations(owner, format=Format.FORWARDREF)
    if not isinstance(annotate := getattr(owner, "__annotate__", None), FunctionType):
        return found
    # The compiler gives this function the body of the class in a cell. A copy gets less of it.
    code = annotate.__code__
    cells = dict(zip(code.co_freevars, annotate.__closure__ or (), strict=True))
    body = cells[BODY].cell_contents if BODY in cells else {}
    if (body.keys() - _visible(body).keys()).isdisjoint(code.co_names):
        return found
    cells[BODY] = CellType(_visible(body))
    again = FunctionType(code, annotate.__globals__, closure=(*cells.values(),))
    return found | call_annotate_function(again, Format.FORWARDREF)


def type_of(
    owner: Any, name: str, variables: Sequence[Any] = (), *, include_extras: bool = False
) -> Any:
    """Return the type of one field, parameter or result. Raises ``TypeError``.

    A text may name the type ``variables`` of the class around a method.
    """
    if isinstance(owner, type):
        # As in ``get_type_hints``, a name in quotes is sought in the module before the class.
        module = getattr(sys.modules.get(owner.__module__), "__dict__", {})
        outer, inner = _visible(vars(owner)), module
    else:
        outer = inner = inspect.unwrap(owner).__globals__
    alone = {"__annotations__": {name: annotations_of(owner)[name]}}
    # Of two with one name, the last counts.
    in_scope = *reversed(variables), *owner.__type_params__
    holder = type("Holder", (), alone | {"__type_params__": in_scope})
    try:
        return get_type_hints(holder, outer, inner, include_extras)[name]
    except NameError as error:
        reason = f"{error}; define it in its module, and not only under TYPE_CHECKING"
    except Exception as error:  # an annotation is any expression
        reason = repr(error)
    title = owner.__qualname__.rpartition("<locals>.")[2]
    place = f"{title}.{name}" if isinstance(owner, type) else f"{name} of {title}"
    raise TypeError(f"the annotation of {place} cannot be evaluated: {reason}")


def _visible(body: Mapping[str, Any]) -> dict[str, Any]:
    """Return what an annotation may use of a class: neither methods nor the defaults of fields."""
    fields = body.get("__dataclass_fields__", ())
    hidden = {name for name in fields if not isinstance(body.get(name), type)}
    return {k: v for k, v in body.items() if k not in hidden and not hasattr(type(v), "__get__")}
