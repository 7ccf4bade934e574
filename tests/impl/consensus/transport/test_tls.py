"""TLS: a certificate must come from the right CA and must also name the member."""

import asyncio
import datetime
import shutil
import ssl
import stat
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
import uvloop
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID as Usage
from cryptography.x509.oid import NameOID

from impl.client.failover import Unreachable
from impl.consensus.config.address import Address, ConfigError
from impl.consensus.config.tls import Contexts, Files, Validity, names_member
from impl.consensus.health.checks import check_certificates
from impl.store.cli.common import ClusterAccess, tls_context
from impl.store.config.dev_certificates import make_development_certificates
from impl.store.redis.network.tls_layer import TlsLayer
from spec.state import ServerId

ONE, TWO = ServerId(1), ServerId(2)
BOTH = (Usage.SERVER_AUTH, Usage.CLIENT_AUTH)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("certificates")
    make_development_certificates(directory, "c", members=2)
    return directory


def files(directory: Path, name: str) -> Files:
    return Files(
        cert=directory / f"{name}.crt",
        key=directory / f"{name}.key",
        cacert=directory / "ca.crt",
    )


async def connect(server: ssl.SSLContext, client: ssl.SSLContext, name: str = ""):
    """Connect over loopback, and return the certificates that the server and the client see."""
    seen = asyncio.get_running_loop().create_future()

    async def serve(reader, writer) -> None:
        seen.set_result(writer.get_extra_info("peercert"))
        writer.write(b"!")
        await reader.read()
        writer.close()

    listener = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=server)
    port = listener.sockets[0].getsockname()[1]
    try:
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", port, ssl=client, server_hostname=name
        )
        await reader.readexactly(1)
        found = writer.get_extra_info("peercert")
        writer.close()
        return await seen, found
    finally:
        listener.close()
        await asyncio.sleep(0.1)  # lets the server's end of the connection close too


REFUSED = (ssl.SSLError, asyncio.IncompleteReadError, ConnectionError)


def test_members_identify_each_other_by_certificate(certificates: Path) -> None:
    one = Contexts(files(certificates, "member-1"), ("c", ONE))
    two = Contexts(files(certificates, "member-2"), ("c", TWO))
    at_server, at_client = asyncio.run(connect(one.server, two.client))
    assert names_member(at_server, "c", TWO)
    assert not names_member(at_server, "c", ONE)
    assert not names_member(at_server, "another cluster", TWO)
    assert names_member(at_client, "c", ONE)


def test_a_client_certificate_of_the_same_ca_is_not_a_member(certificates: Path) -> None:
    member = Contexts(files(certificates, "member-1"))
    client = Contexts(files(certificates, "client"))
    at_server, _ = asyncio.run(connect(member.server, client.client))
    assert not any(names_member(at_server, "c", m) for m in (ONE, TWO))
    assert not names_member(None, "c", ONE)


def test_certificate_from_another_ca_is_rejected(certificates: Path, tmp_path: Path) -> None:
    make_development_certificates(tmp_path, "c", members=1)
    member = Contexts(files(certificates, "member-1"))
    stranger = Contexts(files(tmp_path, "member-1"))
    with pytest.raises(ssl.SSLError):
        asyncio.run(connect(member.server, stranger.client))


def test_a_peer_without_a_certificate_is_rejected(certificates: Path) -> None:
    member = Contexts(files(certificates, "member-1"))
    nobody = ssl.create_default_context(cafile=certificates / "ca.crt")
    nobody.check_hostname = False
    with pytest.raises(REFUSED):
        asyncio.run(connect(member.server, nobody))


@pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_the_client_and_the_log_get_the_reason_for_a_rejected_certificate(
    certificates: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture, loop, version
) -> None:
    make_development_certificates(tmp_path, "c", members=1)
    node = Contexts(files(certificates, "member-1"))
    errors = {}
    for name, own in (("none", None), ("strange", tmp_path / "client")):
        client = ssl.create_default_context(cafile=certificates / "ca.crt")
        client.check_hostname, client.maximum_version = False, version
        if own is not None:
            client.load_cert_chain(f"{own}.crt", f"{own}.key")
        with asyncio.Runner(loop_factory=loop) as runner:
            errors[name] = runner.run(refused(node.server, client))
    assert "the node refuses: " in errors["none"]
    assert errors["strange"] == "TLS: the node refuses: unknown ca"
    assert "rejected a client: it presented no certificate" in caplog.text
    assert "its certificate is not accepted: unable to get local issuer" in caplog.text


