"""No host key is trusted on first use, and each refusal says what to compare and how to continue."""

import pickle
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import EtcdHost
from requorum.remote import ChangedHostKeyError, Remote, UnknownHostKeyError
from requorum.remote.host_key import lookup
from requorum.run.unknown import UnreachableHost
from tests.unit.remote.loopback_sshd import NAME, Sshd, Start, fingerprint, keygen, public

Connect = Callable[[EtcdHost], Remote]


def trust(advice: str) -> None:
    """Run the command that the advice tells the operator to run on the control node."""
    subprocess.run(["sh", "-c", advice.split("run this on the control node:\n")[1]], check=True, capture_output=True)


def test_unknown_key_stops_and_the_command_given_trusts_it(sshd: Sshd, connect_to: Connect, tmp_path: Path) -> None:
    known = tmp_path / "known"
    known.touch()
    with pytest.raises(UnknownHostKeyError) as caught:
        connect_to(sshd.host(known_hosts=known)).run("true")
    error = caught.value
    assert error.host == NAME
    assert fingerprint(sshd.host_key) in error.found
    assert str(known) in error.expected
    trust(error.advice)
    assert connect_to(sshd.host(known_hosts=known)).run("echo in").stdout == "in\n"


def test_changed_key_stops_and_the_command_given_replaces_it(sshd: Sshd, connect_to: Connect, tmp_path: Path) -> None:
    known, other = tmp_path / "known", keygen(tmp_path / "other")
    known.write_text(f"[127.0.0.1]:{sshd.port} {public(other)}\n")
    with pytest.raises(ChangedHostKeyError) as caught:
        connect_to(sshd.host(known_hosts=known)).run("true")
    error = caught.value
    assert "line 1" in error.expected
    assert (
        error.found
        == f"the ssh-ed25519 key {fingerprint(sshd.host_key)} differs from the known key {fingerprint(other)}"
    )
    trust(error.advice)
    connect_to(sshd.host(known_hosts=known)).connect()


def through_jump(home: Path, jump: Sshd, known: Path) -> None:
    """Route the host through a jump host whose key is looked up in `known`."""
    (home / ".ssh/config").write_text(
        f"Host {NAME}\n  ProxyJump jump\nHost jump\n  HostName 127.0.0.1\n  Port {jump.port}\n"
        f"  IdentityFile {jump.user_key}\n  UserKnownHostsFile {known}\n"
    )


@pytest.mark.parametrize("changed", [False, True], ids=["unknown", "changed"])
def test_a_bad_jump_host_key_is_attributed_to_the_jump_host(
    sshd: Sshd, start_sshd: Start, connect_to: Connect, operator_home: Path, tmp_path: Path, changed: bool
) -> None:
    """On the target's console the fingerprint would never match."""
    known, jump = tmp_path / "known", start_sshd()
    known.write_text(f"[127.0.0.1]:{jump.port} {public(keygen(tmp_path / 'other'))}\n" if changed else "")
    through_jump(operator_home, jump, known)
    with pytest.raises(ChangedHostKeyError if changed else UnknownHostKeyError) as caught:
        connect_to(sshd.host()).run("true")
    error = caught.value
    route = f"the jump host jump (127.0.0.1 port {jump.port}), on the route to {NAME}: the ssh-ed25519 key "
    assert (error.host, error.jump) == (NAME, True)
    assert error.found.startswith(f"{route}{fingerprint(jump.host_key)}")
    assert "on the console of jump:" in error.advice
    assert pickle.loads(pickle.dumps(error)).jump  # under xdist it comes from a worker
    trust(error.advice)
    assert connect_to(sshd.host()).run("echo in").stdout == "in\n"


def test_the_survey_reports_a_bad_jump_host_key_as_a_jump_host_fault(
    sshd: Sshd, start_sshd: Start, operator_home: Path, tmp_path: Path
) -> None:
    """Nothing is known about the target, so it must not count as lost."""
    known, jump = tmp_path / "known", start_sshd()
    known.touch()
    through_jump(operator_home, jump, known)
    found = Surveyor({NAME: Remote(sshd.host(), connect_seconds=5)}, "/backup").read_or_unreachable(NAME)
    assert isinstance(found, UnreachableHost)
    assert (found.alive, found.jump) == (True, True)
    assert found.reason.startswith("the jump host jump (")


