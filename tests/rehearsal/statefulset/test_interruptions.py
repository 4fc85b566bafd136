"""A recovery of a StatefulSet is killed, rolled back, or disturbed by others."""

import os
import re
import signal
import threading
from contextlib import contextmanager, suppress

import pytest

from lab.errors import LabError
from tests.rehearsal.statefulset.outages import await_outage_after_abort, lose_quorum, remove_one
from tests.rehearsal.statefulset.user import User

pytestmark = pytest.mark.rehearsal


@pytest.mark.parametrize("fault", [remove_one, lose_quorum])
def test_a_kill_at_every_change(deploy, tmp_path, fault):
    """Each rerun is killed at the first change that no earlier one was killed at. The members count as one."""
    etcd = deploy()
    user = User(etcd, tmp_path)
    fault(etcd)
    killed = []

    def is_new_change(record):
        if record["kind"] != "change-intended":
            return False
        change = (record["step"].partition("[")[0], *re.sub(r"\d", "", record["shown"]).split()[:3])
        if change in killed:
            return False
        killed.append(change)
        return True

    while (process := user.recover_until(is_new_change)).poll() is None:
        user.kill(process)
    user.finish(process)
    print(f"{len(killed)} kills: {killed}")
    assert len(killed) > 10
    user.assert_recovered()


def test_a_rebuild_is_rolled_back_from_another_machine(deploy, tmp_path):
    etcd = deploy()
    user = User(etcd, tmp_path)
    lose_quorum(etcd)
    user.kill(user.recover_before("test_start_restored_cluster"))
    [old_wal] = etcd.volume(0).glob("requorum-*/old/wal/*.wal")
    inode = old_wal.stat().st_ino
    user.run("abort", "--reports=elsewhere")
    assert user.done.summary["class"] == "aborted"
    user.assert_nothing_left()
    assert (etcd.volume(0) / "wal" / old_wal.name).stat().st_ino == inode
    assert [path for member in etcd.members for path in etcd.volume(member).glob("requorum-*")] == []
    await_outage_after_abort(user)


@contextmanager
def restoring_replicas(etcd):
    """Scale the StatefulSet up every two seconds, and yield the member lists of every cluster that was seen serving."""
    path = f"/apis/apps/v1/namespaces/{etcd.namespace.name}/statefulsets/etcd"
    has_ended = threading.Event()
    member_lists = set()

    def restore():
        while not has_ended.wait(2):
            etcd.namespace.request("PATCH", path, {"spec": {"replicas": 3}})

    def watch():
        while not has_ended.wait(1):
            for member in filter(etcd.is_serving, etcd.members):
                with suppress(LabError):
                    member_lists.add(frozenset(entry["ID"] for entry in etcd.member_list(member)))

    threads = [threading.Thread(target=restore), threading.Thread(target=watch)]
    for thread in threads:
        thread.start()
    try:
        yield member_lists
    finally:
        has_ended.set()
        for thread in threads:
            thread.join()


def test_a_loop_restores_the_replicas_and_a_maintenance_pod_is_deleted(deploy, tmp_path):
    etcd = deploy()
    user = User(etcd, tmp_path)
    etcd.namespace.admin("label", "statefulset/etcd", "argocd.argoproj.io/instance=shop")
    old_ids = {entry["ID"] for entry in etcd.member_list(0)}
    lose_quorum(etcd)
    with restoring_replicas(etcd) as member_lists:
        process = user.recover_before("test_move_data_aside")
        etcd.namespace.admin("delete", "pod", "etcd-0")
        os.killpg(process.pid, signal.SIGCONT)
        assert "argocd app set shop" in user.finish(process, exit=1)
        assert user.done.failed_steps == {"move_data_aside"}
        user.run("recover")
    user.assert_recovered()
    [served] = member_lists
    assert served.isdisjoint(old_ids)