async def refused(server: ssl.SSLContext, client: ssl.SSLContext) -> str:
    """Return the command line's error for a node that rejects its certificate."""
    listener = await asyncio.get_running_loop().create_server(
        asyncio.Protocol, "127.0.0.1", 0, ssl=server
    )
    port = listener.sockets[0].getsockname()[1]
    access = ClusterAccess(endpoints=(), tls=client)
    with pytest.raises(Unreachable) as raised:
        await access.failover(Address("127.0.0.1", port)).ask("PING")
    listener.close()
    return raised.value.causes[f"127.0.0.1:{port}"]


def copied(certificates: Path, directory: Path, name: str) -> Files:
    """Copy a node's certificate, key and CA, so that a test can replace them."""
    for source, target in ((f"{name}.crt", "own.crt"), (f"{name}.key", "own.key")):
        shutil.copy(certificates / source, directory / target)
    shutil.copy(certificates / "ca.crt", directory)
    return files(directory, "own")


def test_certificates_are_rotated_while_a_port_is_open(certificates: Path, tmp_path: Path) -> None:
    member = Contexts(copied(certificates, tmp_path, "member-1"))
    other = Contexts(files(certificates, "member-2"))
    copied(certificates, tmp_path, "member-2")
    member.reload()
    _, at_client = asyncio.run(connect(member.server, other.client))
    assert names_member(at_client, "c", TWO)
    (tmp_path / "own.key").write_text("nonsense")
    with pytest.raises(ConfigError):
        member.reload()
    asyncio.run(connect(member.server, other.client))  # the previous certificates still work


@pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize("name", ["", "localhost"], ids=["no name", "name"])
def test_removed_ca_is_no_longer_trusted_after_a_reload(
    certificates: Path, tmp_path: Path, loop, name: str
) -> None:
    make_development_certificates(tmp_path / "new", "c", members=2)
    member = Contexts(copied(certificates, tmp_path, "member-1"))
    former = Contexts(files(certificates, "member-2")).client
    current = Contexts(replace(files(tmp_path / "new", "member-2"))).client
    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(connect(member.server, former, name))
        copied(tmp_path / "new", tmp_path, "member-1")
        member.reload()
        runner.run(connect(member.server, current, name))
        with pytest.raises(REFUSED):
            runner.run(connect(member.server, former, name))
        with pytest.raises(REFUSED):  # outgoing connections reject the old CA too
            runner.run(connect(Contexts(files(certificates, "member-2")).server, member.client))


def handshake(server: ssl.SSLContext, client: ssl.SSLContext, session: ssl.SSLSession | None):
    """Do a handshake in memory; return the client's session and whether it was resumed."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    accepting = server.wrap_bio(to_server, to_client, server_side=True)
    connecting = client.wrap_bio(to_client, to_server, session=session)
    for end in [connecting, accepting] * 4:
        try:
            end.do_handshake()
        except ssl.SSLWantReadError:
            continue
    accepting.write(b"!")
    connecting.read(1)
    return connecting.session, connecting.session_reused


@pytest.mark.parametrize("tickets", [True, False])
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_an_old_tls_session_cannot_be_resumed_after_a_ca_change(
    certificates: Path, tmp_path: Path, version: ssl.TLSVersion, tickets: bool
) -> None:
    member = Contexts(copied(certificates, tmp_path, "member-1"))
    client = Contexts(files(certificates, "member-2")).client
    client.maximum_version = version
    if not tickets:
        client.options |= ssl.OP_NO_TICKET
    session, _ = handshake(member.server, client, None)
    session, is_resumed = handshake(member.server, client, session)
    assert is_resumed or not tickets
    member.reload()
    session, is_resumed = handshake(member.server, client, session)
    assert not is_resumed, "a reload leads to a full handshake"
    make_development_certificates(tmp_path / "new", "c", members=1)
    copied(tmp_path / "new", tmp_path, "member-1")
    member.reload()
    with pytest.raises(ssl.SSLError):
        handshake(member.server, client, session)


def test_development_ca_key_is_owner_only_and_never_overwritten(certificates: Path) -> None:
    assert stat.S_IMODE((certificates / "ca.key").stat().st_mode) == 0o600
    with pytest.raises(ConfigError, match="File exists"):
        make_development_certificates(certificates, "c", members=1)


def test_development_certificates_pass_the_strict_rules_of_python_3_13(certificates: Path) -> None:
    client = ssl.create_default_context(cafile=certificates / "ca.crt")
    client.verify_flags |= ssl.VERIFY_X509_STRICT
    client.load_cert_chain(certificates / "client.crt", certificates / "client.key")
    server = Contexts(files(certificates, "member-1")).server
    server.current.verify_flags |= ssl.VERIFY_X509_STRICT
    asyncio.run(connect(server, client, "localhost"))


class CertificateAuthority:
    """A test CA that signs anything."""

    def __init__(
        self, name: str, signer: CertificateAuthority | None = None, days: float = 1
    ) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        self.certificate = (signer or self).sign(self.name, self.key, ca=True, days=days)

    def sign(self, subject, key, *, ca=False, days=1, usages=None, uri="raft:c/member/1"):
        """Return a certificate that became valid two days ago."""
        now = datetime.datetime.now(datetime.UTC)
        builder = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self.name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(days=2))
            .not_valid_after(now + datetime.timedelta(days=days))
            .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True)
        )
        if not ca:
            names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri)])
            builder = builder.add_extension(names, critical=False)
        if usages:
            builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        return builder.sign(self.key, hashes.SHA256())


def pem(*certificates: x509.Certificate) -> bytes:
    return b"".join(c.public_bytes(serialization.Encoding.PEM) for c in certificates)


def issued(directory: Path, trusted, between=(), signer=None, **leaf) -> Files:
    """Write the files of member 1, which is signed by ``signer`` and trusts ``trusted``."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "leaf")])
    certificate = (signer or trusted[0]).sign(subject, key, **leaf)
    (directory / "own.crt").write_bytes(pem(certificate, *(a.certificate for a in between)))
    (directory / "own.key").write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
    )
    (directory / "ca.crt").write_bytes(pem(*(a.certificate for a in trusted)))
    return files(directory, "own")


