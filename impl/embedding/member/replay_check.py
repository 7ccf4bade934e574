"""Detects a replay of the log that differs from the first run, even at a single member.

That happens after a kill, if a command has changed or is not deterministic. Two files say what the
first run gave. Neither is fsynced: losing one only skips a comparison.

``checksum``  the last checksum of the state on which a majority has agreed
``results``   the checksum of the results since the last check, up to the last call
"""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec

from impl.consensus.transport.wire import Checksum
from impl.embedding.member.base_state_machine import Application, Digest

STATE_FILE, RESULTS_FILE = "checksum", "results"
RESULTS_BYTES = 128
"""Each record is padded to this size, so that it replaces the previous one in one write."""
REMEDY = (
    "a command or a default has changed, or is not deterministic; start the previous code, and "
    "stop it gracefully or call compact(), before you start this code"
)


class ReplayCheck:
    """Compares a replay with the files of a data directory, and keeps those up to date."""

    def __init__(
        self, directory: Path, application: Application, on_difference: Callable[[str], None]
    ) -> None:
        self._application, self._on_difference = application, on_difference
        self._state_path, self._results_path = directory / STATE_FILE, directory / RESULTS_FILE
        self._state, self._results = _load(self._state_path), _load(self._results_path)
        self.state_index = self._state.index if self._state else 0
        """The entry at which the state is compared."""
        self.last_index = max(self.state_index, self._results.index if self._results else 0)
        """Until this entry is applied, the replay may still turn out to be wrong."""
        self._has_differed = False

    def check_state(self, own: Checksum) -> bool:
        """Report a checksum that differs from the stored one; return whether it is acceptable."""
        if self._state is None or self._state.index != own.index:
            return True
        parts = self._application.binding(differing(own, self._state))
        if parts:
            self._report(own.index, names_of(parts))
        return not parts

    def save_state(self, checksum: Checksum) -> None:
        """Store a checksum on which the members have agreed."""
        with suppress(OSError):
            self._state_path.with_suffix(".new").write_bytes(msgspec.json.encode(checksum))
            self._state_path.with_suffix(".new").rename(self._state_path)

    def check_results(self, index: int) -> None:
        """Compare the results up to an entry, unless a checksum of the state follows.

        That one decides better, since a new version may change only what a command returns.
        """
        application, stored = self._application, self._results
        if stored is None or stored.index != index or index < self.state_index:
            return
        own = Checksum(index, application.result_checksums)
        if differing(own, stored) and not application.skipped:
            self._report(index, "results")

    def record_results(self, index: int) -> None:
        """Store the results up to an entry, or compare them if the entry is replayed."""
        if index <= self.last_index or self._has_differed:
            self.check_results(index)
            return
        record = msgspec.json.encode(Checksum(index, self._application.result_checksums))
        with suppress(OSError):
            descriptor = os.open(self._results_path, os.O_WRONLY | os.O_CREAT, 0o600)
            try:
                os.write(descriptor, record.ljust(RESULTS_BYTES))
            finally:
                os.close(descriptor)

    def watch_offline(self) -> None:
        """Make both comparisons in a replay that no member runs, and write nothing."""
        application = self._application

        def on_check() -> None:
            index = application.entry_index()
            digest = Digest(application.result_checksums)
            application.checked(index)
            if index == self.state_index:
                for _ in application.measure(digest):
                    pass
                self.check_state(Checksum(index, digest.checksums))

        application.on_check, application.on_called = on_check, self.check_results

    def _report(self, index: int, what: str) -> None:
        self._has_differed = True
        self._on_difference(
            f"replaying the log up to entry {index} does not reproduce the {what} from before: "
            f"{REMEDY}"
        )


def differing(own: Checksum, theirs: Checksum) -> list[str]:
    """Return the names of the parts of the state, such as fields, whose two checksums differ.

    Only parts that both have are compared. In a part's name, a version follows the colon.
    """
    return [name for name, value in own.parts.items() if theirs.parts.get(name, value) != value]


def names_of(parts: list[str]) -> str:
    """Return the names of parts for a message, without their versions."""
    return ", ".join(sorted({part.partition(":")[0] for part in parts}))


def _load(path: Path) -> Checksum | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=Checksum)
    except OSError, ValueError, msgspec.DecodeError:
        return None
