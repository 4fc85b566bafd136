"""`--from-ansible` with the real ansible-inventory. No host is contacted."""

import os
import sys
from pathlib import Path

import pytest
from ansible.parsing.vault import VaultLib, VaultSecret

from requorum.cli.init.ansible import source as ansible_source
from tests.unit.cli.init.ansible_samples import INI, OPENSHIFT, VAULTED, convert, logins
from tests.unit.cli.init.conftest import Init, write


@pytest.fixture(autouse=True)
def _installed(_isolated: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ansible_source, "PROGRAM", str(Path(sys.executable).with_name("ansible-inventory")))
    monkeypatch.setenv("LC_ALL", "C.UTF-8")


def script(body: str) -> str:
    write({"dynamic": f"#!/bin/sh\n{body}\n"})
    os.chmod("dynamic", 0o755)
    return "dynamic"


@pytest.mark.parametrize(
    "text", [INI, OPENSHIFT + "[OSEv3:vars]\nopenshift_use_flannel=true\n"], ids=["plain", "openshift"]
)
def test_plain_file_gives_the_same_inventory_without_ansible(
    init: Init, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    files = {"inventory/hosts": text, "group_vars/etcd": f"ansible_become: '{{{{ x }}}}'\nansible_ssh_user: {VAULTED}"}
    listed = convert(init, files).inventory.source
    assert ansible_source.load_source(Path("inventory/hosts")).is_resolved
    os.remove("requorum.yaml")
    monkeypatch.setattr(ansible_source, "PROGRAM", "/missing")
    assert convert(init, files).inventory.source == listed


def test_directory_with_an_unreadable_file(init: Init) -> None:
    write(
        {
            "d/1": "[etcd]\nb\n",
            "d/2.yml": "etcd: {hosts: {a: }}",
            "d/3": "x CANARY",
            "d/host_vars/a": "ansible_port: 23",
        }
    )
    done = init("--from-ansible", "d", "--no-connect")
    assert logins(done.inventory) == {"b": ("b", None, None, False), "a": ("a", None, 23, False)}
    assert "could not read every file" in done.output
    assert "CANARY" not in done.output


def test_dynamic_inventory_gets_no_password(init: Init, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REQUORUM_SSH_PASSWORD", "CANARY")
    listing = '{"etcd": ["a"], "_meta": {"hostvars": {"a": {"ansible_user": "ops$REQUORUM_SSH_PASSWORD"}}}}'
    inventory = init("--from-ansible", script(f"cat <<END\n{listing}\nEND"), "--no-connect").inventory
    assert logins(inventory) == {"a": ("a", "ops", None, True)}
    assert b"ansible_inventory" not in inventory.source


@pytest.mark.parametrize(("setting", "user"), [("vault_password_file=secret", "ops"), ("ask_vault_pass=true", None)])
def test_encrypted_variables_need_a_password_file(init: Init, setting: str, user: str | None) -> None:
    vault = VaultLib().encrypt("ansible_user: ops\n", VaultSecret(b"word")).decode()
    files = {"hosts": "[etcd]\na\n", "group_vars/all": vault, "secret": "word", "ansible.cfg": f"[defaults]\n{setting}"}
    done = convert(init, files)
    assert done.inventory.host("a").ssh.user == user
    assert ("is encrypted" in done.output) == (user is None)


@pytest.mark.parametrize(
    ("body", "seconds", "says"), [("echo CANARY >&2; false", 120, "could not list"), ("sleep 600", 1, "within 1 s")]
)
def test_failure_writes_nothing(
    init: Init, monkeypatch: pytest.MonkeyPatch, body: str, seconds: int, says: str
) -> None:
    monkeypatch.setattr(ansible_source, "SECONDS", seconds)
    done = init("--from-ansible", script(body), "--no-connect")
    assert (done.exit, os.listdir()) == (4, ["dynamic"])
    assert says in done.output
    assert "CANARY" not in done.output