def test_a_bad_key_behind_a_jump_host_is_attributed_to_the_target(
    sshd: Sshd, start_sshd: Start, connect_to: Connect, operator_home: Path, tmp_path: Path
) -> None:
    known, jump = tmp_path / "known", start_sshd()
    known.touch()
    through_jump(operator_home, jump, jump.known_hosts)
    with pytest.raises(UnknownHostKeyError) as caught:
        connect_to(sshd.host(known_hosts=known)).run("true")
    assert (caught.value.jump, caught.value.found.startswith("the ssh-ed25519 key")) == (False, True)


def test_revoked_key_stops(sshd: Sshd, connect_to: Connect, tmp_path: Path) -> None:
    known = tmp_path / "known"
    known.write_text(f"@revoked * {public(sshd.host_key)}\n")
    with pytest.raises(ChangedHostKeyError, match="revoked"):
        connect_to(sshd.host(known_hosts=known)).connect()


def test_the_name_decides_before_the_address(sshd: Sshd, connect_to: Connect, tmp_path: Path) -> None:
    """If the address has moved to another known host, that host's key must not be accepted."""
    known = tmp_path / "known"
    other = keygen(tmp_path / "other")
    known.write_text(f"[127.0.0.1]:{sshd.port} {public(sshd.host_key)}\n[{NAME}]:{sshd.port} {public(other)}\n")
    with pytest.raises(ChangedHostKeyError):
        connect_to(sshd.host(known_hosts=known)).connect()


@pytest.mark.parametrize("line", ["{name} {key}", "[{name}]:{port} {key}", "*.example.com,!x.example.com {key} note"])
def test_known_by_name(sshd: Sshd, connect_to: Connect, tmp_path: Path, line: str) -> None:
    known = tmp_path / "known"
    known.write_text("# comment\n\n" + line.format(name=NAME, port=sshd.port, key=public(sshd.host_key)) + "\n")
    connect_to(sshd.host(known_hosts=known)).connect()


def test_hashed_entries(sshd: Sshd, connect_to: Connect, tmp_path: Path) -> None:
    known = tmp_path / "known"
    known.write_text(f"[127.0.0.1]:{sshd.port} {public(sshd.host_key)}\n")
    subprocess.run(["ssh-keygen", "-H", "-f", str(known)], check=True, capture_output=True)
    assert "127.0.0.1" not in known.read_text()
    connect_to(sshd.host(known_hosts=known)).connect()


@pytest.mark.parametrize("kind", ["rsa", "ecdsa", "ed25519"])
def test_the_known_key_type_is_negotiated(start_sshd: Start, connect_to: Connect, tmp_path: Path, kind: str) -> None:
    server = start_sshd(keys=("rsa", "ecdsa", "ed25519"))
    known = tmp_path / "known"
    known.write_text(f"[127.0.0.1]:{server.port} {public(server.directory / f'host_{kind}')}\n")
    connect_to(server.host(known_hosts=known)).connect()


def test_the_operators_known_hosts_is_the_default(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    (operator_home / ".ssh/known_hosts").write_text(sshd.known_hosts.read_text())
    connect_to(sshd.host(known_hosts=None)).connect()


def test_negated_and_damaged_lines_are_ignored(tmp_path: Path) -> None:
    known = tmp_path / "known"
    known.write_text(
        "!a.example.com,* ssh-ed25519 AAAA\na.example.com ssh-ed25519 not-base64\n@cert-authority * ssh-ed25519 AAAA\n"
        "|1|damaged|hash ssh-ed25519 AAAA\na.example.com\n"
    )
    assert lookup([known], ["a.example.com"], 22).keys == ()
    found = lookup([known], ["b.example.com"], 22)
    assert [key.line for key in found.keys] == [1]
