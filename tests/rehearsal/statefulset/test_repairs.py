"""Repairs of a StatefulSet that has quorum, or only has to start."""

import os
import re
from contextlib import closing, suppress

import pytest

from lab.errors import LabError
from lab.statefulset import PASSWORD, faults
from tests.rehearsal.statefulset.user import User

pytestmark = pytest.mark.rehearsal


def test_two_of_five_are_replaced_under_an_approved_plan_and_with_workers(deploy, tmp_path):
    etcd = deploy(members=5)
    user = User(etcd, tmp_path)
    faults.give_wrong_id(etcd, 1)
    faults.damage_database(etcd, 3)
    etcd.wait_down(1, 3)
    assert "read-only" in user.pytest("runbook", "--plan")
    user.assert_nothing_left()
    [plan] = tmp_path.glob("reports/*/*/plan.json")
    user.pytest("runbook", "-n2", f"--confirm={user.name}", f"--plan-file={plan}")
    user.assert_recovered()
    # etcd itself has written the first WAL.
    assert "receive.sh" not in user.journals()[-1].read_text()


def test_bitnamis_outdated_member_id_with_tls_and_a_password(deploy, tmp_path):
    etcd = deploy(flavour="bitnami-old", password=True, tls=True)
    user = User(etcd, tmp_path)
    with faults.crashed(etcd, 2) as [volume]:
        (volume / "data/member_id").write_text("1234abcd")
    etcd.wait_down(2)
    assert "member_id" in user.run("recover")
    user.assert_recovered()
    assert PASSWORD not in user.journals()[-1].read_text() + user.output


def test_a_password_without_a_shell(deploy, tmp_path):
    etcd = deploy(password=True)
    user = User(etcd, tmp_path)
    faults.delete_claim(etcd, 0)
    etcd.wait_down(0)
    user.run("recover")
    user.assert_recovered()
    assert PASSWORD not in user.journals()[-1].read_text() + user.output


def test_a_full_quota(deploy, tmp_path):
    etcd = deploy(past=True, edit=lambda manifest: manifest.set_env(ETCD_QUOTA_BACKEND_BYTES="4000000"))
    user = User(etcd, tmp_path)
    user.run("recover", "--preconditions")
    with closing(etcd.client(0)) as client, suppress(LabError):
        for _ in range(200):
            client.put(b"/big", os.urandom(100_000))
    user.run("check", "--json", exit=1)
    assert '"alarm-nospace"' in user.output
    assert re.search(r"\d\d revisions +/big", user.run("recover"))
    user.assert_recovered()
    assert "could not be compared" in user.pytest("checks", exit=5)  # The image has no shell to log in with.


def test_room_is_made_before_the_quota_is_full(deploy, tmp_path):
    quota = 16_000_000
    etcd = deploy(edit=lambda manifest: manifest.set_env(ETCD_QUOTA_BACKEND_BYTES=str(quota)))
    user = User(etcd, tmp_path)

    def fill_to(share):
        with closing(etcd.client(0)) as client:
            while (missing := share * quota - client.database_bytes()) > 0:
                client.put(b"/big", os.urandom(2000 + int(missing) // 40))
                client.call("/maintenance/hash")  # This commits the backend, whose size is then current.

    fill_to(0.82)
    with closing(etcd.client(0)) as client:
        revision = client.call("/maintenance/status")["header"]["revision"]
        client.call("/kv/compaction", revision=revision, physical=True)
        for _ in range(3):  # Later commits release the pages.
            client.put(b"/big", b"small")
            client.call("/maintenance/hash")
    assert "[quota-nearly-full]" in user.run("check")
    assert "Defragmented etcd-0, etcd-1, etcd-2" in user.run("recover", "--defragment")
    assert "No member is worth defragmenting" in user.run("recover", "--defragment")
    fill_to(0.952)
    assert "All old revisions are dropped" in user.run("recover")
    assert "quota-nearly-full" not in user.run("check")
    user.assert_recovered()


def test_a_full_quota_behind_a_liveness_probe(deploy, tmp_path):
    def add_probe(manifest):
        manifest.set_env(ETCD_QUOTA_BACKEND_BYTES="4000000")
        probe = {"httpGet": {"path": "/health", "port": 2379}, "initialDelaySeconds": 10, "periodSeconds": 3}
        manifest.spec["template"]["spec"]["containers"][0]["livenessProbe"] = probe

    etcd = deploy(members=1, edit=add_probe)
    user = User(etcd, tmp_path)
    with closing(etcd.client(0)) as client, suppress(LabError):
        for _ in range(200):
            client.put(b"/big", os.urandom(100_000))
    etcd.wait_down(0)
    assert "[alarm-nospace]" in user.run("check", exit=1)
    user.run("recover")
    user.assert_recovered()
    with closing(etcd.client(0)) as client:
        for _ in range(10):
            client.put(b"/big", os.urandom(100_000))


def test_a_raised_quota_reaches_pods_that_no_rollout_replaces(deploy, tmp_path):
    def limit(manifest):
        manifest.set_env(ETCD_QUOTA_BACKEND_BYTES="4000000")
        manifest.spec["updateStrategy"] = {"type": "OnDelete"}

    etcd = deploy(members=1, edit=limit)
    user = User(etcd, tmp_path)
    with suppress(LabError):
        etcd.fill(megabytes=20)
    user.keys = etcd.read_all(0, "/app/")
    assert "[quota-full]" in user.run("recover", exit=6)
    etcd.namespace.kubectl("set", "env", "statefulset/etcd", "ETCD_QUOTA_BACKEND_BYTES=100000000")
    user.spec = etcd.statefulset()["spec"]
    user.run("recover")
    user.assert_recovered()


def test_an_intact_majority_is_only_started(deploy, tmp_path):
    etcd = deploy(past=True)
    user = User(etcd, tmp_path)
    ids = {member["name"]: member["ID"] for member in etcd.member_list(0)}
    user.scale(0)
    faults.empty_volume(etcd, 0)
    assert "verdict restartable" in user.run("recover")
    user.assert_recovered()
    assert {member["name"] for member in etcd.member_list(0) if ids[member["name"]] != member["ID"]} == {"etcd-0"}
