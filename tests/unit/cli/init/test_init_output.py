"""The template, the options, and how the file is created."""

import errno
import os
from pathlib import Path

import pytest

from requorum.cli.init.command import Request, default_cluster
from requorum.inventory import load
from requorum.inventory import new_file as output
from requorum.inventory.init_errors import InitError
from tests.unit.cli.init.conftest import Init, write
from tests.unit.remote.loopback_sshd import keygen


def fail_with(code: int):
    def fail(*_: object) -> None:
        raise OSError(code, os.strerror(code))

    return fail


def test_template_is_valid_and_the_output_ends_with_the_next_command(init: Init) -> None:
    done = init()
    assert len(done.inventory.etcd.hosts) == 3
    assert done.output.endswith("Edit the file, then run: requorum plan -i requorum.yaml")
    assert os.listdir() == ["requorum.yaml"]


def test_paths_still_resolve_from_another_directory(init: Init) -> None:
    key = keygen(Path("a key: #1"))
    write({"known": "", "sub/other": ""})
    done = init("--identity-file", key, "--known-hosts", "known", "-u", "ops", "-o", "sub/my prod.yaml")
    inventory = load(Path("sub/my prod.yaml"))
    ssh = inventory.etcd.hosts[0].ssh
    assert (ssh.identity_file, ssh.known_hosts) == (key.absolute(), Path("known").absolute())
    assert (inventory.cluster, ssh.user, ssh.sudo) == ("my-prod", "ops", True)
    assert done.output.endswith("requorum plan -i 'sub/my prod.yaml'")


@pytest.mark.parametrize("name", ["no", "3.10", "0123", "null"])
def test_cluster_name_is_not_read_as_another_type(init: Init, name: str) -> None:
    assert init("--cluster", name).inventory.cluster == name


@pytest.mark.parametrize(
    ("source", "name"),
    [("hosts", "etcd"), ("eu-west.ini", "eu-west"), ("inventories/staging/hosts.yml", "staging")],
)
def test_default_cluster_name(source: str, name: str) -> None:
    write({source: ""})
    assert default_cluster(Request(Path("requorum.yaml"), Path(source))) == name


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["--identity-file", "missing"], "--identity-file: expected a private key file"),
        (["--known-hosts", "missing"], "--known-hosts: expected a known_hosts file"),
        (["--cluster", "a/b"], "--cluster: expected a name"),
        (["--user", "a b"], "--user: expected a user name"),
        (["-o", "missing/prod.yaml"], "The directory missing does not exist"),
        (["-o", "."], "is a directory"),
        (["-o", ""], "expected a path"),
        (["--group", "db"], "--group needs --from-ansible"),
        (["--from-host", "127.0.0.1", "--no-connect"], "Leave out --no-connect"),
        (["--from-host", "a@127.0.0.1", "-u", "b"], "different users"),
    ],
)
def test_wrong_option_writes_nothing(init: Init, arguments: list[str], says: str) -> None:
    done = init(*arguments)
    assert (done.exit, os.listdir()) == (4, [])
    assert says in done.output


def test_existing_file_is_refused_before_any_host_is_contacted(init: Init) -> None:
    write({"requorum.yaml": "mine"})
    done = init("--from-host", "etcd-0.invalid")
    assert (done.exit, Path("requorum.yaml").read_text()) == (4, "mine")
    assert "already exists" in done.output


@pytest.mark.parametrize("has_hard_links", [True, False])
def test_what_appears_after_the_first_check_is_not_overwritten(has_hard_links: bool, monkeypatch) -> None:
    if not has_hard_links:
        monkeypatch.setattr(os, "link", fail_with(errno.EPERM))
    write({"file": "mine"})
    Path("dangling").symlink_to("target")
    for name in ("file", "dangling"):
        with pytest.raises(InitError, match="already exists"):
            output.create(Path(name), "new")
    output.create(Path("free"), "new")
    assert sorted(os.listdir()) == ["dangling", "file", "free"]
    assert (Path("file").read_text(), Path("free").read_text()) == ("mine", "new")


def test_full_disk_leaves_no_file(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fsync", fail_with(errno.ENOSPC))
    with pytest.raises(InitError, match="No space left"):
        output.create(Path("prod.yaml"), "text")
    assert os.listdir() == []
