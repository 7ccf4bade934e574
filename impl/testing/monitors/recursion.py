"""Check that a node does not recurse over a queue.

A real stack overflows only with hundreds of clients. Here it has room for two calls of any one
function whenever the node schedules or sends something, which recursions over data never do.
"""

import sys
from collections import Counter
from collections.abc import Callable
from types import FrameType

from impl.testing.observation.taps import tap
from impl.testing.simulator.virtual_time_loop import CURRENT_MACHINE, Loop

NESTED_CALLS = 2


def limit_recursion(loop: Loop) -> None:
    """Report each function of the product that is nested more often than ``NESTED_CALLS``."""

    def check(original: Callable[..., object], *arguments: object, **keywords: object) -> object:
        if machine := CURRENT_MACHINE.get():
            frames = _frames_of_callback(sys._getframe(1))
            if len(frames) - len({id(frame.f_code) for frame in frames}) >= NESTED_CALLS:
                for name, depth in Counter(filter(None, map(_name_in_product, frames))).items():
                    if depth > NESTED_CALLS:
                        loop.errors.append(f"a stack grows with a queue: {name} at {machine.name}")
        return original(*arguments, **keywords)

    tap(loop, "call_soon", check)
    tap(loop, "arrive_at", check)


def _frames_of_callback(frame: FrameType | None) -> list[FrameType]:
    frames, outermost = [], Loop._run.__code__
    while frame is not None and frame.f_code is not outermost:
        frames.append(frame)
        frame = frame.f_back
    return frames


def _name_in_product(frame: FrameType) -> str:
    module = frame.f_globals["__name__"]
    is_product = module.startswith("impl.") and not module.startswith("impl.testing")
    is_product &= not module.endswith("containment")  # they wrap the calls of each layer
    return f"{module}.{frame.f_code.co_qualname}" if is_product else ""
