"""A client's identity: its ID, its name, its authentication and its version of RESP.

AUTH, HELLO, CLIENT SETNAME and CLIENT SETINFO reply as in Redis.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterator
from itertools import count

from impl.machine import Failure
from impl.store.data.database import integer
from impl.store.redis.commands.data import SYNTAX, Refused, shown

VERSION = "7.2.0"
"""The version of Redis whose commands are understood."""

_ids = count(1)
_WRONG_PASSWORD = Failure("WRONGPASS", "invalid username-password pair or user is disabled.")


class Identity:
    """The identity of one connection."""

    def __init__(self, password: str | None) -> None:
        self._password = password
        self.number = next(_ids)
        self.address = ""
        """The client's address."""
        self.local_address = ""
        """The server address that the client connected to."""
        self.library = {"lib-name": "", "lib-ver": ""}
        """The name and version of the client's library, from CLIENT SETINFO."""
        self.library_bytes = 0
        self.reset()

    def reset(self) -> None:
        """Return to the state of a new connection."""
        self.protocol = 2
        self.name = b""
        self.is_authenticated = self._password is None
        """Whether the client has authenticated, or need not."""

    @property
    def host(self) -> str:
        """The client's host."""
        return self.address.rpartition(":")[0]

    def auth(self, args: list[bytes]) -> str:
        """Handle ``AUTH [user] password``."""
        if len(args) > 3:
            raise Refused(SYNTAX)
        self._check_password(*args[1:])
        return "OK"

    def _check_password(self, *args: bytes) -> None:
        user, given = args if len(args) == 2 else (b"default", args[0])
        if self._password is None:
            if len(args) == 2 and user == b"default":
                return
            if len(args) == 2:
                raise Refused(_WRONG_PASSWORD)
            text = "AUTH <password> called without any password configured for the default user."
            raise Refused(Failure("ERR", f"{text} Are you sure your configuration is correct?"))
        is_right = hmac.compare_digest(given, self._password.encode())
        if user != b"default" or not is_right:
            raise Refused(_WRONG_PASSWORD)
        self.is_authenticated = True

    def hello(self, args: list[bytes]) -> dict[bytes, object]:
        """Handle ``HELLO [version [AUTH user password] [SETNAME name]]``."""
        protocol, name = self.protocol, self.name
        rest: Iterator[bytes] = iter(args[1:])
        if (version := next(rest, None)) is not None:
            if integer(version) is None:
                text = "Protocol version is not an integer or out of range"
                raise Refused(Failure("ERR", text))
            if version not in (b"2", b"3"):
                raise Refused(Failure("NOPROTO", "unsupported protocol version"))
            protocol = int(version)
        for option in rest:
            arguments = [next(rest, None) for _ in range(1 + (option.upper() == b"AUTH"))]
            given = [word for word in arguments if word is not None]
            match option.upper(), given:
                case b"AUTH", [user, password]:
                    self._check_password(user, password)
                case b"SETNAME", [new]:
                    name = _checked("Client names", new)
                case _:
                    text = f"Syntax error in HELLO option '{shown(option)}'"
                    raise Refused(Failure("ERR", text))
        if not self.is_authenticated:
            text = "HELLO must be called with the client already authenticated"
            raise Refused(Failure("NOAUTH", f"{text}, otherwise use HELLO <proto> AUTH"))
        self.protocol, self.name = protocol, name
        return {
            b"server": b"redis",
            b"version": VERSION.encode(),
            b"proto": protocol,
            b"id": self.number,
            b"mode": b"standalone",
            b"role": b"master",
            b"modules": [],
        }

    def rename(self, name: bytes) -> str:
        """Handle ``CLIENT SETNAME name``."""
        self.name = _checked("Client names", name)
        return "OK"

    def set_info(self, attribute: bytes, value: bytes) -> str:
        """Handle ``CLIENT SETINFO attribute value``."""
        name = shown(attribute).lower()
        if name not in self.library:
            raise Refused(Failure("ERR", f"Unrecognized option '{shown(attribute)}'"))
        self.library[name] = _checked(name, value).decode()
        self.library_bytes = sum(map(len, self.library.values()))
        return "OK"


def _checked(what: str, name: bytes) -> bytes:
    """Return a name if CLIENT LIST can show it; otherwise raise ``Refused``."""
    if not all(33 <= byte <= 126 for byte in name):
        text = f"{what} cannot contain spaces, newlines or special characters."
        raise Refused(Failure("ERR", text))
    return name
