"""Reads the small files that settings name, and says why one is not what it should be."""

import ssl
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from pathlib import Path

from impl.consensus.config.address import ConfigError

MAX_FILE_BYTES = 64 << 20
"""Far more than any configuration file, certificate chain or revocation list."""

_KEY_MISMATCHES = "KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"


def check_size(path: Path, description: str) -> None:
    """Raise ``ConfigError`` if a file is missing, or too large to be read into memory."""
    try:
        size = path.stat().st_size
    except OSError as error:
        raise ConfigError(f"{description} {path}: {error.strerror}") from None
    if size > MAX_FILE_BYTES:
        raise ConfigError(f"{description} {path} is too large ({size >> 20} MB): check the path")


def read_bytes(path: Path, description: str) -> bytes:
    """Read a file. Raises ``ConfigError``, whose message starts with ``description``."""
    check_size(path, description)
    try:
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"{description} {path}: {error.strerror}") from None


def why_not_loaded(error: OSError, *paths: Path) -> str:
    """Return why OpenSSL has refused a CA file, or a certificate file and its key."""
    if not isinstance(error, ssl.SSLError):
        return error.strerror or str(error)
    contents = [read_bytes(path, "file") for path in paths]
    for path, content in zip(paths, contents, strict=True):
        if defect := _pem_defect(content):
            return f"{path.name} {defect}"
    if error.reason in _KEY_MISMATCHES:
        if contents[0].count(b"BEGIN CERTIFICATE") == 1:
            return "the key belongs to another certificate"
        return (
            "the key does not belong to the first certificate of the chain: if the order is "
            "reversed, put the key's certificate first, and then those that signed it"
        )
    if error.reason == "NO_CERTIFICATE_OR_CRL_FOUND":
        return "there is no certificate in it"
    return in_words(error) if error.reason else "a PEM block is missing or incomplete"


def in_words(error: ssl.SSLError) -> str:
    """Return OpenSSL's reason for an error, without its place in the source."""
    return (error.reason or "unknown error").lower().replace("_", " ")


def _pem_defect(content: bytes) -> str:
    if content[:2] in (BOM_UTF16_LE, BOM_UTF16_BE):
        return "is saved as UTF-16: save it as UTF-8"
    if b"-----BEGIN" not in content:
        return "is not a PEM file: if it is DER or PKCS#12, convert it with openssl"
    if b"----------BEGIN" in content:
        return "has two PEM blocks on one line: put a line break between them"
    if b"ENCRYPTED" in content:
        return (
            "has a passphrase, and a node cannot prompt (a command only on a terminal): decrypt it"
        )
    return ""
