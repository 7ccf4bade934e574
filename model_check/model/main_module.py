"""Let other files import the program that defines a model."""

import sys
import warnings
from pathlib import PurePath


def register_main_module() -> None:
    """Register ``__main__`` under its module name, so that an import loads no second copy."""
    program = sys.modules["__main__"]
    file = getattr(program, "__file__", None) or ""
    name = program.__spec__.name if program.__spec__ else PurePath(file).stem
    if name and name not in sys.stdlib_module_names:
        copy = sys.modules.setdefault(name, program)
        if copy is not program and getattr(copy, "__file__", None) == file:
            problem = (
                f"{file} was also imported as {name}, which has other classes of the same names"
            )
            warnings.warn(f"{problem}: define the classes before that import", stacklevel=3)
