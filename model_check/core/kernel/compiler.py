"""Compile and load a folder of C: on installation, or on the first import after a change.

A folder has a ``kernel.c``, which includes all its other sources. The output is named after their
contents, so an outdated library is never loaded. Compiling needs a C compiler or the package
``ziglang``, but not Python's headers.
"""

import hashlib
import importlib.util
import os
import re
import runpy
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Any

FLAGS = ["-std=c11", "-O3", "-fno-strict-aliasing", "-fvisibility=hidden", "-fPIC", "-shared"]
MORE_FLAGS = shlex.split(os.environ.get("MODEL_CHECK_CFLAGS", ""))
"""For sanitizers. A library compiled with them is kept beside the normal one."""
PROBLEM = "the checker's search cannot be compiled"


class BuildError(ImportError):
    """The C sources cannot be compiled; the message says what to do, in one line."""


def load(folder: Path) -> tuple[Any, Any]:
    """Compile and load a folder of C sources; return cffi's ``ffi`` and ``lib`` for it."""
    library, declarations = build(folder)
    ffi = runpy.run_path(str(declarations))["ffi"]
    return ffi, ffi.dlopen(str(library))


def build(folder: Path) -> tuple[Path, Path]:
    """Compile a folder unless that has been done. Return the library and its declarations.

    Several processes may do so at once: each renames complete files into place.
    """
    sources, built = _sources(folder / "kernel.c"), folder / "built"
    content = repr([FLAGS, MORE_FLAGS, *(path.read_bytes() for path in sources)])
    name = f"{sysconfig.get_platform()}-{hashlib.sha256(content.encode()).hexdigest()[:16]}"
    library, declarations = built / f"{name}.so", built / f"{name}.ffi"
    if library.exists() and declarations.exists():
        return library, declarations
    try:
        built.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=built) as new:
            _compile(sources[0], Path(new, library.name))
            _translate([p for p in sources if p.suffix == ".h"], Path(new, declarations.name))
            for path in declarations, library:
                Path(new, path.name).replace(path)
    except OSError as error:
        raise BuildError(f"{PROBLEM}: {error}") from None
    for path in built.glob("*.*"):
        if path.stem != name and not MORE_FLAGS:
            path.unlink(missing_ok=True)
    return library, declarations


def find_compiler() -> list[str] | None:
    """Return the command of a C compiler, if there is one."""
    for command in (shlex.split(os.environ.get("CC", "")), ["cc"], ["gcc"], ["clang"]):
        if command and shutil.which(command[0]):
            return command
    if importlib.util.find_spec("ziglang"):
        return [sys.executable, "-m", "ziglang", "cc"]
    return None


def _sources(path: Path) -> list[Path]:
    """Return a file and all that it includes, in order."""
    included = re.findall(r'^#include "(.+)"', path.read_text(encoding="utf-8"), re.MULTILINE)
    return [path, *(source for name in included for source in _sources(path.parent / name))]


def _compile(source: Path, library: Path) -> None:
    command = find_compiler()
    if command is None:
        raise BuildError(f"{PROBLEM}: install a C compiler, or the package ziglang")
    arguments = [*command, *FLAGS, *MORE_FLAGS, "-o", str(library), str(source)]
    done = subprocess.run(arguments, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.stderr.write(done.stderr)
        raise BuildError(f"{PROBLEM}: {command[0]} failed, see above")


def _translate(headers: list[Path], module: Path) -> None:
    """Write the declarations as a module that loads without a C parser."""
    from cffi import FFI, recompiler  # takes a fifth of a second, and is needed only here

    ffi = FFI()
    ffi.cdef("".join(header.read_text(encoding="utf-8") for header in headers))
    recompiler.make_py_source(ffi, "kernel", str(module))
