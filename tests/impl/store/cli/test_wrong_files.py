"""A file that is not what it should be gets a message that names the cause."""

import bz2
import gzip
import lzma
import os
import ssl
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from impl.store.config.dev_certificates import make_development_certificates
from tests.impl.store.cli.test_cli_errors import run
from tests.impl.store.server.test_reloading import renew

NODE = "config", "check", "--member", "1", "--members", "1=127.0.0.1:1", "--data-dir", "data"
AS_MEMBER = *NODE, "--peer-cacert", "ca.crt", "--peer-cert", "own.crt", "--peer-key", "own.key"
FOR_CLIENTS = *NODE, "--cert", "own.crt", "--key", "own.key"
STATUS = "status", "--endpoints", "127.0.0.1:1"
AS_RAFTCTL = *STATUS, "--cert", "own.crt", "--key", "own.key"
BACKUP = b"checked-raft saved snapshot 1\n"


@pytest.fixture(autouse=True)
def _certificates(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    make_development_certificates(tmp_path, "raft", members=1)
    renew(tmp_path, "own")


def as_der(own: bytes, _: bytes) -> bytes:
    return x509.load_pem_x509_certificate(own).public_bytes(serialization.Encoding.DER)


@pytest.mark.parametrize("words", [AS_MEMBER, FOR_CLIENTS, AS_RAFTCTL])
@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (lambda own, ca: ca + own, "if the order is reversed"),
        (lambda own, ca: own.strip() + ca, "two PEM blocks on one line"),
        (lambda own, _: own[:300], "incomplete"),
        (as_der, "if it is DER"),
    ],
)
def test_a_malformed_chain(words, content, cause) -> None:
    own = Path("own.crt")
    own.write_bytes(content(own.read_bytes(), Path("ca.crt").read_bytes()))
    code, output = run(*words)
    assert (code, cause in output) == (2, True), output


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"curve": ec.SECP256K1}, "use a key of type"),
        ({"curve": ec.SECP224R1}, "use a key of type"),
        ({"extensions": [x509.KeyUsage(False, True, *7 * [False])]}, "digitalSignature"),
    ],
)
def test_a_member_certificate_that_cannot_sign_a_handshake(changes, cause) -> None:
    renew(Path(), "own", **changes)
    code, output = run(*AS_MEMBER)
    assert (code, cause in output) == (2, True), output


def test_an_expired_client_certificate_is_a_warning() -> None:
    renew(Path(), "own", days=(-9, -1))
    code, output = run(*FOR_CLIENTS)
    assert (code, "warning: certificate own.crt has expired" in output) == (0, True), output


def test_an_encrypted_key_of_raftctl(monkeypatch) -> None:
    key = serialization.load_pem_private_key(Path("own.key").read_bytes(), None)
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    secret = serialization.BestAvailableEncryption(b"secret")
    Path("own.key").write_bytes(key.private_bytes(*form, secret))
    load = ssl.SSLContext.load_cert_chain  # OpenSSL would prompt on the terminal of the tests
    monkeypatch.setattr(ssl.SSLContext, "load_cert_chain", lambda *given: load(*given, ""))
    code, output = run(*AS_RAFTCTL)
    assert (code, "own.key has a passphrase" in output) == (2, True), output


@pytest.mark.parametrize(
    "words",
    [
        (*NODE, "--config"),
        (*NODE, "--password-file"),
        (*FOR_CLIENTS, "--cacert"),
        *((*FOR_CLIENTS, option) for option in ("--cert", "--key")),
        *((*AS_RAFTCTL, option) for option in ("--cacert", "--cert", "--key", "--password-file")),
    ],
)
def test_a_huge_file_is_not_read(words) -> None:
    with open("huge", "wb") as file:
        file.truncate(100 << 20)
    code, output = run(*words, "huge")
    assert (code, "huge is too large (100 MB)" in output) == (2, True), output


@pytest.mark.parametrize(("words", "exit_code"), [(NODE, 0), (STATUS, 3)])
@pytest.mark.parametrize(
    ("text", "cause"), [("a\r\nb\r\n", "2 lines"), (20_000 * "a", "16 KB")], ids=["lines", "long"]
)
def test_a_doubtful_password_is_a_warning(words, exit_code, text, cause) -> None:
    Path("password").write_text(text)
    code, output = run(*words, "--password-file", "password")
    assert (code, cause in output) == (exit_code, True), output


@pytest.mark.parametrize(
    ("convert", "cause"),
    [
        (gzip.compress, "compressed with gzip"),
        (bz2.compress, "compressed with bzip2"),
        (lzma.compress, "compressed with xz"),
        (lambda data: data.replace(b"\n", b"\r\n"), "CRLF"),
    ],
)
def test_a_converted_backup(convert, cause) -> None:
    Path("backup").write_bytes(convert(BACKUP))
    code, output = run("snapshot", "restore", "backup", "1=new", "--members", "1=127.0.0.1:1")
    assert (code, cause in output, Path("new").exists()) == (1, True, False), output


def test_a_backup_in_a_pipe() -> None:
    reading, writing = os.pipe()
    os.write(writing, BACKUP)
    os.close(writing)
    code, output = run("snapshot", "verify", f"/dev/fd/{reading}")
    os.close(reading)
    assert (code, "is a pipe" in output) == (1, True), output
