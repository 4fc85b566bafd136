"""Host and user certificates, and agents, with the real sshd, ssh-keygen and ssh-agent."""

import base64
import getpass
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import paramiko
import pytest

from requorum.inventory import EtcdHost
from requorum.remote import ChangedHostKeyError, LoginRefusedError, Remote, RemoteError, UnknownHostKeyError
from requorum.remote.endpoint import resolve
from requorum.remote.host_key import lookup, verify
from tests.unit.remote.loopback_sshd import NAME, Sshd, Start, becomes_true, keygen, public
from tests.unit.remote.old_sshd import fake_old_sshd

Connect = Callable[[EtcdHost], Remote]
KINDS = ["ed25519", "ecdsa", "rsa"]
PAST, FUTURE = "20200101:20200102", "+52w:+53w"


def sign(ca: Path, key: Path, *options: str) -> Path:
    subprocess.run(["ssh-keygen", "-q", "-s", str(ca), "-I", "test", *options, f"{key}.pub"], check=True)
    return Path(f"{key}-cert.pub")


@pytest.fixture
def ca(tmp_path: Path) -> Path:
    return keygen(tmp_path / "ca")


@pytest.fixture
def config(operator_home: Path) -> Path:
    return operator_home / ".ssh/config"


def certified(start_sshd: Start, ca: Path, *options: str, kind: str = "ed25519") -> Sshd:
    """Start a server with a host certificate. Its known_hosts file trusts only the authority."""
    key = keygen(ca.with_name("host"), kind)
    server = start_sshd(keys=(), own_key=key, config=f"HostCertificate {sign(ca, key, '-h', *options)}")
    server.known_hosts.write_text(f"@cert-authority * {public(ca)}\n")
    return server


@pytest.mark.parametrize("kind", KINDS)
def test_a_certified_host_is_trusted(start_sshd: Start, connect_to: Connect, tmp_path: Path, kind: str) -> None:
    server = certified(start_sshd, keygen(tmp_path / "ca", kind), "-n", NAME, kind=kind)
    assert connect_to(server.host()).run("echo in").stdout == "in\n"


@pytest.mark.parametrize("options", [("-n", "127.0.0.1"), ()], ids=["for the address", "for any host"])
def test_other_valid_principals(start_sshd: Start, connect_to: Connect, ca: Path, options: tuple[str, ...]) -> None:
    assert connect_to(certified(start_sshd, ca, *options).host()).run("echo in").stdout == "in\n"


@pytest.mark.parametrize(
    ("options", "fault"),
    [
        (("-n", "other.example.com"), "is for 'other.example.com', not for etcd-0.example.com"),
        (("-n", NAME, "-V", PAST), "expired on 2020-01-0"),
        (("-n", NAME, "-V", FUTURE), "is not valid before"),
        (("-n", NAME, "-O", "critical:x@example.com"), "has critical options"),
    ],
)
def test_an_invalid_certificate_is_refused_unless_the_key_is_known(
    start_sshd: Start, connect_to: Connect, ca: Path, options: tuple[str, ...], fault: str
) -> None:
    server = certified(start_sshd, ca, *options)
    with pytest.raises(UnknownHostKeyError, match=f"its certificate {fault}"):
        connect_to(server.host()).connect()
    with server.known_hosts.open("a") as file:
        file.write(f"{NAME} {public(server.host_key)}\n")
    connect_to(server.host()).connect()


def test_an_authority_is_trusted_only_for_its_hosts(start_sshd: Start, connect_to: Connect, ca: Path) -> None:
    server = certified(start_sshd, ca, "-n", NAME)
    other = keygen(ca.with_name("other"))
    server.known_hosts.write_text(f"@cert-authority *.org {public(ca)}\n@cert-authority *.com {public(other)}\n")
    with pytest.raises(UnknownHostKeyError, match="not trusted for this host"):
        connect_to(server.host()).connect()


def test_a_signature_with_sha1_is_refused(start_sshd: Start, connect_to: Connect, tmp_path: Path) -> None:
    server = certified(start_sshd, keygen(tmp_path / "ca", "rsa"), "-n", NAME, "-t", "ssh-rsa")
    with pytest.raises(UnknownHostKeyError, match="signed with ssh-rsa"):
        connect_to(server.host()).connect()


