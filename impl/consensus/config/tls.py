"""TLS for members and clients, and the identity checks on member certificates.

A member's certificate has the URI ``raft:CLUSTER/member/N`` among its subject alternative names. A
signature by the right CA is not enough, because the same CA may issue client certificates. So both
ends of a connection between members check that URI. Host names are not checked between members: a
member is identified by its number, wherever it runs.
"""

import logging
import re
import ssl
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from cryptography import x509

from impl.consensus.config.address import ConfigError
from impl.consensus.config.files import check_size, in_words, read_bytes, why_not_loaded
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


@dataclass(frozen=True, slots=True, kw_only=True)
class _Loaded:
    """What one version of the files contains."""

    accepting: ssl.SSLContext
    connecting: ssl.SSLContext
    validities: list[Validity]
    """The node's own certificate comes first."""


class Contexts:
    """The TLS contexts of one port, whose files can be rotated while the node runs.

    OpenSSL can only add to what a context trusts, so new files need new contexts. The port listens
    with ``server`` for as long as it is open. That context switches each new connection to the
    context built from the latest files. A context resumes only its own sessions, so after a reload
    a client falls back to a full handshake, in which its certificate is checked again.

    Raises ``ConfigError``, which names the invalid file. The client port does open with files that
    load but fail their check, since the cluster needs the node's vote all the same.
    """

    def __init__(self, files: Files, owner: tuple[str, ServerId] | None = None) -> None:
        self.files = files
        self._owner = owner
        self.server = _ListeningContext(ssl.PROTOCOL_TLS_SERVER)
        self.stamp: list[tuple[int, int, int]] = []
        """The stamp of the files that last passed their check."""
        self.defect = ""
        """Why the files with which the port has opened failed their check."""
        try:
            self.reload()
        except ConfigError as error:
            if owner is not None:
                raise
            self._use(self._load())
            self.defect = str(error)

    def reload(self) -> None:
        """Reload the files for new connections.

        If they are invalid, raise ``ConfigError`` and keep the old contexts.
        """
        stamp, loaded = self.files.stamp(), self._load()
        _check_dates(loaded.validities)
        if self._owner is None:
            _check_client_port(self.files)
        else:
            _check_member(loaded, self.files, *self._owner)
        self._use(loaded)
        self.stamp = stamp

    def _load(self) -> _Loaded:
        return _Loaded(
            accepting=_context(ssl.PROTOCOL_TLS_SERVER, self.files),
            connecting=_context(ssl.PROTOCOL_TLS_CLIENT, self.files),
            validities=_read_validities(self.files, for_client_port=self._owner is None),
        )

    def _use(self, loaded: _Loaded) -> None:
        loaded.accepting.sslobject_class = _MemberHandshake if self._owner else _ClientHandshake
        self.server.current = loaded.accepting
        self.client = loaded.connecting
        """Used for each new connection to another member."""
        self.validities = loaded.validities
        """The validity periods of everything that this node presents or trusts."""


def _context(protocol: int, files: Files) -> ssl.SSLContext:
    """Create a context for TLS 1.2 or later. With a CA, the peer needs a certificate from it."""
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = False  # ``names_member`` checks the member's URI instead
    context.verify_mode = ssl.CERT_NONE if files.cacert is None else ssl.CERT_REQUIRED
    check_size(files.cert, "certificate")
    check_size(files.key, "key")
    try:
        context.load_cert_chain(files.cert, files.key, password="")  # never prompt for one
    except OSError as error:
        reason = why_not_loaded(error, files.cert, files.key)
        raise ConfigError(
            f"certificate {files.cert} and key {files.key} cannot be used: {reason}"
        ) from None
    if files.cacert is None:
        return context
    if b"BEGIN X509 CRL" in read_bytes(files.cacert, "CA file"):
        context.verify_flags |= ssl.VerifyFlags.VERIFY_CRL_CHECK_LEAF
    try:
        context.load_verify_locations(files.cacert)
    except OSError as error:
        reason = why_not_loaded(error, files.cacert)
        raise ConfigError(f"CA file {files.cacert} cannot be used: {reason}") from None
    return context


