"""Let Ctrl-C end a query, also in a worker process.

By default z3 takes SIGINT for itself and answers "unknown", as it does at a limit. Without that,
Python would handle the signal only after the query. So a query runs in a thread of its own.
"""

import gc
import multiprocessing
import signal
import threading
from collections.abc import Collection, Iterator
from concurrent.futures import Future, ProcessPoolExecutor, ThreadPoolExecutor, wait
from contextlib import contextmanager
from multiprocessing.synchronize import Event
from types import FrameType
from typing import Any

import z3

from impl.deferred_signals import POLL_S, deferring_signals, first_completed

GC_THRESHOLD = 50_000
"""The GC threshold of a worker. z3 terms are many and acyclic, so the default one costs 10%."""

_must_stop: threading.Event | Event = threading.Event()

# While a query runs, Python's garbage collector may free terms in another thread, such as the one
# that waits for the answer. That corrupts the memory of z3, unless z3 expects it.
z3.Z3_enable_concurrent_dec_ref(z3.main_ctx().ref())


def check(solver: Any) -> Any:
    """Return a z3 solver's answer, or raise ``KeyboardInterrupt`` once the proof must stop."""
    solver.set("ctrl_c", False)
    with deferring_signals(), ThreadPoolExecutor(1) as thread:
        answer = thread.submit(solver.check)
        try:
            return result_of(answer)
        finally:
            while not answer.done():  # z3 ignores an interrupt before it has begun
                solver.interrupt()
                wait([answer], POLL_S)


def result_of[T](future: Future[T]) -> T:
    """Wait for a result, or raise ``KeyboardInterrupt`` once the proof must stop."""
    while not completed([future], POLL_S):
        pass
    return future.result()


def completed[T](futures: Collection[Future[T]], timeout_s: float) -> set[Future[T]]:
    """Wait for some of the futures, or raise ``KeyboardInterrupt`` if the proof must stop."""
    if _must_stop.is_set():
        raise KeyboardInterrupt
    return first_completed(futures, timeout_s)


@contextmanager
def remembering_ctrl_c() -> Iterator[None]:
    """Raise ``KeyboardInterrupt`` again at the next wait, and at the end of the block.

    The first one is lost if it is raised in the destructor of a z3 term, or in a call of ctypes.
    """
    is_main = threading.current_thread() is threading.main_thread()
    if not is_main or signal.getsignal(signal.SIGINT) is not signal.default_int_handler:
        yield
        return

    def on_ctrl_c(_signal: int, _frame: FrameType | None) -> None:
        _must_stop.set()
        raise KeyboardInterrupt

    signal.signal(signal.SIGINT, on_ctrl_c)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        if _must_stop.is_set():
            _must_stop.clear()
            raise KeyboardInterrupt


@contextmanager
def worker_pool(processes: int) -> Iterator[ProcessPoolExecutor]:
    """Start processes that give up their queries when the block ends, for whatever reason.

    Within the block, only ``result_of`` and ``completed`` notice Ctrl-C.
    """
    # The workers of a fork server are not children of this process, so `time` would miss them.
    method = multiprocessing.get_start_method()
    context = multiprocessing.get_context("spawn" if method == "forkserver" else method)
    with deferring_signals():
        must_stop = context.Event()
        pool = ProcessPoolExecutor(processes, context, _become_worker, (must_stop,))
        try:
            yield pool
        finally:
            must_stop.set()
            pool.shutdown(cancel_futures=True)


def _become_worker(must_stop: Event) -> None:
    global _must_stop
    _must_stop = must_stop
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent decides
    gc.set_threshold(GC_THRESHOLD)
