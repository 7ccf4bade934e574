"""Scripts as code of Lua 5.1 that remembers who called whom.

A tail call leaves no trace of its caller. In Redis ``return redis.call(...)`` is none, as functions
in C have no frame of their own, and errors say in which line it stands. Ours are written in Lua. So
tail calls become ordinary ones, which differ in nothing else but the depth that they reach.
"""

from __future__ import annotations

import sys
from functools import lru_cache
from io import BytesIO
from struct import calcsize

from lupa.lua51 import LuaRuntime

CALL, TAIL_CALL = 28, 29
"""The last 6 bits of an instruction."""
CACHED_BYTES = 64 << 10
"""The code of longer scripts is not kept."""

_dump = LuaRuntime(encoding=None, register_eval=False, register_builtins=False).eval("""
function(source, name)
  local script, problem = loadstring(source, name)
  return script and string.dump(script), problem
end
""")


class CompileError(Exception):
    """A script does not compile; the argument says where."""


def compiled(source: bytes, name: bytes) -> bytes:
    """Compile a script, or one of this package's Lua files."""
    return (_compiled if len(source) <= CACHED_BYTES else _compiled.__wrapped__)(source, name)


@lru_cache(maxsize=200)
def _compiled(source: bytes, name: bytes) -> bytes:
    code, problem = _dump(source, name)
    if code is None:
        raise CompileError(problem.decode(errors="replace"))
    return _without_tail_calls(code)


def _without_tail_calls(code: bytes) -> bytes:
    """Rewrite the tail calls in bytecode, which is a header of 12 bytes and nested functions."""
    stream = BytesIO(code)

    def skip(size: int) -> None:
        stream.seek(size, 1)

    def number(size: int = 4) -> int:
        return int.from_bytes(stream.read(size), sys.byteorder)

    def skip_text() -> None:
        skip(number(calcsize("N")))

    def function() -> None:
        skip_text()
        skip(12)
        for _ in range(number()):
            instruction = number()
            if instruction & 63 == TAIL_CALL:
                skip(-4)
                stream.write((instruction ^ TAIL_CALL ^ CALL).to_bytes(4, sys.byteorder))
        for _ in range(number()):  # constants: nil, booleans, numbers, strings
            kind = number(1)
            skip({0: 0, 1: 1, 3: 8, 4: 0}[kind])
            if kind == 4:
                skip_text()
        for _ in range(number()):
            function()
        skip(4 * number())  # where the lines begin
        for _ in range(number()):  # local variables
            skip_text()
            skip(8)
        for _ in range(number()):
            skip_text()

    skip(12)
    function()
    return stream.getvalue()
