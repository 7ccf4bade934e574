"""Order the import path, so that a model file such as ``queue.py`` shadows no standard module."""

import os
import sys


def prefer_python() -> None:
    """Move the standard library to the front of ``sys.path``."""
    own = os.path.dirname(os.__file__)  # not pathlib: its imports could be shadowed
    sys.path.sort(key=lambda path: not path.startswith(own) or "site-" in path)
