"""TLS in a simulation: the certificates and the handshake are real, and the data stays plain.

Encrypted records would differ from run to run, and would test only OpenSSL.
"""

import ssl
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from hashlib import sha256
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from impl.consensus.config.tls import Files, member_name
from spec.state import ServerId

VALIDITY = datetime(2000, 1, 1, tzinfo=UTC), datetime(2500, 1, 1, tzinfo=UTC)
"""It must include both the simulated time and the real one, which OpenSSL uses."""
FLIGHTS = 3
"""The most round trips of a handshake."""


def issue(directory: Path, authority: str, cluster: str, member: int) -> Files:
    """Return the files of a member's certificate from the named CA; write them if they are new."""
    name, uri = f"{authority}-{cluster}-{member}", member_name(cluster, ServerId(member))
    cert, key, cacert = (directory / f"{name}.{suffix}" for suffix in ("crt", "key", "ca"))
    if not cert.exists():
        cacert.write_bytes(_signed(authority, authority, x509.BasicConstraints(True, 0)))
        names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri)])
        cert.write_bytes(_signed(name, authority, names))
        key.write_bytes(_key(name).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return Files(cert=cert, key=key, cacert=cacert)


def _key(name: str) -> Ed25519PrivateKey:
    return Ed25519PrivateKey.from_private_bytes(sha256(name.encode()).digest())


def _signed(subject: str, issuer: str, extension: x509.ExtensionType) -> bytes:
    certificate = x509.CertificateBuilder(
        issuer_name=x509.Name.from_rfc4514_string(f"CN={issuer}"),
        subject_name=x509.Name.from_rfc4514_string(f"CN={subject}"),
        public_key=_key(subject).public_key(),
        serial_number=1,
    )
    certificate = certificate.not_valid_before(VALIDITY[0]).not_valid_after(VALIDITY[1])
    certificate = certificate.add_extension(extension, critical=False)
    return certificate.sign(_key(issuer), None).public_bytes(Encoding.PEM)


@lru_cache(maxsize=64)  # a process keeps its contexts, and reconnects often
def shake_hands(
    connecting: ssl.SSLContext | None, listening: ssl.SSLContext | None
) -> tuple[object, object]:
    """Return the certificates that the client and the server see, or raise ``OSError``."""
    if connecting is None and listening is None:
        return None, None
    if connecting is None or listening is None:
        raise ConnectionResetError("only one end uses TLS")
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = connecting.wrap_bio(to_client, to_server)
    server = listening.wrap_bio(to_server, to_client, server_side=True)
    for end in FLIGHTS * (client, server):
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return client.getpeercert(), server.getpeercert()
