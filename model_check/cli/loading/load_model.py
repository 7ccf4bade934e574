"""Load a user's model by file and name, and instantiate it with the given settings."""

import inspect
import shlex
from annotationlib import Format
from collections.abc import Mapping, Sequence
from types import ModuleType
from typing import Any

from model_check.cli.loading.model_imports import read
from model_check.cli.loading.model_parameters import parse_value, split_settings
from model_check.core.errors import FAULTS, in_one_line
from model_check.diagnostics.usage import UsageError
from model_check.diagnostics.validation import validated
from model_check.model import AnyModel, Model
from model_check.model.guard import guarded


def load_model(location: str, settings: Sequence[str]) -> AnyModel:
    """Load ``FILE.py:NAME`` with these settings: a model, or a class or function that returns one.

    The name may be left out if the file has one model.
    """
    path, colon, name = location.rpartition(":")
    if location.endswith(".py"):
        path, name = location, ""
    elif not colon or not path or not name:
        raise UsageError(f"--model {location}: give a file and a name, as in FILE.py:NAME")
    try:
        module = read(path, values := split_settings(settings))
        if module is None:
            raise UsageError(f"--model {location}: there is no Python file {path}")
        models = [n for n, value in vars(module).items() if _is_own_model(value, module)]
        name = name or (models[0] if len(models) == 1 else "")
        model = _instantiate(module, getattr(module, name, None), values)
    except UsageError:
        raise
    except FAULTS as error:  # the user's file may raise anything
        raise UsageError(f"--model {location}: {in_one_line(error)}") from None
    if model is None:
        hint = f"it defines {', '.join(models)}" if models else "it defines no model"
        missing = f"{path} has no {name}" if name else "name one, as in FILE.py:NAME"
        raise UsageError(f"--model {location}: {missing}; {hint}")
    if not isinstance(model, Model):
        raise UsageError(f"--model {location}: {name} is not a model_check.Model")
    return validated(model)


def load_node(location: str, settings: Sequence[str]) -> Any:
    """Load what starts a node: ``FILE.py:NAME`` with these settings, or ``run:COMMAND``."""
    if location.startswith("run:"):
        from model_check.raft.foreign_node.program import program_node

        try:
            command = shlex.split(location.removeprefix("run:"))
        except ValueError as error:
            raise UsageError(f"{location}: {error}") from None
        if settings or not command:
            raise UsageError("run: takes a command with its own arguments, and no --set")
        return program_node(*command)
    path, _, name = location.rpartition(":")
    if not path or location.endswith(".py"):
        raise UsageError(f"--node {location}: give a file and a class, as in FILE.py:NAME")
    try:
        module = read(path, values := split_settings(settings))
    except FAULTS as error:  # the user's file may raise anything
        raise UsageError(f"--node {location}: {in_one_line(error)}") from None
    if module is None:
        raise UsageError(f"--node {location}: there is no Python file {path}")
    if not callable(start := getattr(module, name, None)):
        raise UsageError(f"--node {location}: {path} has no class {name}")
    _apply_settings(module, start, values, {})
    return start


def _apply_settings(
    module: ModuleType, found: Any, settings: dict[str, str], parameters: Mapping[str, Any]
) -> dict[str, Any]:
    """Set the class attributes and module constants, and return the values of all settings."""
    parsed = {}
    for name, text in settings.items():
        owner = next((owner for owner in (found, module) if hasattr(owner, name)), None)
        if name in parameters:
            parsed[name] = parse_value(name, text, parameters[name].default)
        elif owner is None or found is None:
            hint = f"; its arguments are {', '.join(parameters)}" if parameters else ""
            problem = f"the model has no such argument, attribute or constant{hint}"
            raise UsageError(f"--set {name}: {problem}")
        else:
            parsed[name] = parse_value(name, text, getattr(owner, name))
            setattr(owner, name, parsed[name])
    return parsed


def _instantiate(module: ModuleType, found: Any, settings: dict[str, str]) -> Any:
    """Instantiate a model. Each setting is an argument, a class attribute or a module constant."""
    is_factory = callable(found) and not isinstance(found, Model)
    parameters: Mapping[str, inspect.Parameter] = {}
    if is_factory:
        parameters = inspect.signature(found, annotation_format=Format.STRING).parameters
    parsed = _apply_settings(module, found, settings, parameters)
    arguments = {name: value for name, value in parsed.items() if name in parameters}
    model = found(**arguments) if is_factory else found
    if settings and isinstance(model, Model):
        values = ", ".join(f"{name}={value!r}" for name, value in parsed.items())
        described = f"{guarded(model).description()}, {values}"
        model.description = lambda: described  # type: ignore[method-assign]
    return model


def _is_own_model(value: object, module: ModuleType) -> bool:
    """Return whether a value is a model or a model class that the module itself defines."""
    kind = value if isinstance(value, type) else type(value)
    return issubclass(kind, Model) and kind.__module__ == module.__name__
