"""Find a deletion with `requorum history`, and undo it with the command that is printed."""

import re
import shlex
import sys
from pathlib import Path

import pytest

from lab import Lab, kubernetes
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.helpers.restores import (
    KEYS,
    LATE_KEY,
    assert_restored,
    assert_succeeded,
    back_up,
    fill,
    keys_of,
    kill_after,
    put,
)
from tests.rehearsal.helpers.runbook_runs import run, run_installed

VENV = Path(sys.prefix)


def _undo(lab: Lab, directory: Path, deleted: str, *options: str) -> list[str]:
    """Return the arguments of the rollback that is printed for a deletion, without the inventory."""
    done = run_installed(lab, VENV, directory, "history", *options)
    print(done.output)
    assert done.exit == 0
    assert "hunter2" not in done.output
    [command] = re.findall(
        rf"^deleted +{deleted}.*\n(?:.+\n)*?.*?requorum (.*--to-revision.*)$", done.output, re.MULTILINE
    )
    return _arguments(lab, command)


def _arguments(lab: Lab, command: str) -> list[str]:
    return [word for word in shlex.split(command) if word not in ("-i", str(lab.inventory_path))]


def _forget_old_data(lab: Lab) -> None:
    moved_aside = f"find {lab.record.spec.data_dir} -mindepth 1 -maxdepth 1 ! -name member"
    lab.run(lab.hosts[0], f"rm -rf /backup/* $({moved_aside})")


def test_a_deleted_namespace_comes_back_with_its_objects(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION)

    def kubectl(arguments: str) -> str:
        return kubernetes.kubectl(lab, "cp-0", *arguments.split(), timeout=120).stdout

    kubectl("create namespace shop")
    kubectl("-n shop create secret generic login --from-literal password=hunter2")
    kubectl("-n shop create configmap settings --from-literal colour=blue")
    kubectl("-n shop create service clusterip web --tcp 80")
    listing = "-n shop get namespace/shop secret/login configmap/settings service/web -o json"
    original, kept = kubectl(listing), create(lab, "cp-0", "before")
    kubectl("delete namespace shop")
    later = create(lab, "cp-0", "later")

    command = _undo(lab, tmp_path, 'The namespace "shop"')
    assert _undo(lab, tmp_path, 'The namespace "shop", with 1 key', "--prefix", "/registry/secrets/") == command
    done = run_installed(lab, VENV, tmp_path, *command)
    print(done.output)
    assert_succeeded(done, "3 of 3 members")
    assert_control_plane(lab, kept, later)
    assert kubectl(listing) == original


@pytest.mark.bump_revision(False)
def test_a_deletion_that_no_wal_has_is_undone(labs: Labs, tmp_path: Path) -> None:
    """After a restore, only the databases have the deletion: first that of the serving member, and then the backup's."""
    lab = labs(members=1)
    original, [host] = fill(lab), lab.hosts
    lab.etcdctl(host, "del", "--prefix", KEYS.decode())
    restore = ("--restore", str(back_up(lab, tmp_path / "backups")))
    assert_succeeded(run(lab, *restore, "--accept-loss"))
    _forget_old_data(lab)

    _, *arguments = _undo(lab, tmp_path, r"\d+ keys with the prefix")
    planned = run(lab, "--plan", *arguments)
    assert "history inside the base" in planned.flat
    put(lab, host, LATE_KEY, b"written after the plan")
    approved = (*arguments, "--plan-file", str(planned.folder))
    kill_after(lab, "MoveAside", *approved)
    assert_succeeded(run(lab, *approved))
    assert_restored(lab, original)

    _forget_old_data(lab)
    put(lab, host, LATE_KEY, b"unwanted")
    assert_succeeded(run_installed(lab, VENV, tmp_path, *_undo(lab, tmp_path, r"\d+ keys with the prefix", *restore)))
    assert_restored(lab, original)


def test_an_undelete_finds_compacted_keys_in_the_past_of_a_backup(labs: Labs, tmp_path: Path) -> None:
    lab = labs(members=1)
    original, [host] = fill(lab), lab.hosts
    lab.etcdctl(host, "del", "--prefix", KEYS.decode())
    assert_succeeded(run(lab, "--restore", str(back_up(lab, tmp_path / "backups")), "--accept-loss"))
    _forget_old_data(lab)
    revision = put(lab, host, b"later", b"x")
    lab.etcdctl(host, "snapshot", "save", "/backup/nightly.db")
    lab.etcdctl(host, "compact", "--physical", str(revision))

    listed = run_installed(lab, VENV, tmp_path, "history", "--limit", "1").output
    [command] = re.findall(r"requorum (.*--from-revision.*)", listed)
    done = run_installed(lab, VENV, tmp_path, *_arguments(lab, command))
    assert done.exit == 0, done.output
    wanted = {key: one.value for key, one in original.keys.items()}
    assert {key: one.value for key, one in keys_of(lab, host).items()} == wanted
