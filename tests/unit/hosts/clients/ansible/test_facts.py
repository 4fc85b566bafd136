"""Reading, rejecting and writing the Ansible inventory on the control node."""

import hashlib
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from requorum.hosts.clients.ansible.changes import CopyLocalFile, EditLocalFile
from requorum.hosts.clients.ansible.facts import RECORD_NAME, Original, read
from requorum.remote import CommandEnded, ConnectionLostError, LocalRunner
from requorum.run.change import ChangeFailedError

TEXT = b"# \xe9\n[etcd]\r\na ansible_ssh_pass=hush\nb\n"


@pytest.fixture
def local() -> tuple[LocalRunner, list[CommandEnded]]:
    events: list[CommandEnded] = []
    return LocalRunner("bastion", events.append), events


@pytest.fixture
def hosts(tmp_path: Path) -> Path:
    path = tmp_path / "hosts"
    path.write_bytes(TEXT)
    path.chmod(0o640)
    return path


def replace_with_directory(path: Path) -> None:
    path.unlink()
    path.mkdir()


@pytest.mark.parametrize(
    ("modify", "aside"),
    [
        (lambda path: path.chmod(0o755), "executable"),
        (lambda path: path.write_bytes(b"#!/bin/sh\n"), "executable"),
        (lambda path: path.write_bytes(b"$ANSIBLE_VAULT;1.1;AES256\n6162\n"), "ansible-vault"),
        (lambda path: path.write_bytes(b"plugin: aws_ec2\n"), "inventory plugin"),
    ],
)
def test_a_dynamic_or_encrypted_inventory_is_not_edited(
    hosts: Path, modify: Callable[[Path], object], aside: str
) -> None:
    modify(hosts)
    found = read(hosts, hosts.parent)
    assert aside in found.manual_reason
    assert not found.error
    assert not found.editable


@pytest.mark.parametrize(
    ("modify", "wrong"),
    [
        (lambda path: path.unlink(), "cannot be read: No such file"),
        (replace_with_directory, "not a regular file"),
        (lambda path: path.write_bytes(b"[etcd]\na b\n"), "hosts:2: expected name=value"),
        (
            lambda path: path.write_bytes(b"[etcd]\na ansible_ssh_pass=hu'sh\n"),
            "found a [redacted] (No closing quotation)",
        ),
        (lambda path: path.write_bytes(b"[etcd]\na\xe9\n"), "hosts:2: expected UTF-8"),
        (lambda path: (path.parent / RECORD_NAME).write_text("{}"), "expected Requorum's record"),
    ],
)
def test_an_unreadable_inventory_is_reported(hosts: Path, modify: Callable[[Path], object], wrong: str) -> None:
    modify(hosts)
    found = read(hosts, hosts.parent)
    assert wrong in found.error
    assert found.advice


def test_the_file_and_its_saved_original_are_read(hosts: Path) -> None:
    found = read(hosts, hosts.parent)
    assert found.editable
    assert found.sha256 == hashlib.sha256(TEXT).hexdigest()
    assert found.mode == "640"
    copy = hosts.parent / "copy"
    copy.write_bytes(TEXT)
    kept = Original(str(hosts), "r1", "copy", found.sha256, "640", "0:0", ("a",))
    (hosts.parent / RECORD_NAME).write_text(kept.text())
    assert read(hosts, hosts.parent).record == kept
    copy.write_bytes(TEXT + b"#")
    assert "has changed" in read(hosts, hosts.parent).error
    copy.unlink()
    assert "original cannot be read" in read(hosts, hosts.parent).error
    (hosts.parent / RECORD_NAME).write_text(kept.text().replace(str(hosts), "/another"))
    assert read(hosts, hosts.parent).record is None


def edit(hosts: Path, after: str = "[etcd]\na ansible_ssh_pass=hush\n") -> EditLocalFile:
    return EditLocalFile("bastion", str(hosts), after, before=TEXT.decode("utf-8", "surrogateescape"))


def test_a_write_preserves_bytes_owner_mode_and_symlink(
    hosts: Path, local: tuple[LocalRunner, list[CommandEnded]]
) -> None:
    link = hosts.parent / "link"
    link.symlink_to(hosts)
    if os.geteuid() == 0:
        os.chown(hosts, 12345, 12346)
    after = TEXT.decode("utf-8", "surrogateescape").replace("b\n", "")
    change = edit(link, after)
    assert change.do(local[0]) is True
    assert change.do(local[0]) is False
    assert link.is_symlink()
    assert hosts.read_bytes() == TEXT.replace(b"b\n", b"")
    assert hosts.stat().st_mode & 0o777 == 0o640
    if os.geteuid() == 0:
        assert (hosts.stat().st_uid, hosts.stat().st_gid) == (12345, 12346)
    assert sorted(os.listdir(hosts.parent)) == ["hosts", "link"]


def test_a_file_of_any_size_is_written(hosts: Path, local: tuple[LocalRunner, list[CommandEnded]]) -> None:
    large = "[etcd]\na\n" + "# much\n" * 200_000
    edit(hosts, large).do(local[0])
    assert hosts.read_text() == large


def test_a_concurrent_edit_is_never_overwritten(hosts: Path, local: tuple[LocalRunner, list[CommandEnded]]) -> None:
    hosts.write_bytes(b"theirs")
    with pytest.raises(ChangeFailedError, match="has changed since it was read"):
        edit(hosts).do(local[0])
    assert hosts.read_bytes() == b"theirs"


def test_passwords_are_not_printed_or_journaled(hosts: Path, local: tuple[LocalRunner, list[CommandEnded]]) -> None:
    change = edit(hosts)
    change.do(local[0])
    assert "ansible_ssh_pass=[redacted]" in change.describe()
    assert "hush" not in change.describe()
    assert "hush" not in local[1][0].command
    long = edit(hosts, "[etcd]\n" + "a ansible_ssh_pass=hush\n" * 50)
    assert "aHVzaA" not in "".join(event.command for event in local[1])
    assert "hush" not in long.describe()


def test_a_copy_is_verified(hosts: Path, local: tuple[LocalRunner, list[CommandEnded]]) -> None:
    to = hosts.parent / "run/backup/ansible-inventory"
    change = CopyLocalFile("bastion", str(hosts), str(to), hashlib.sha256(TEXT).hexdigest())
    assert change.do(local[0]) is True
    assert change.do(local[0]) is False
    assert (to.read_bytes(), to.stat().st_mode & 0o777) == (TEXT, 0o640)
    other = CopyLocalFile("bastion", str(hosts), str(to) + "2", "0" * 64)
    with pytest.raises(ChangeFailedError, match="was changed by something else"):
        other.do(local[0])
    assert os.listdir(to.parent) == ["ansible-inventory"]


def test_a_script_that_does_not_end_is_killed(local: tuple[LocalRunner, list[CommandEnded]]) -> None:
    with pytest.raises(ConnectionLostError, match="was killed"):
        local[0].run("sleep 100", seconds=0.2)
