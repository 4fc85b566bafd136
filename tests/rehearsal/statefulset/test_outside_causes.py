"""Causes outside etcd are named, and the data is left alone."""

import json
from contextlib import suppress

import pytest

from lab import wait
from lab.errors import LabError
from lab.statefulset import Manifest, faults
from tests.rehearsal.statefulset.user import User

pytestmark = pytest.mark.rehearsal


def assert_refused(user, code):
    spec = user.etcd.statefulset()["spec"]
    assert f"[{code}]" in user.run("recover", exit=6)
    assert "change-intended" not in user.journals()[-1].read_text()
    assert user.etcd.statefulset()["spec"] == spec


def test_a_failed_pull_and_then_a_deleted_service(deploy, tmp_path):
    etcd = deploy()
    user = User(etcd, tmp_path)
    etcd.stop(2)
    assert_refused(user, "image-pull-failed")
    etcd.namespace.admin("delete", "service", "etcd")
    etcd.start(2)
    assert_refused(user, "dns-failed")


def test_a_probe_that_kills_etcd(deploy, tmp_path):
    etcd = deploy(members=1)
    user = User(etcd, tmp_path)

    def set_probe(probe):
        patch = {"spec": {"template": {"spec": {"containers": [{"name": "etcd", "startupProbe": probe}]}}}}
        etcd.namespace.admin("patch", "statefulset/etcd", "-p", json.dumps(patch))

    set_probe({"tcpSocket": {"port": 9}, "periodSeconds": 1, "failureThreshold": 1})
    etcd.wait_down(0)
    assert_refused(user, "probe-kills-etcd")
    set_probe(None)
    user.run("recover")
    user.assert_recovered()


def test_a_full_volume(deploy, tmp_path):
    # The kubelet may restart etcd while Requorum reads the volume. There must still be room beside its spare segment.
    etcd = deploy(members=1, volume_mib=300)
    user = User(etcd, tmp_path)
    etcd.stop(0)
    for spare in etcd.volume(0).glob("wal/*.tmp"):
        spare.unlink()
    faults.fill_volume(etcd, 0)
    etcd.start(0)

    def write_and_expect_a_crash():
        with suppress(LabError):
            etcd.fill(megabytes=80, prefix="/bulk/")
        etcd.wait_down(0, within=1)

    # etcd never serves if its start already needs a new page of the database.
    wait.until_passes(write_and_expect_a_crash, "etcd has run out of space", within=180)
    assert_refused(user, "volume-full")
    faults.make_room(etcd, 0)
    user.run("recover")
    user.assert_recovered()


def test_a_pending_claim(deploy, tmp_path):
    etcd = deploy(members=1)
    user = User(etcd, tmp_path)
    user.scale(0)
    etcd.namespace.admin("delete", "pvc", "data-etcd-0")
    spec = {
        "storageClassName": "absent",
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
    }
    etcd.namespace.request("POST", "persistentvolumeclaims", {"metadata": {"name": "data-etcd-0"}, "spec": spec})
    user.scale(1)
    assert_refused(user, "claim-pending")


def test_a_pod_with_an_empty_dir_is_never_stopped(deploy, tmp_path):
    etcd = deploy(members=1, edit=Manifest.use_empty_dir)
    user = User(etcd, tmp_path)
    faults.damage_database(etcd, 0)
    etcd.wait_down(0)
    assert_refused(user, "data-not-on-claim")


def test_the_printed_role_is_enough(deploy, tmp_path):
    etcd = deploy(members=1)
    user = User(etcd, tmp_path)
    binding = etcd.namespace.admin("get", "rolebinding", "-o", "jsonpath={.items[0].subjects[0]}").stdout
    etcd.namespace.admin("delete", "role", "--all")
    user.run("recover", exit=6)
    role = [line.strip() for line in user.output.splitlines()]
    role = [line for line in role if line.startswith(("apiVersion:", "kind:", "metadata:", "rules:", "- {"))]
    etcd.namespace.admin("apply", "-f", "-", stdin="\n".join(role))
    granted = {
        "metadata": {"name": "printed"},
        "subjects": [json.loads(binding)],
        "roleRef": {"kind": "Role", "name": "requorum-missing"},
    }
    etcd.namespace.request("POST", f"/apis/rbac.authorization.k8s.io/v1/namespaces/{user.name}/rolebindings", granted)
    faults.damage_database(etcd, 0)
    etcd.wait_down(0)
    user.run("recover")
    user.assert_recovered()


def test_a_node_that_is_down(deploy, tmp_path):
    etcd = deploy(nodes=("cp-0", "cp-0", "node-0"))
    user = User(etcd, tmp_path)
    etcd.lab.power_off("node-0")
    faults.damage_database(etcd, 1)
    etcd.wait_down(1)
    assert_refused(user, "node-unreachable")
    assert "2 of 3 members" in user.follow()
    assert etcd.read_all(1, "/app/") == user.keys
    assert "deletionTimestamp" in etcd.pod(2)["metadata"]
    old = etcd.pod(2)["metadata"]["uid"]
    etcd.lab.boot("node-0")

    def has_new_pod():
        pod = etcd.namespace.pods().get("etcd-2")
        return pod and pod["metadata"]["uid"] != old and pod["status"]["phase"] == "Running"

    wait.until(has_new_pod, "the node runs the member again", within=300, every=1)
    assert not etcd.is_serving(2)
    user.run("recover")
    user.assert_recovered()


def test_an_emptied_pod_with_a_full_volume_joins_later(deploy, tmp_path):
    etcd = deploy(volume_mib=300)
    user = User(etcd, tmp_path)
    user.scale(0)
    faults.empty_volume(etcd, 1, 2)
    faults.fill_volume(etcd, 2)
    assert "Left out etcd-2" in user.run("recover")
    assert etcd.read_all(0, "/app/") == user.keys
    faults.make_room(etcd, 2)
    user.run("recover")
    user.assert_recovered()
