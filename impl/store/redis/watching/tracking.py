"""The options of CLIENT TRACKING, which ``impl.store.redis.watching.tracker`` follows."""

from dataclasses import dataclass

from impl.store.redis.commands.data import Refused, number
from impl.store.redis.commands.syntax import Options

MODES = (b"BCAST", b"OPTIN", b"OPTOUT")


@dataclass(frozen=True, slots=True)
class Tracking:
    """The tracking options of a connection."""

    flags: tuple[bytes, ...]
    prefixes: tuple[bytes, ...]
    redirect: int
    """The ID of the client that is sent the invalidations; 0 for this one."""

    def tracks_reads(self, *, follows_caching: bool) -> bool:
        """Return whether a command's keys are remembered, given if CLIENT CACHING preceded it."""
        if b"OPTIN" in self.flags:
            return follows_caching
        if b"OPTOUT" in self.flags:
            return not follows_caching
        return b"BCAST" not in self.flags


def enabled(before: Tracking | None, given: Options) -> Tracking:
    """Return the options after ``CLIENT TRACKING ON``, which adds prefixes. Raise ``Refused``."""
    if b"PREFIX" in given and b"BCAST" not in given:
        raise Refused("PREFIX option requires BCAST mode to be enabled")
    if sum(mode in given for mode in MODES) > 1:
        raise Refused("only one of BCAST, OPTIN and OPTOUT can be given")
    if before is not None and (b"BCAST" in before.flags) != (b"BCAST" in given):
        raise Refused("turn tracking off before you switch BCAST on or off")
    prefixes = *(before.prefixes if before else ()), *given.get(b"PREFIX", [b""])
    flags = tuple(flag for flag in (*MODES, b"NOLOOP") if flag in given)
    return Tracking(flags, (*dict.fromkeys(prefixes),), number(given.get(b"REDIRECT", [b"0"])[-1]))
