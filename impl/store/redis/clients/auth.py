"""A client's identity: its ID, its name, its authentication and its version of RESP.

AUTH, HELLO, CLIENT SETNAME and CLIENT SETINFO reply as in Redis.
"""

import hmac
from itertools import count, islice

from impl.machine import Failure
from impl.store.data.database import integer
from impl.store.redis.commands.data import SYNTAX, Refused, shown

VERSION = "7.2.0"
"""The version of Redis whose commands are understood."""

_ids = count(1)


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
        if len(args) == 2 and self._password is None:
            text = "AUTH <password> called without any password configured for the default user."
            raise Refused(f"{text} Are you sure your configuration is correct?")
        self._check_password(args[1] if len(args) == 3 else b"default", args[-1])
        return "OK"

    def _check_password(self, user: bytes, given: bytes) -> None:
        is_right = self._password is None or hmac.compare_digest(given, self._password.encode())
        if user != b"default" or not is_right:
            text = "invalid username-password pair or user is disabled."
            raise Refused(Failure("WRONGPASS", text))
        self.is_authenticated = True

    def hello(self, args: list[bytes]) -> dict[bytes, object]:
        """Handle ``HELLO [version [AUTH user password] [SETNAME name]]``."""
        name, rest = self.name, iter(args[1:])
        protocol = integer(next(rest, b"%d" % self.protocol))
        if protocol is None:
            raise Refused("Protocol version is not an integer or out of range")
        if protocol not in (2, 3):
            raise Refused(Failure("NOPROTO", "unsupported protocol version"))
        for option in rest:
            match option.upper(), list(islice(rest, 2 if option.upper() == b"AUTH" else 1)):
                case b"AUTH", [user, password]:
                    self._check_password(user, password)
                case b"SETNAME", [new]:
                    name = _checked("Client names", new)
                case _:
                    raise Refused(f"Syntax error in HELLO option '{shown(option)}'")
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
            raise Refused(f"Unrecognized option '{shown(attribute)}'")
        self.library[name] = _checked(name, value).decode()
        self.library_bytes = sum(map(len, self.library.values()))
        return "OK"


def _checked(what: str, name: bytes) -> bytes:
    """Return a name if CLIENT LIST can show it; otherwise raise ``Refused``."""
    if not all(33 <= byte <= 126 for byte in name):
        raise Refused(f"{what} cannot contain spaces, newlines or special characters.")
    return name
