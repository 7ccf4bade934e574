"""Raise one clear error if a module of the user's project hides ``spec`` or ``impl``."""

import sys
from importlib.util import find_spec
from pathlib import Path

for _name, _file in ("spec", "raft.py"), ("impl", "replica.py"):
    _found = sys.modules[_name].__spec__ if _name in sys.modules else find_spec(_name)
    _folders = list(_found.submodule_search_locations or ()) if _found else []
    if not any(Path(folder, _file).is_file() for folder in _folders):
        _where = next(iter(_folders), _found.origin if _found else _name)
        raise ImportError(
            f"{_where} hides the package {_name!r} that checked_raft needs: rename it, or move it "
            "into a package of your project"
        )
