"""Rebuilds of a StatefulSet from its volumes or from a snapshot."""

import shutil
from contextlib import closing

import pytest

from lab import wait
from lab.statefulset import faults, find_lost_writes, writing
from tests.rehearsal.statefulset.user import User

pytestmark = pytest.mark.rehearsal


def test_a_single_damaged_member_keeps_its_users_and_leases(deploy, tmp_path):
    etcd = deploy(members=1, flavour="bitnami-new", password=True)
    with closing(etcd.client(0)) as client:
        client.put(b"/app/leased", b"x", client.grant(3600))
    etcd.etcdctl(0, "role", "add", "reader")
    user = User(etcd, tmp_path)
    faults.damage_database(etcd, 0)
    etcd.wait_down(0)
    user.run("recover")
    user.assert_recovered()
    assert "reader" in etcd.etcdctl(0, "role", "list").stdout
    assert "true" in etcd.etcdctl(0, "auth", "status").stdout
    assert "found 1 leases" in etcd.etcdctl(0, "lease", "list").stdout


@pytest.mark.parametrize("past", [True, False])
def test_a_restore_with_a_bump_is_not_repeated(deploy, tmp_path, past):
    etcd = deploy(members=1, past=past)
    user = User(etcd, tmp_path)
    user.run("backup")
    [backup] = [str(manifest.parent) for manifest in tmp_path.glob("backups/*/manifest.json")]
    etcd.etcdctl(0, "del", "--prefix", "/app/")
    assert "[restore-would-lose-data]" in user.run("recover", "--restore", backup, exit=6)
    user.follow()
    user.assert_recovered()
    if not past:  # A witness has already written to the restored cluster.
        assert "nothing to do" in user.run("recover", "--restore", backup, "--accept-loss")
    with closing(etcd.client(0)) as client:
        assert client.put(b"/later", b"x") > 10**9
    assert "[restore-already-done]" in user.run("recover", "--restore", backup, "--accept-loss", exit=6)


def test_a_rescue_without_a_wal(deploy, tmp_path):
    etcd = deploy(members=1)
    user = User(etcd, tmp_path)
    user.scale(0)
    shutil.rmtree(etcd.volume(0) / "wal")
    assert "[replay-would-lose-data]" in user.run("recover", "--rescue", exit=6)
    user.follow()
    user.assert_recovered()


def test_five_members_whose_claims_are_deleted_on_scaling(deploy, tmp_path):
    def delete_claims(manifest):
        manifest.spec["persistentVolumeClaimRetentionPolicy"] = {"whenScaled": "Delete", "whenDeleted": "Retain"}

    etcd = deploy(members=5, edit=delete_claims)
    user = User(etcd, tmp_path)
    volumes = list(map(etcd.volume, etcd.members))
    with writing(etcd) as load:
        wait.until(lambda: load.acknowledged, "the client writes", within=30)
        faults.damage_database(etcd, 0, 2, 4)
        etcd.wait_down(0, 2, 4)
    user.run("recover", "--preconditions")
    user.pytest("runbook", "-n2", f"--confirm={user.name}")
    user.assert_recovered()
    assert find_lost_writes(etcd, load) == []
    assert list(map(etcd.volume, etcd.members)) == volumes


def test_ordered_ready_with_two_deleted_claims(deploy, tmp_path):
    etcd = deploy(policy="OrderedReady")
    user = User(etcd, tmp_path)
    user.scale(0)
    etcd.namespace.admin("delete", "pvc", "data-etcd-1", "data-etcd-2")
    user.run("recover")
    user.assert_recovered()


def test_ordered_ready_after_all_pods_were_deleted(deploy, tmp_path):
    etcd = deploy(policy="OrderedReady")
    user = User(etcd, tmp_path)
    etcd.stop(0, 1, 2)  # A member that is still terminating could give the new first pod a quorum.
    etcd.start(0, 1, 2)
    assert "verdict restartable" in user.run("recover")
    user.assert_recovered()


@pytest.mark.parametrize("survivor", ["etcd-0", "etcd-1"])
def test_emptied_pods_have_bootstrapped_a_cluster(deploy, tmp_path, survivor):
    etcd = deploy()
    user = User(etcd, tmp_path)
    etcd.stop(0)
    faults.empty_volume(etcd, 1, 2)
    wait.until(lambda: etcd.is_serving(1) and etcd.is_serving(2), "the empty cluster serves", within=180, every=1)
    etcd.etcdctl(1, "put", "/app/other", "x")
    new_keys = etcd.read_all(1, "/app/")
    etcd.start(0)
    wait.until(lambda: etcd.pod(0)["status"]["phase"] == "Running", "the survivor starts", within=60, every=1)
    assert "[split-history]" in user.run("recover", exit=6)
    assert "etcd-0: revision 2, 100 keys" in user.output
    assert "loses 100 keys that only etcd-0 has" in user.output
    assert "--accept-loss" in user.run("recover", "--survivor", survivor, exit=6)
    user.run("recover", "--survivor", survivor, "--accept-loss")
    discarded = user.python(*user.advised("python -m requorum get")[2:], "--keys-only")
    assert discarded.count("/app/") >= 100 if survivor == "etcd-1" else "/app/other" in discarded
    user.python("requorum", "verify", str(user.journals()[-1].parent))
    if survivor == "etcd-1":
        user.keys = new_keys
    user.assert_recovered()


def test_the_charts_own_disaster_recovery_has_to_be_off(deploy, tmp_path):
    etcd = deploy(flavour="bitnami-old", disaster_recovery=True)
    etcd.save_periodic_snapshot()
    user = User(etcd, tmp_path)
    user.scale(0)
    assert "[chart-restores-snapshot]" in user.run("recover", exit=6)
    etcd.namespace.kubectl(*user.advised("kubectl")[1:])
    user.spec["template"] = etcd.statefulset()["spec"]["template"]
    user.run("recover")
    user.assert_recovered()
