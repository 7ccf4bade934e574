"""The runs that the explorer has played, so that a query plays only its new lines."""

from collections import OrderedDict
from collections.abc import Callable, Sequence

from model_check.explorer.scenarios import Line, Playback, Played
from model_check.explorer.trace_loading import MAX_STEPS
from model_check.runs.stepper import Stepper

STRIDE = 16
"""A run is kept after each multiple of this many steps, so going back replays no more of them."""
KEPT = 2 * MAX_STEPS // STRIDE
Key = tuple[str, tuple[object, ...]]
"""A setup, and either its lines or the labels of its steps, which a link has as its lines."""


class Runs:
    """A cache of playbacks, which nobody may continue."""

    def __init__(self, begin: Callable[[str], Stepper]) -> None:
        self._begin = begin
        self._known = OrderedDict[Key, Playback]()

    def after(self, setup: str, lines: Sequence[Line]) -> Playback:
        """Return the run after these lines. Raises ``ValueError`` or ``BadScenario``."""
        texts = tuple((line.text,) if line.is_whole else line.text for line in lines)
        count = len(lines)
        strides = range(count // STRIDE * STRIDE, -1, -STRIDE)
        for known in (count, max(count - 1, 0), *strides):
            if (setup, texts[:known]) in self._known:
                playback = self._known[setup, texts[:known]]
                break
        else:
            known, playback = 0, Playback(self._begin(setup))
            self._keep((setup, ()), playback)
        if known < count:
            playback = self._play(setup, playback.copy(), lines[known:])
        self._keep((setup, texts), playback)
        return playback

    def _play(self, setup: str, playback: Playback, lines: Sequence[Line]) -> Playback:
        for line in lines:
            before = len(playback.played)
            playback.read(line)
            if len(playback.played) > MAX_STEPS:
                raise ValueError(f"the explorer shows at most {MAX_STEPS:,} steps")
            if len(playback.played) > before and not len(playback.played) % STRIDE:
                self._keep_by_labels(setup, playback)
        self._keep_by_labels(setup, playback)
        return playback

    def _keep_by_labels(self, setup: str, playback: Playback) -> None:
        plain = playback.copy()
        labels = tuple(step.label for step in plain.played)
        plain.played = [*map(Played, labels)]  # labels have no commentary
        self._keep((setup, labels), plain)

    def _keep(self, key: Key, playback: Playback) -> None:
        self._known[key] = playback
        self._known.move_to_end(key)
        if len(self._known) > KEPT:
            self._known.popitem(last=False)