@pytest.mark.parametrize("fault", ["is a user certificate", "has an invalid signature"])
def test_certificates_that_sshd_would_not_present(sshd: Sshd, ca: Path, tmp_path: Path, fault: str) -> None:
    file = sign(ca, keygen(tmp_path / "host"), "-n", NAME, *(["-h"] if "signature" in fault else []))
    blob = base64.b64decode(file.read_text().split()[1])
    if "signature" in fault:
        blob = blob.replace(b"test", b"best", 1)
    known = tmp_path / "known"
    known.write_text(f"@cert-authority * {public(ca)}\n")
    with pytest.raises(UnknownHostKeyError, match=fault):
        verify(resolve(sshd.host()), paramiko.Ed25519Key(data=blob), lookup([known], [NAME], 22))


@pytest.mark.parametrize("revoked", ["ca", "host", "host-cert"])
def test_a_revoked_line_overrides_the_authority(start_sshd: Start, connect_to: Connect, ca: Path, revoked: str) -> None:
    server = certified(start_sshd, ca, "-n", NAME)
    with server.known_hosts.open("a") as file:
        file.write(f"@revoked * {public(ca.with_name(revoked))}\n")
    with pytest.raises(ChangedHostKeyError, match=r"revoked in .* line 2"):
        connect_to(server.host()).connect()


def test_revoked_host_keys(start_sshd: Start, connect_to: Connect, ca: Path, config: Path) -> None:
    server, revoked = certified(start_sshd, ca, "-n", NAME, "-z", "7"), ca.with_name("revoked")
    config.write_text(f"RevokedHostKeys {revoked}\n")
    with pytest.raises(RemoteError, match="a readable list of revoked host keys"):
        connect_to(server.host()).connect()

    def revoke(serial: int) -> None:
        argv = ["ssh-keygen", "-q", "-k", "-f", str(revoked), "-s", f"{ca}.pub", "-"]
        subprocess.run(argv, input=f"serial: {serial}\n", text=True, check=True)

    revoke(8)
    connect_to(server.host()).connect()
    revoke(7)
    with pytest.raises(ChangedHostKeyError, match="revoked in"):
        connect_to(server.host()).connect()
    revoked.write_text(f"{public(server.host_key)}\n")
    with pytest.raises(ChangedHostKeyError, match="revoked in"):
        connect_to(server.host()).connect()


@pytest.mark.parametrize("marker", ["@revoked", "@cert-authority"])
def test_a_wildcard_line_does_not_hide_the_key_of_the_address(
    sshd: Sshd, connect_to: Connect, ca: Path, marker: str
) -> None:
    known = ca.with_name("known")
    known.write_text(f"{marker} * {public(ca)}\n{sshd.known_hosts.read_text()}")
    assert connect_to(sshd.host(known_hosts=known)).run("echo in").stdout == "in\n"


def test_a_key_revoked_for_the_address_is_revoked_for_the_name(sshd: Sshd, connect_to: Connect, tmp_path: Path) -> None:
    known = tmp_path / "known"
    known.write_text(f"{NAME} {public(sshd.host_key)}\n@revoked 127.0.0.1 {public(sshd.host_key)}\n")
    with pytest.raises(ChangedHostKeyError, match="revoked"):
        connect_to(sshd.host(known_hosts=known)).connect()


def test_only_the_host_key_alias_counts(sshd: Sshd, connect_to: Connect, config: Path, tmp_path: Path) -> None:
    config.write_text("HostKeyAlias shared\n")
    with pytest.raises(UnknownHostKeyError, match="echo 'shared ssh-ed25519"):
        connect_to(sshd.host()).connect()
    known = tmp_path / "known"
    known.write_text(f"shared {public(sshd.host_key)}\n")
    connect_to(sshd.host(known_hosts=known)).connect()


@pytest.fixture
def trusting(start_sshd: Start, ca: Path) -> Sshd:
    """Start a server that accepts the authority's user certificates."""
    return start_sshd(config=f"TrustedUserCAKeys {ca}.pub")


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[Path]:
    path = tmp_path / "agent"
    with subprocess.Popen(["ssh-agent", "-D", "-a", str(path)], stdout=subprocess.DEVNULL) as process:
        assert becomes_true(path.exists)
        yield path
        process.terminate()


