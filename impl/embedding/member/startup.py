"""Choose the member number and the data directory of a process, and wait for its predecessor."""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from impl.consensus.config.address import ConfigError
from impl.consensus.config.settings import Settings
from impl.consensus.member import Member
from impl.consensus.storage.files import DirectoryInUse, exists
from impl.consensus.storage.journal import read_owner
from impl.embedding.options import settings_of

log = logging.getLogger("impl.embedding.startup")

POLL_S = 0.1


class Candidates:
    """The members that a process may become: ``member`` is one number, or several.

    Raises ``ConfigError``; see ``settings_of``.
    """

    def __init__(self, given: Mapping[str, object]) -> None:
        member = given["member"]  # it may be text, such as "12", which is one number
        numbers = member if isinstance(member, Sequence) and type(member) is not str else [member]
        if not numbers:
            raise ConfigError("member is empty: give a number, or a list of numbers")
        self._is_list = numbers is member
        self.settings = [settings_of({**given, "member": n}) for n in numbers]

    async def open_first_free(
        self, open_member: Callable[[Settings], Member], timeout_s: float
    ) -> Member:
        """Open the first member whose directory no other process has locked, or wait for one."""
        now = asyncio.get_running_loop().time
        deadline, is_waiting = now() + timeout_s, False
        while True:
            for settings in self.settings:
                try:
                    return open_member(replace(settings, data_dir=self._directory(settings)))
                except DirectoryInUse as error:
                    in_use = error
            if now() >= deadline:
                raise self._none_is_free() if self._is_list else in_use
            if not is_waiting:  # in a reload, the previous process may still be shutting down
                is_waiting = True
                log.warning("%s: waiting up to %g s for it", in_use, timeout_s)
            await asyncio.sleep(POLL_S)

    def _directory(self, settings: Settings) -> Path:
        """Return where a member has its data.

        With one number, that is ``data_dir`` itself. With a list, processes share ``data_dir``, so
        each member has a folder in it. A program may change from one form to the other, and its
        member must then find its data in the former layout, or it would start empty.
        """
        alone, shared = settings.data_dir, settings.data_dir / str(settings.member)
        current, former = (shared, alone) if self._is_list else (alone, shared)
        if exists(current / "store"):
            return current
        return former if _has_data_of(former, settings.member) else current

    def _none_is_free(self) -> ConfigError:
        numbers = [settings.member for settings in self.settings]
        return ConfigError(
            f"none of the members {numbers} in {self.settings[0].data_dir} is free: run as many "
            "worker processes as there are numbers in member"
        )


def _has_data_of(directory: Path, member: int) -> bool:
    store = directory / "store"
    return exists(store) and read_owner(store / "watermark").server_id == member
