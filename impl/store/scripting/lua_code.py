"""Compiles scripts to Lua 5.1 bytecode without tail calls, so that errors name the right line.

A tail call discards its caller's frame. In Redis, ``return redis.call(...)`` keeps that frame,
because the callee is a C function, so errors report the calling line. Here the callee is written in
Lua, so tail calls are rewritten as ordinary calls. The only other effect is a deeper stack.
"""

import sys
from functools import lru_cache
from io import BytesIO
from struct import calcsize

from lupa.lua51 import LuaRuntime

CALL, TAIL_CALL = 28, 29
"""The opcodes, which are the low 6 bits of an instruction."""
CACHED_BYTES = 64 << 10
"""The bytecode of scripts longer than this is not cached."""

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
        skip(4 * number())  # line numbers
        for _ in range(number()):  # local variables
            skip_text()
            skip(8)
        for _ in range(number()):
            skip_text()

    skip(12)
    function()
    return stream.getvalue()