def add(agent: Path, key: Path) -> None:
    argv = [str(shutil.which("ssh-add")), "-q", str(key)]
    subprocess.run(argv, check=True, env={"SSH_AUTH_SOCK": str(agent)})


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("place", ["next to the key", "CertificateFile", "agent", "CertificateFile, key in the agent"])
def test_login_with_a_certificate(
    trusting: Sshd, connect_to: Connect, ca: Path, config: Path, agent: Path, kind: str, place: str
) -> None:
    key = keygen(ca.with_name("user"), kind)
    file, lines = sign(ca, key, "-n", getpass.getuser()), [f"IdentityAgent {agent}"]
    if "CertificateFile" in place:
        lines.append(f"CertificateFile {file.rename(ca.with_name('elsewhere'))}")
    if "agent" in place:
        add(agent, key)
        key.unlink()
    else:
        lines.append(f"IdentityFile {key}")
    config.write_text("\n".join(lines))
    assert connect_to(trusting.host(identity_file=None)).run("echo in").stdout == "in\n"


@pytest.mark.parametrize(("release", "is_in_agent"), [("7.2p2", False), ("7.4", True), ("7.7p1 Debian-2", False)])
def test_an_rsa_certificate_logs_in_to_a_fake_of_openssh_before_7_8(
    connect_to: Connect, ca: Path, config: Path, agent: Path, release: str, is_in_agent: bool
) -> None:
    key = keygen(ca.with_name("user"), "rsa")
    sign(ca, key, "-n", "ops")
    if is_in_agent:
        add(agent, key)
        key.unlink()
        config.write_text(f"IdentityAgent {agent}\nIdentityFile {key}")
    with fake_old_sshd(ca.parent, release) as server:
        connect_to(server.host(None if is_in_agent else key)).connect()
    assert server.logins == [("ssh-rsa-cert-v01@openssh.com", "rsa-sha2-512")]


def test_a_fake_of_openssh_before_7_2_is_named_as_the_cause(connect_to: Connect, ca: Path) -> None:
    key = keygen(ca.with_name("user"), "rsa")
    sign(ca, key, "-n", "ops")
    with fake_old_sshd(ca.parent, "6.6.1") as server, pytest.raises(LoginRefusedError) as refusal:
        connect_to(server.host(key)).connect()
    assert "user-cert.pub was refused (OpenSSH before 7.2 needs an RSA signature with SHA-1" in refusal.value.found
    assert refusal.value.advice.count("Use an Ed25519 or ECDSA key") == 1


def test_an_expired_user_certificate_is_named(trusting: Sshd, connect_to: Connect, ca: Path) -> None:
    key = keygen(ca.with_name("user"))
    sign(ca, key, "-n", getpass.getuser(), "-V", PAST)
    with pytest.raises(LoginRefusedError, match=r"user-cert\.pub was refused \(the certificate expired on 2020"):
        connect_to(trusting.host(identity_file=key)).connect()


def test_a_damaged_certificate_does_not_block_its_key(start_sshd: Start, connect_to: Connect) -> None:
    server = start_sshd()
    Path(f"{server.user_key}-cert.pub").write_text("damaged\n")
    assert connect_to(server.host()).run("echo in").stdout == "in\n"


@pytest.mark.parametrize(
    ("text", "works"),
    [
        ("", True),
        ("IdentityAgent none", False),
        ("IdentityAgent $OTHER_AGENT", False),
        ("IdentitiesOnly yes", False),
        ("IdentitiesOnly yes\nIdentityFile {key}.pub", True),
    ],
)
def test_which_agent_keys_are_used(
    sshd: Sshd, connect_to: Connect, config: Path, agent: Path, monkeypatch: pytest.MonkeyPatch, text: str, works: bool
) -> None:
    add(agent, sshd.user_key)
    monkeypatch.setenv("SSH_AUTH_SOCK", str(agent))
    config.write_text(text.format(key=sshd.user_key))
    remote = connect_to(sshd.host(identity_file=None))
    if works:
        remote.connect()
    else:
        with pytest.raises(LoginRefusedError, match="no key to try"):
            remote.connect()
