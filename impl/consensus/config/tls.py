"""TLS for members and clients, and the identity checks on member certificates.

A member's certificate has the URI ``raft:CLUSTER/member/N`` among its subject alternative names. A
signature by the right CA is not enough, because the same CA may issue client certificates. So both
ends of a connection between members check that URI. Host names are not checked between members: a
member is identified by its number, wherever it runs.
"""

from __future__ import annotations

import logging
import re
import ssl
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

from cryptography import x509

from impl.consensus.config.address import ConfigError
from impl.consensus.config.settings import Settings
from spec.state import ServerId

log = logging.getLogger("impl.admin.tls")

Certificate = Mapping[str, object]
"""A certificate in the form that ``SSLObject.getpeercert`` returns."""


_revocations = re.compile(b"-----BEGIN X509 CRL.*?END X509 CRL-----", re.DOTALL).findall


def member_name(cluster: str, member: ServerId) -> str:
    """Return the URI that a member's certificate must contain."""
    return f"raft:{cluster}/member/{member}"


def names_member(certificate: Certificate | None, cluster: str, member: ServerId) -> bool:
    """Return whether a verified certificate names this member of this cluster."""
    names = (certificate or {}).get("subjectAltName", ())
    assert isinstance(names, tuple), "subjectAltName is a tuple of pairs"
    return ("URI", member_name(cluster, member)) in names


@dataclass(frozen=True, slots=True, kw_only=True)
class Files:
    """The PEM files of a certificate, its private key, and the trusted CAs."""

    cert: Path
    key: Path
    cacert: Path | None = None

    def stamp(self) -> list[tuple[int, int, int]]:
        """Return a value that changes when a file is written or replaced, also behind a link."""
        stamps = []
        for path in filter(None, (self.cert, self.key, self.cacert)):
            with suppress(OSError):
                status = path.stat()
                stamps.append((status.st_ino, status.st_size, status.st_ctime_ns))
        return stamps


@dataclass(frozen=True, slots=True)
class Validity:
    """The validity period of a certificate, a CA or a revocation list."""

    description: str
    not_before: datetime
    not_after: datetime
    is_needed_by_clients: bool = False
    """Whether its expiry prevents all clients from connecting."""

    @property
    def replace_by(self) -> datetime:
        """The time from which to warn of the expiry: when a tenth of the lifetime is left.

        Automatic renewal happens earlier.
        """
        return self.not_after - (self.not_after - self.not_before) / 10


class _ClientHandshake(ssl.SSLObject):
    """The server side of a TLS connection, which sends an alert when it rejects a certificate.

    The event loop drops a connection whose handshake fails, without sending OpenSSL's alert.
    Pretending that the handshake continues makes it send the alert first.
    """

    other = "client"
    _failure: ssl.SSLError | None = None

    def do_handshake(self) -> None:
        """Continue the handshake. After a failure, raise it once the other side has responded."""
        if self._failure is not None:
            raise self._failure
        try:
            super().do_handshake()
        except ssl.SSLError as error:
            match error:
                case ssl.SSLCertVerificationError():
                    reason = f"its certificate is not accepted: {error.verify_message}"
                case ssl.SSLError(reason="PEER_DID_NOT_RETURN_A_CERTIFICATE"):
                    reason = "it presented no certificate"
                case _:
                    raise
            log.warning("rejected a %s: %s", self.other, reason)
            self._failure = error
            raise ssl.SSLWantReadError from None


class _MemberHandshake(_ClientHandshake):
    other = "member"


class _ListeningContext(ssl.SSLContext):
    """The context that an event loop listens with. It passes each connection to ``current``."""

    current: ssl.SSLContext

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """Begin a connection."""
        return self.current.wrap_bio(*arguments, **options)


