"""Reads the configuration file and the password file, and says why one cannot be used."""

from pathlib import Path

from impl.consensus.config.address import ConfigError
from impl.consensus.config.files import read_bytes

MAX_PASSWORD_BYTES = 16 << 10
"""The longest argument that a node takes from a client that has not authenticated."""


def read_text(path: Path, description: str) -> str:
    """Read a UTF-8 text file, with or without a byte-order mark.

    Raises ``ConfigError``, whose message starts with ``description``, the file's description.
    """
    data = read_bytes(path, description)
    if b"\0" in data:
        raise ConfigError(
            f"{description} {path} is saved as UTF-16 or is not text: save it as UTF-8"
        )
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ConfigError(
            f"{description} {path} is saved in an old encoding, such as Windows-1252 (see line "
            f"{line}): save it as UTF-8"
        ) from None


def read_password(path: Path) -> str:
    """Read a password file, without surrounding whitespace. Raises ``ConfigError``."""
    password = read_text(path, "--password-file").strip()
    if not password:
        raise ConfigError(f"--password-file {path} is empty")
    return password


def password_defect(path: Path, password: str) -> str:
    """Return why clients are unlikely to get in with this password, or else the empty string."""
    if (lines := password.count("\n") + 1) > 1:
        return f"--password-file {path} has {lines} lines, which count as one password: keep one"
    if len(password.encode()) > MAX_PASSWORD_BYTES:
        return f"--password-file {path} is longer than the 16 KB that AUTH takes: shorten it"
    return ""