def for_members(settings: Settings) -> Contexts | None:
    """Load TLS between members, if it is configured. Raises ``ConfigError``."""
    if settings.peer_cert is None or settings.peer_key is None:
        return None
    files = Files(cert=settings.peer_cert, key=settings.peer_key, cacert=settings.peer_cacert)
    return Contexts(files, (settings.cluster, settings.member))


# --- The checks that the other end of a connection would make -----------------------------------


def _check_dates(validities: list[Validity]) -> None:
    """Raise ``ConfigError`` if the certificate, or what all clients need, is not valid now."""
    now, own = datetime.now(UTC), validities[0]
    if now < own.not_before:
        raise ConfigError(f"{own.description} is not yet valid; is the clock right?")
    for each in validities:
        if now > each.not_after and (each is own or each.is_needed_by_clients):
            raise ConfigError(f"{each.description} has expired; is the clock right?")


def _check_member(loaded: _Loaded, files: Files, cluster: str, member: ServerId) -> None:
    """Raise ``ConfigError`` unless the other members would accept this node as that member."""
    if not names_member(_shake_hands(loaded.accepting, loaded.connecting, files), cluster, member):
        raise ConfigError(
            f"certificate {files.cert} does not name this member: its subject alternative names "
            f"must have the URI {member_name(cluster, member)}"
        )


def _check_client_port(files: Files) -> None:
    """Raise ``ConfigError`` unless a client can connect. Which CAs it trusts is not known here."""
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    _shake_hands(_context(ssl.PROTOCOL_TLS_SERVER, replace(files, cacert=None)), trusting, files)


def _shake_hands(
    accepting: ssl.SSLContext, connecting: ssl.SSLContext, files: Files
) -> Certificate | None:
    """Run a handshake in memory, and return what the client has verified. Raises ``ConfigError``.

    OpenSSL thereby checks the type of the key and, if the contexts have a CA, the chain up to it,
    its dates, its revocation, and its key usage as both client and server.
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
            except ssl.SSLError as error:
                raise ConfigError(
                    f"certificate {files.cert} fails a TLS handshake ({in_words(error)}): use a "
                    "key of type RSA, P-256, P-384, P-521 or Ed25519"
                ) from None
            del waiting[usage]
    return client.getpeercert()


def _why_not_accepted(error: ssl.SSLCertVerificationError, usage: str, files: Files) -> str:
    """Describe a verification error. ``usage`` is the extended key usage that was needed."""
    match error.verify_message:
        case "unsuitable certificate purpose" | "unsupported certificate purpose":
            return (
                f"certificate {files.cert} lacks {usage} among its extended key usages, or "
                "digitalSignature among its key usages: members need that, serverAuth and "
                "clientAuth, because each connects to the others"
            )
        case "certificate has expired" | "certificate is not yet valid" as message:
            return f"a certificate that signed {files.cert}: {message}; is the clock right?"
        case message:
            return (
                f"certificate {files.cert} is not signed by the CA {files.cacert}, or lacks an "
                f"intermediate certificate: {message}"
            )


# --- Validity periods, which the module ``ssl`` does not show -----------------------------------


def _read_validities(files: Files, *, for_client_port: bool) -> list[Validity]:
    try:
        return list(_validities(files, for_client_port=for_client_port))
    except (ValueError, x509.InvalidVersion) as error:
        names = " or ".join(map(str, filter(None, (files.cert, files.cacert))))
        raise ConfigError(f"the dates in {names} cannot be read: {error}") from None


def _certificates(path: Path) -> list[x509.Certificate]:
    return x509.load_pem_x509_certificates(read_bytes(path, "certificate"))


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
    lists = map(x509.load_pem_x509_crl, _revocations(read_bytes(files.cacert, "CA file")))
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