def test_cas_can_be_rotated_one_after_the_other(tmp_path: Path) -> None:
    """Both are trusted during the rotation, in either order in the file."""
    former, current = CertificateAuthority("former"), CertificateAuthority("present")
    for signer in (former, current):
        Contexts(issued(tmp_path, (former, current), signer=signer), ("c", ONE))


def test_an_expired_certificate_behind_the_leaf_is_only_a_warning(tmp_path: Path) -> None:
    chain = [CertificateAuthority("cross-signed", days=-1)]
    contexts = Contexts(issued(tmp_path, [CertificateAuthority("root")], chain))
    problems = check_certificates(contexts.validities, time.time_ns() // 10**6)
    assert {problem.is_ready for problem in problems} == {True}


def test_raftctl_accepts_a_ca_without_key_usages_on_every_python(certificates, monkeypatch) -> None:
    strict = ssl.create_default_context()
    strict.verify_flags |= ssl.VERIFY_X509_STRICT  # the default since Python 3.13
    monkeypatch.setattr(ssl, "create_default_context", lambda cafile: strict)
    context = tls_context(certificates / "ca.crt", None, None)
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT


@pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_the_client_port_admits_only_a_complete_handshake(certificates: Path, loop) -> None:
    message = bytes(range(256)) * 4000
    contexts = Contexts(files(certificates, "member-1"))

    class Bounded(ssl.SSLObject):
        def write(self, data):
            assert len(data) <= 16 << 10, "OpenSSL would keep a buffer of this size"
            return super().write(data)

    contexts.server.current.sslobject_class = Bounded

    class Echo(asyncio.Protocol):
        def connection_made(self, transport):
            self.data_received = transport.write

    async def echo(tls, data: bytes, timeout_s: float = 60) -> bytes:
        async with await asyncio.get_running_loop().create_server(
            lambda: TlsLayer(contexts.server, Echo, timeout_s), "127.0.0.1", 0
        ) as server:
            address = server.sockets[0].getsockname()
            reader, writer = await asyncio.open_connection(*address, ssl=tls)
            try:
                writer.write(data)
                return await reader.readexactly(len(data) or 1)
            finally:
                writer.close()
                with suppress(OSError):
                    await writer.wait_closed()
                await asyncio.sleep(0.01)

    anonymous = ssl.create_default_context(cafile=certificates / "ca.crt")
    with asyncio.Runner(loop_factory=loop) as runner:
        assert runner.run(echo(contexts.client, message)) == message
        for refused in (anonymous, b"PING"), (None, b"PING plain\r\n"), (None, b"", 0.01):
            with pytest.raises((OSError, EOFError)):
                runner.run(echo(*refused))


def test_an_intermediate_ca_is_accepted(tmp_path: Path) -> None:
    root = CertificateAuthority("root")
    middle = CertificateAuthority("middle", root)
    member = Contexts(issued(tmp_path, [root], [middle], middle), ("c", ONE))
    asyncio.run(connect(member.server, member.client))
    with pytest.raises(ConfigError, match="or lacks an intermediate certificate"):
        Contexts(issued(tmp_path, [root], [], middle), ("c", ONE))


@pytest.mark.parametrize(
    ("leaf", "message"),
    [
        ({"usages": [Usage.SERVER_AUTH]}, "lacks clientAuth"),
        ({"usages": [Usage.CLIENT_AUTH]}, "lacks serverAuth"),
        ({"days": -1}, "has expired"),
        ({"uri": "raft:c/member/2"}, "must have the URI raft:c/member/1"),
        ({"signer": CertificateAuthority("stranger")}, "is not signed by the CA"),
    ],
    ids=lambda value: value if isinstance(value, str) else next(iter(value)),
)
def test_a_certificate_that_peers_would_reject_fails_at_startup(
    tmp_path: Path, leaf, message: str
) -> None:
    authority = CertificateAuthority("the right one")
    with pytest.raises(ConfigError, match=message) as raised:
        Contexts(issued(tmp_path, [authority], **leaf), ("c", ONE))
    assert "\n" not in str(raised.value)
    Contexts(issued(tmp_path, [authority], usages=BOTH), ("c", ONE))


def earliest_expiry(contexts: Contexts) -> Validity:
    return min(contexts.validities, key=lambda validity: validity.replace_by)


def test_certificate_is_due_for_replacement_with_a_tenth_of_its_lifetime_left(
    tmp_path: Path,
) -> None:
    authority = CertificateAuthority("the right one")
    between = CertificateAuthority("between", authority)  # valid from two days ago until tomorrow
    leaf = issued(tmp_path, [authority], [between], between, days=18)
    first = earliest_expiry(Contexts(leaf, ("c", ONE)))
    left = first.not_after - datetime.datetime.now(datetime.UTC)
    assert 0.99 < left / datetime.timedelta(days=1) <= 1
    assert first.not_after - first.replace_by == datetime.timedelta(days=0.3)


def revoked_by(authority: CertificateAuthority, days: float) -> bytes:
    """Return an empty revocation list that the CA issued two days ago."""
    now = datetime.datetime.now(datetime.UTC)
    builder = (
        x509.CertificateRevocationListBuilder()
        .issuer_name(authority.name)
        .last_update(now - datetime.timedelta(days=2))
        .next_update(now + datetime.timedelta(days=days))
    )
    made = builder.sign(authority.key, hashes.SHA256())
    return made.public_bytes(serialization.Encoding.PEM)


def test_the_expiry_check_covers_certificates_cas_and_revocation_lists(tmp_path: Path) -> None:
    former, current = CertificateAuthority("former"), CertificateAuthority("present", days=30)
    own = issued(tmp_path, [former, current], signer=current, days=60)
    member = "c", ONE
    assert "CN=present in" in earliest_expiry(Contexts(own, member)).description, (
        "the old CA may expire"
    )
    former_one = earliest_expiry(Contexts(own))
    assert "CN=former in" in former_one.description, "it may sign for some clients"
    assert not former_one.is_needed_by_clients
    with own.cacert.open("ab") as file:
        file.write(revoked_by(current, 9))
    assert earliest_expiry(Contexts(own, member)).description == f"revocation list in {own.cacert}"
    short = issued(tmp_path, [current], signer=current, days=3)
    assert earliest_expiry(Contexts(short)).description == f"certificate {own.cert}"
    assert earliest_expiry(Contexts(short)).is_needed_by_clients


def test_the_expiry_check_covers_the_root_above_an_intermediate_ca(tmp_path: Path) -> None:
    root = CertificateAuthority("root")
    between = CertificateAuthority("between", root, days=30)
    own = issued(tmp_path, [root, between], signer=between, days=60)
    assert "CN=root in" in earliest_expiry(Contexts(own, ("c", ONE))).description


def test_unusable_certificate_and_key_files_get_specific_errors(
    certificates: Path, tmp_path: Path
) -> None:
    own = files(certificates, "member-1")
    with pytest.raises(ConfigError, match="the key belongs to another certificate"):
        Contexts(replace(own, key=certificates / "member-2.key"))
    with pytest.raises(ConfigError, match="cannot be used"):
        Contexts(replace(own, cert=own.key))
    locked = tmp_path / "locked.key"
    key = serialization.load_pem_private_key(own.key.read_bytes(), None)
    secret = serialization.BestAvailableEncryption(b"secret")
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    locked.write_bytes(key.private_bytes(*form, secret))
    with pytest.raises(ConfigError, match=r"locked.key has a passphrase, and a node cannot prompt"):
        Contexts(replace(own, key=locked))
    utf16 = tmp_path / "utf16.crt"
    for part in ("cert", "cacert"):
        utf16.write_bytes(getattr(own, part).read_text().encode("utf-16"))
        with pytest.raises(ConfigError, match=r"utf16.crt is saved as UTF-16: save it as UTF-8"):
            Contexts(replace(own, **{part: utf16}))


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1", "::1"])
def test_development_certificates_name_every_loopback_address(certificates, host) -> None:
    server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    server.load_cert_chain(certificates / "member-1.crt", certificates / "member-1.key")
    client = ssl.create_default_context(cafile=certificates / "ca.crt")
    assert names_member(asyncio.run(connect(server, client, host))[1], "c", ONE)