class Contexts:
    """The TLS contexts of one port, whose files can be rotated while the node runs.

    OpenSSL can only add to what a context trusts, so new files need new contexts. The port listens
    with ``server`` for as long as it is open. That context switches each new connection to the
    context built from the latest files. A context resumes only its own sessions, so after a reload
    a client falls back to a full handshake, in which its certificate is checked again.

    Raises ``ConfigError``, which names the invalid file.
    """

    def __init__(self, files: Files, owner: tuple[str, ServerId] | None = None) -> None:
        self.files = files
        self._owner = owner
        self.server = _ListeningContext(ssl.PROTOCOL_TLS_SERVER)
        self.reload()

    def reload(self) -> None:
        """Reload the files for new connections.

        If they are invalid, raise ``ConfigError`` and keep the old contexts.
        """
        stamp = self.files.stamp()
        accepting = _context(ssl.PROTOCOL_TLS_SERVER, self.files)
        connecting = _context(ssl.PROTOCOL_TLS_CLIENT, self.files)
        if self._owner is not None:
            check_names(self.files.cert, *self._owner)
            check_accepted(accepting, connecting, self.files)
        validities = list(_validities(self.files, for_client_port=self._owner is None))
        accepting.sslobject_class = _MemberHandshake if self._owner else _ClientHandshake
        self.server.current = accepting
        self.client = connecting
        """Used for each new connection to another member."""
        self.stamp = stamp
        self.validities = validities
        """The validity periods of everything that this node presents or trusts."""


def _context(protocol: int, files: Files) -> ssl.SSLContext:
    """Create a context for TLS 1.2 or later. With a CA, the peer needs a certificate from it."""
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = False  # ``names_member`` checks the member's URI instead
    context.verify_mode = ssl.CERT_NONE if files.cacert is None else ssl.CERT_REQUIRED
    _load(context, files)
    return context


def _load(context: ssl.SSLContext, files: Files) -> None:
    try:
        context.load_cert_chain(files.cert, files.key, password="")  # never prompt for one
    except (OSError, ssl.SSLError) as error:
        reason = _reason(error, files.cert, files.key)
        raise ConfigError(
            f"certificate {files.cert} and key {files.key} cannot be used: {reason}"
        ) from None
    if files.cacert is None:
        return
    try:
        context.load_verify_locations(files.cacert)
        if b"BEGIN X509 CRL" in files.cacert.read_bytes():
            context.verify_flags |= ssl.VerifyFlags.VERIFY_CRL_CHECK_LEAF
    except (OSError, ssl.SSLError) as error:
        reason = _reason(error, files.cacert)
        raise ConfigError(f"CA file {files.cacert} cannot be used: {reason}") from None


def _reason(error: OSError, *paths: Path) -> str:
    if isinstance(error, ssl.SSLError):
        for path in paths:
            content = path.read_bytes()
            if content[:2] in (BOM_UTF16_LE, BOM_UTF16_BE):
                return f"{path.name} is saved as UTF-16: save it as UTF-8"
            if b"ENCRYPTED" in content:
                return f"{path.name} has a passphrase, and a node cannot prompt: decrypt it"
        return {
            "KEY_VALUES_MISMATCH": "the key belongs to another certificate",
            "NO_CERTIFICATE_OR_CRL_FOUND": "there is no certificate in it",
        }.get(error.reason or "", error.reason or "it is not a PEM file")
    return error.strerror or str(error)


def for_members(settings: Settings) -> Contexts | None:
    """Load TLS between members, if it is configured. Raises ``ConfigError``."""
    if settings.peer_cert is None or settings.peer_key is None:
        return None
    files = Files(cert=settings.peer_cert, key=settings.peer_key, cacert=settings.peer_cacert)
    return Contexts(files, (settings.cluster, settings.member))


def for_clients(settings: Settings) -> Contexts | None:
    """Load TLS for clients, if it is configured. Raises ``ConfigError``."""
    if settings.cert is None or settings.key is None:
        return None
    return Contexts(Files(cert=settings.cert, key=settings.key, cacert=settings.cacert))


# --- Checks that other members would apply to this node's certificate ---------------------------


