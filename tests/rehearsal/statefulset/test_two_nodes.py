"""A node with a majority of the members is lost, and returns after the rebuild."""

import pytest

from lab import wait
from tests.rehearsal.statefulset.user import User

pytestmark = pytest.mark.rehearsal


def pods_behind_the_service(etcd):
    path = f"/apis/discovery.k8s.io/v1/namespaces/{etcd.namespace.name}/endpointslices"
    slices = etcd.namespace.request("GET", path)["items"]
    return [endpoint["targetRef"]["name"] for part in slices for endpoint in part.get("endpoints") or ()]


def test_a_lost_majority_stays_fenced_until_it_is_replaced(deploy, tmp_path):
    def delete_claims(manifest):
        manifest.spec["persistentVolumeClaimRetentionPolicy"] = {"whenScaled": "Delete", "whenDeleted": "Retain"}

    etcd = deploy(nodes=("node-0", "node-0", "cp-0"), policy="OrderedReady", edit=delete_claims)
    user = User(etcd, tmp_path)
    volumes = [etcd.volume(member).name for member in etcd.members]
    etcd.lab.power_off("node-0")
    wait.until(lambda: not etcd.is_serving(2), "the quorum is lost", within=60, every=1)
    user.assert_refused("node-unreachable")
    user.follow()
    assert pods_behind_the_service(etcd) == ["etcd-2"]
    user.run("check", exit=1)
    assert "pod-fenced" in user.done.problems
    replace_them = user.advised("python -m requorum recover")[2:]

    etcd.namespace.admin("delete", "pod", "etcd-1", "--force")  # This happens when a cloud deletes the node.
    etcd.start(2)
    wait.until(lambda: etcd.is_serving(2), "the deleted survivor is back", within=120, every=1)
    etcd.etcdctl(2, "put", "/app/later", "kept")
    user.keys = etcd.read_all(2, "/app/")
    etcd.lab.boot("node-0")
    wait.until(lambda: list(etcd.namespace.pods()) == ["etcd-2"], "the old pods are gone", within=300, every=1)

    user.python(*replace_them, "--confirm", user.name)
    user.assert_recovered()
    assert [etcd.volume(member).name for member in etcd.members] == volumes
