"""The process of a program that answers each line with one line. It never outlives this one."""

import os
import signal
import time
from contextlib import ExitStack, suppress
from select import POLLIN, POLLOUT, poll
from subprocess import DEVNULL, PIPE, Popen, TimeoutExpired
from tempfile import TemporaryFile

from model_check.core.errors import ModelError

ANSWER_S = 10
MOST_BYTES = 64 << 20
"""The limit for a line."""
SHOWN = 300
"""So many characters of a request, a reply and standard error are shown."""
GUARD = "/bin/sh", "-c", "read _; kill -KILL 0"
"""It kills its process group when its input closes, which happens even if we are killed."""


class ProgramEnded(Exception):
    """A program has exited in a call. That is what an exception is in a node in Python."""


class Process:
    """A running program, with all processes that it starts."""

    def __init__(self, command: tuple[str, ...]) -> None:
        self._name, self._request, self._unread = " ".join(command), b"", bytearray()
        with ExitStack() as stack:
            self._errors = stack.enter_context(TemporaryFile("a+b", buffering=0))
            guard = stack.enter_context(
                Popen(GUARD, stdin=PIPE, stdout=DEVNULL, stderr=DEVNULL, process_group=0)
            )
            try:
                self._program = Popen(
                    command,
                    0,
                    stdin=PIPE,
                    stdout=PIPE,
                    stderr=self._errors,
                    process_group=guard.pid,
                )
            except OSError as error:
                raise ModelError(f"cannot run {command[0]}: {error.strerror}") from None
            stack.enter_context(self._program)
            stack.callback(_kill_group, guard.pid)
            self.stop = stack.pop_all().close
        assert self._program.stdin and self._program.stdout  # noqa: PT018
        self._input, self._output = self._program.stdin.fileno(), self._program.stdout.fileno()
        os.set_blocking(self._input, False)

    def ask(self, request: bytes) -> bytes:
        """Return the line that answers a request. Raises ``ProgramEnded`` or ``ModelError``."""
        if self._unread:
            raise self.refusal(f"has written a second line, {shown(self._unread)}")
        if self._request:  # at its start, it may have said why it ends
            self._errors.truncate(0)
        self._request, unsent = request, request + b"\n"
        deadline = time.monotonic() + ANSWER_S
        while (end := self._unread.find(b"\n")) < 0:
            unsent = self._write(unsent)
            if len(self._unread) > MOST_BYTES or time.monotonic() > deadline:
                problem = "ends no line" if self._unread else "hangs, or does not flush"
                raise self.refusal(f"has not answered within {ANSWER_S} s: it {problem}")
            self._read(deadline, is_writing=bool(unsent))
        line, self._unread = bytes(self._unread[:end]), self._unread[end + 1 :]
        return line

    def _write(self, data: bytes) -> bytes:
        """Write as much as the pipe takes, and return the rest."""
        try:
            return data[os.write(self._input, data) :] if data else data
        except BlockingIOError:
            return data
        except BrokenPipeError:  # its output will end too
            return b""

    def _read(self, deadline: float, *, is_writing: bool) -> None:
        waiting = poll()
        waiting.register(self._output, POLLIN)
        if is_writing:
            waiting.register(self._input, POLLOUT)
        if self._output not in dict(waiting.poll(1000 * max(deadline - time.monotonic(), 0))):
            return
        if not (data := os.read(self._output, 1 << 16)):
            with suppress(TimeoutExpired):
                raise ProgramEnded(self._report(f"has exited with {self._program.wait(1)}"))
            raise self.refusal("has closed its standard output")
        self._unread += data

    def refusal(self, problem: str) -> ModelError:
        """Return the error for a program that breaks the protocol."""
        return ModelError(self._report(problem))

    def _report(self, problem: str) -> str:
        errors = os.pread(self._errors.fileno(), 10 * SHOWN, 0)
        return (
            f"{self._name} {problem}; its last request: {shown(self._request)}; "
            f"its standard error: {shown(errors) or 'empty'}"
        )


def _kill_group(group: int) -> None:
    """Kill now what the guard would kill later, if a forked worker also holds its input."""
    with suppress(ProcessLookupError):
        os.killpg(group, signal.SIGKILL)


def shown(data: bytes | bytearray) -> str:
    """Return the beginning of a program's text, as a part of one line."""
    text = " ".join(data[: 10 * SHOWN].decode(errors="replace").split())
    text = "".join(each if each.isprintable() else "?" for each in text)
    return text if len(text) <= SHOWN else f"{text[:SHOWN]}..."
