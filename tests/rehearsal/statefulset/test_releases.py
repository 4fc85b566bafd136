"""Today's code finishes or rolls back what a release began on a StatefulSet."""

import copy
import json
from pathlib import Path

import pytest

from lab import wait
from lab.statefulset import faults
from requorum.audit.integrity.verify import Status
from tests.rehearsal.helpers.released_runs import Release, assert_fully_readable, each_release
from tests.rehearsal.statefulset.outages import await_outage_after_abort, lose_quorum, remove_one
from tests.rehearsal.statefulset.user import PROJECT, User, begins
from tests.releases import SEVENTH, SIXTH

pytestmark = pytest.mark.rehearsal


@pytest.fixture
def release(commit: str, tmp_path_factory: pytest.TempPathFactory) -> Release:
    return Release(commit, tmp_path_factory.mktemp("released"))


@pytest.fixture
def user(deploy, release: Release, tmp_path: Path) -> User:
    """A user who runs the release, which has also written the inventory."""
    return User(deploy(nodes=("cp-0",) * 3), tmp_path, checkout=release.checkout)


def upgraded(user: User) -> User:
    """Return the same user with today's code."""
    later = copy.copy(user)
    later.checkout = PROJECT
    return later


def has_installed_survivor(record: dict) -> bool:
    return record["kind"] == "change-ended" and record["step"].startswith("test_install") and record["host"] == "etcd-0"


def assert_resumed(user: User, release: Release) -> None:
    killed = user.journals()[-1].parent
    upgraded(user).run("recover")
    user.assert_recovered()
    summary = json.loads(user.journals()[-1].with_name("summary.json").read_text(encoding="utf-8"))
    assert summary["recovery"] == killed.name
    assert_fully_readable(killed, release, Status.UNSEALED)


@each_release(since=SIXTH)
def test_a_rebuild_that_the_release_began_is_aborted_or_resumed(user: User, release: Release) -> None:
    etcd = user.etcd
    lose_quorum(etcd)
    [wal] = etcd.volume(0).glob("wal/*.wal")
    inode = wal.stat().st_ino
    user.kill(user.recover_until(has_installed_survivor))
    assert wal.stat().st_ino != inode
    assert "ABORTED" in upgraded(user).run("abort")
    user.assert_nothing_left()
    assert wal.stat().st_ino == inode
    for member in etcd.members:
        assert list(etcd.volume(member).glob("requorum-*")) == []

    await_outage_after_abort(user)
    user.kill(user.recover_until(has_installed_survivor))
    assert_resumed(user, release)


@each_release(since=SIXTH)
def test_a_repair_that_the_release_began_is_resumed(user: User, release: Release) -> None:
    remove_one(user.etcd)
    user.kill(user.recover_until(begins("test_join")))
    assert_resumed(user, release)


@each_release(since=SIXTH)
def test_a_backup_of_the_release_is_restored(user: User, release: Release) -> None:
    user.run("backup", "--to=backups")
    [manifest] = user.directory.glob("backups/*/manifest.json")
    faults.empty_volume(user.etcd, 0, 1, 2)
    later = upgraded(user)
    later.pytest("runbook", f"--confirm={user.name}", f"--restore={manifest.parent}", "--accept-loss")
    later.assert_recovered()
    later.pytest("checks")


@each_release(since=SEVENTH)
def test_the_pods_that_the_release_fenced_are_replaced(deploy, release: Release, tmp_path: Path) -> None:
    """The release is killed once it has set the fence. Today's code finishes that rebuild, and later lifts the fence."""
    etcd = deploy(nodes=("node-0", "node-0", "cp-0"))
    user = User(etcd, tmp_path, checkout=release.checkout)
    etcd.lab.power_off("node-0")
    wait.until(lambda: not etcd.is_serving(2), "the quorum is lost", within=60, every=1)
    lost = ("--lost=etcd-0", "--lost=etcd-1")
    user.kill(user.recover_until(begins("test_compare_with_snapshot"), *lost))
    assert {"requorum/fence", "requorum/recovery"} <= etcd.statefulset()["metadata"]["annotations"].keys()
    later = upgraded(user)
    later.run("recover", *lost)
    assert "[pod-fenced]" in later.run("check", exit=1)
    replace_them = later.advised("python -m requorum recover")[2:]
    etcd.lab.boot("node-0")
    wait.until(lambda: list(etcd.namespace.pods()) == ["etcd-2"], "the old pods are gone", within=300, every=1)
    later.python(*replace_them, "--confirm", user.name)
    later.assert_recovered()