def check_names(path: Path, cluster: str, member: ServerId) -> None:
    """Raise ``ConfigError`` unless the certificate names this member."""
    wanted = member_name(cluster, member)
    if wanted not in _uris(_certificates(path)[0]):
        raise ConfigError(
            f"certificate {path} does not name this member: its subject alternative names "
            f"must have the URI {wanted}"
        )


def check_accepted(accepting: ssl.SSLContext, connecting: ssl.SSLContext, files: Files) -> None:
    """Run an in-memory handshake of the node with itself. Raises ``ConfigError`` if it fails.

    OpenSSL thereby checks the certificate as other members will: its chain up to the CA, its dates,
    its revocation, and its key usage as both client and server.
    """
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = accepting.wrap_bio(to_server, to_client, server_side=True)
    client = connecting.wrap_bio(to_client, to_server)
    waiting = {"serverAuth": client, "clientAuth": server}
    while waiting:
        for usage, end in list(waiting.items()):
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLCertVerificationError as error:
                raise ConfigError(_why_not_accepted(error, usage, files)) from None
            del waiting[usage]


def _why_not_accepted(error: ssl.SSLCertVerificationError, usage: str, files: Files) -> str:
    """Describe a verification error. ``usage`` is the extended key usage that was needed."""
    match error.verify_message:
        case "unsuitable certificate purpose" | "unsupported certificate purpose":
            return (
                f"certificate {files.cert} lacks {usage} among its extended key usages: members "
                "need serverAuth and clientAuth, because each connects to the others"
            )
        case "certificate has expired" | "certificate is not yet valid" as message:
            return (
                f"certificate {files.cert}, or one that signed it: {message}; is the clock right?"
            )
        case message:
            return (
                f"certificate {files.cert} is not signed by the CA {files.cacert}, or lacks an "
                f"intermediate certificate: {message}"
            )


def _certificates(path: Path) -> list[x509.Certificate]:
    """Return the certificate chain in a file."""
    try:
        return x509.load_pem_x509_certificates(path.read_bytes())
    except OSError as error:
        raise ConfigError(f"certificate {path}: {error.strerror}") from None
    except ValueError:
        raise ConfigError(f"certificate {path} is not a PEM certificate") from None


def _validities(files: Files, *, for_client_port: bool) -> Iterator[Validity]:
    """Yield the validity periods that connections depend on, ignoring superseded CAs."""
    own = _certificates(files.cert)
    for each in own:  # a client may verify the leaf by another chain
        yield _validity(f"certificate {files.cert}", each, for_client_port and each is own[0])
    if files.cacert is None:
        return
    trusted = sorted(_certificates(files.cacert), key=lambda each: each.not_valid_after_utc)
    newest = {each.subject: each for each in trusted}
    chain = [own[-1]]
    while (signer := newest.get(chain[-1].issuer)) is not None and signer not in chain[1:]:
        chain.append(signer)
    for each in newest.values() if for_client_port else chain[1:]:  # any CA may sign for clients
        description = f"authority {each.subject.rfc4514_string()} in {files.cacert}"
        yield _validity(description, each, for_client_port and each is trusted[-1])
    lists = map(x509.load_pem_x509_crl, _revocations(files.cacert.read_bytes()))
    latest = {each.issuer: each for each in sorted(lists, key=lambda each: each.last_update_utc)}
    for revoked in latest.values():
        if revoked.next_update_utc is not None:
            description = f"revocation list in {files.cacert}"
            yield Validity(
                description, revoked.last_update_utc, revoked.next_update_utc, for_client_port
            )


def _validity(description: str, of: x509.Certificate, is_needed_by_clients: bool) -> Validity:
    return Validity(
        description, of.not_valid_before_utc, of.not_valid_after_utc, is_needed_by_clients
    )


def _uris(certificate: x509.Certificate) -> list[str]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return []
    return names.value.get_values_for_type(x509.UniformResourceIdentifier)
