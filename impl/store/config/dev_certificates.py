"""``dev-certs``: generates a CA and certificates for trying TLS on the local machine."""

import datetime
import ipaddress
import os
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from impl.consensus.config.address import ConfigError
from impl.consensus.config.tls import member_name
from spec.state import ServerId

type Signed = tuple[x509.Certificate, ec.EllipticCurvePrivateKey]
LOOPBACK = ipaddress.ip_address("127.0.0.1"), ipaddress.ip_address("::1")
LOCAL = x509.DNSName("localhost"), *map(x509.IPAddress, LOOPBACK)
SERVER_AND_CLIENT_AUTH = x509.ExtendedKeyUsage(
    [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
)


def make_development_certificates(directory: Path, cluster: str, members: int) -> list[Path]:
    """Write ``ca``, ``member-N`` and ``client`` certificates and keys (PEM, keys with mode 0600).

    They are valid for a year, on this machine only. Returns the files in the order of their
    creation. Raises ``ConfigError`` if one of them exists.
    """
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise ConfigError(f"{directory} cannot be created: {error.strerror}") from None
    ca = _signed(f"development authority of {cluster}")
    written = _write(directory, "ca", ca)
    numbers = range(1, members + 1)
    names = {f"member-{number}": member_name(cluster, ServerId(number)) for number in numbers}
    for name, uri in {**names, "client": f"raft:{cluster}/client"}.items():
        written += _write(directory, name, _signed(name, ca, uri))
    return written


def _signed(name: str, ca: Signed | None = None, uri: str = "") -> Signed:
    """Return a certificate and its key; without ``ca``, a self-signed CA certificate.

    Python requires the key usage extension and both key identifiers (RFC 5280, 4.2.1.1 to 4.2.1.3).
    """
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    issuer, signer = (ca[0].subject, ca[1]) if ca else (subject, key)
    now = datetime.datetime.now(datetime.UTC)
    signs = ca is None
    use = x509.KeyUsage(not signs, False, False, False, False, signs, signs, False, False)
    own = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    signers = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    certificate = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(minutes=5))
        .not_valid_after(now + datetime.timedelta(days=365))
        .add_extension(own, critical=False)
        .add_extension(signers, critical=False)
        .add_extension(x509.BasicConstraints(signs, 0 if signs else None), critical=True)
        .add_extension(use, critical=True)
    )
    if not signs:
        names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri), *LOCAL])
        certificate = certificate.add_extension(names, critical=False)
        certificate = certificate.add_extension(SERVER_AND_CLIENT_AUTH, critical=False)
    return certificate.sign(signer, hashes.SHA256()), key


def _write(directory: Path, name: str, signed: Signed) -> list[Path]:
    certificate, key = signed
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    public = certificate.public_bytes(serialization.Encoding.PEM)
    paths = [directory / f"{name}.crt", directory / f"{name}.key"]
    for path, data, mode in zip(paths, (public, private), (0o644, 0o600), strict=True):
        try:
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
        except OSError as error:
            raise ConfigError(f"{path} cannot be written: {error.strerror}") from None
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
    return paths
