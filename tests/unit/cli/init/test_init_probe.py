"""Detecting sudo, with real SSH servers on loopback. The sudo is a fake."""

import os
import re
from pathlib import Path

import pytest

from requorum.cli.init import command
from requorum.inventory import ssh_config
from tests.ports import free_port
from tests.unit.cli.init.conftest import Done, Init, write
from tests.unit.remote.loopback_sshd import Sshd, Start

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="the servers run commands as root or as nobody")

AS_NOBODY = 'exec setpriv --reuid=65534 /bin/bash --norc -c "$SSH_ORIGINAL_COMMAND"'
FAKE_SUDO = """\
case $SSH_ORIGINAL_COMMAND in *sudo\\ *)
  fake_sudo() {{ {}; }}
  export -f fake_sudo
  PATH=$(mktemp -d "$0.XXXXXX"):$PATH
  printf '%s\\n' '#!/bin/bash' 'fake_sudo "$@"' > "${{PATH%%:*}}/sudo"
  chmod +x "${{PATH%%:*}}/sudo"
  eval "$SSH_ORIGINAL_COMMAND"; exit
esac
"""
WORKING = FAKE_SUDO.format('while [ "$1" != -- ]; do shift; done; shift; "$@"') + AS_NOBODY
ASKING = (
    FAKE_SUDO.format('[ "$1" = -S ] && echo "${3//%%/%}" >&2 && read -r it && [ "$it" = CANARY ] && "${@:5}"')
    + AS_NOBODY
)
REFUSING = FAKE_SUDO.format("echo 'sudo: a password is required' >&2; return 1") + AS_NOBODY


def probed(init: Init, server: Sshd, variables: str = "", known_hosts: Path | None = None) -> Done:
    """Convert an inventory of the server and of a host that is down."""
    hosts = f"up ansible_port={server.port}\ndown ansible_port={free_port()}\n"
    write({"hosts": f"[etcd]\n{hosts}[etcd:vars]\nansible_host=127.0.0.1\n{variables}\n"})
    known = known_hosts or server.known_hosts
    return init("--from-ansible", "hosts", "--identity-file", server.user_key, "--known-hosts", known)


def sudo(done: Done) -> list[bool]:
    return [host.ssh.sudo for host in done.inventory.etcd.hosts]


def test_root_needs_no_sudo_whatever_ansible_says(init: Init, sshd: Sshd) -> None:
    done = probed(init, sshd, "ansible_become=true")
    assert sudo(done) == [False, False]
    assert re.search(r"down \S+ unreachable", done.output)
    assert "up: " not in done.output
    assert not any(host.lost for host in done.inventory.etcd.hosts)


def test_unprivileged_user_needs_sudo(init: Init, start_sshd: Start) -> None:
    done = probed(init, start_sshd(force=WORKING))
    assert sudo(done) == [True, True]
    assert "up: " not in done.output
    assert done.output.endswith("requorum plan -i requorum.yaml")


def test_sudo_that_wants_a_password(init: Init, start_sshd: Start) -> None:
    done = probed(init, start_sshd(force=REFUSING))
    assert sudo(done) == [True, True]
    assert re.search(r"up \S+ sudo failed .* warning up: ", done.output)
    assert done.output.endswith("requorum plan -i requorum.yaml --ask-become-pass")


def test_sudo_password_is_used_and_not_written(init: Init, start_sshd: Start, monkeypatch) -> None:
    monkeypatch.setenv("REQUORUM_BECOME_PASSWORD", "CANARY")
    done = probed(init, start_sshd(force=ASKING), "ansible_become_password=CANARY")
    assert sudo(done) == [True, True]
    assert "up: " not in done.output
    assert "CANARY" not in done.output + done.inventory.path.read_text()
    assert done.output.endswith("requorum plan -i requorum.yaml")


def test_unknown_host_key_does_not_prevent_the_file(init: Init, sshd: Sshd) -> None:
    write({"empty": ""})
    done = probed(init, sshd, "ansible_become=true", Path("empty"))
    assert sudo(done) == [True, True]
    assert re.search(r"up \S+ the login failed .* warning up: ", done.output)
    assert "SHA256:" in done.output
    assert Path("empty").read_text() == ""


def test_local_user_is_tried_if_the_default_is_refused(
    init: Init, sshd: Sshd, operator_home: Path, monkeypatch
) -> None:
    monkeypatch.setattr(ssh_config, "DEFAULT_USER", "no-such-user")
    monkeypatch.setattr(command, "current_user", lambda: "root")
    assert [host.ssh.user for host in probed(init, sshd).inventory.etcd.hosts] == ["root", "root"]


def test_from_host_that_is_down_writes_nothing(init: Init) -> None:
    done = init("--from-host", f"127.0.0.1:{free_port()}")
    assert (done.exit, os.listdir()) == (1, [])
    assert "could not be read from 127.0.0.1" in done.output


def test_missing_ssh_client(init: Init, sshd: Sshd, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(Path.cwd()))
    done = probed(init, sshd)
    assert (done.exit, os.listdir()) == (4, ["hosts"])
    assert "add --no-connect" in done.output
    assert len(init("--from-ansible", "hosts", "--no-connect").inventory.etcd.hosts) == 2
