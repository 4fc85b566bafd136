"""testinfra's modules run their commands through a Remote."""

from pathlib import Path

import pytest
import testinfra

from requorum.remote import CommandEnded, Remote, RemoteError
from requorum.remote.testinfra import TestinfraHost


def test_modules(remote: Remote, reported: list[CommandEnded]) -> None:
    host = TestinfraHost(remote)
    assert host.file("/etc/passwd").exists
    assert host.file("/etc/passwd").user == "root"
    assert "root:" in host.file("/etc/passwd").content_string
    assert not host.file("/no/such file's").exists
    assert host.package("openssh-server").is_installed
    assert host.user("root").uid == 0
    assert host.process.filter(comm="sshd")
    assert host.check_output("echo %s", "it's") == "it's"
    assert host.exists("bash")
    assert all(event.host == remote.name for event in reported)
    assert host.backend.get_pytest_id() == f"requorum://{remote.name}"
    assert isinstance(host, testinfra.host.Host)


def test_only_systemd_answers_for_a_service(remote: Remote) -> None:
    service = TestinfraHost(remote).service("no-such-service")
    if Path("/run/systemd/system").is_dir():
        assert not service.is_running
    else:
        with pytest.raises(AssertionError, match="systemctl is-active no-such-service"):
            _ = service.is_running


def test_results(remote: Remote) -> None:
    host = TestinfraHost(remote)
    result = host.run(r"printf 'caf\351'; echo err >&2; exit 4")
    assert (result.rc, result.stdout, result.stdout_bytes, result.stderr) == (4, "caf\\xe9", b"caf\xe9", "err\n")
    assert host.run("echo é").stdout == "é\n"
    with pytest.raises(AssertionError):
        host.check_output("false")


def test_sudo_never_prompts(remote: Remote) -> None:
    backend = TestinfraHost(remote).backend
    assert backend.get_sudo_command("id -u", None) == "sudo -n -- /bin/sh -c 'id -u'"
    assert backend.get_sudo_command("id -u", "etcd") == "sudo -n -u etcd -- /bin/sh -c 'id -u'"


def test_remote_errors_are_raised(remote: Remote, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("requorum.remote.testinfra.COMMAND_SECONDS", 0.5)
    with pytest.raises(RemoteError, match="to end within"):
        TestinfraHost(remote).run("sleep 20")
