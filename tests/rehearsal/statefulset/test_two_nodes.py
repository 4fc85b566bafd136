"""Lost nodes, and the placement of new claims."""

import json

import pytest

from lab import wait
from lab.statefulset import faults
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
    assert "[node-unreachable]" in user.run("recover", exit=6)
    assert "cannot start etcd-0, etcd-1" in user.follow()
    assert pods_behind_the_service(etcd) == ["etcd-2"]
    assert "[pod-fenced]" in user.run("check", exit=1)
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


def test_new_claims_follow_the_spread_constraints(deploy, tmp_path):
    def spread(manifest):
        constraint = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule"}
        manifest.pod["topologySpreadConstraints"] = [constraint | {"labelSelector": manifest.spec["selector"]}]
        control_plane = {"matchExpressions": [{"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"}]}
        preferred = [{"weight": 100, "preference": control_plane}]
        manifest.pod["affinity"] = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}

    etcd = deploy(nodes=("cp-0", "node-0", "cp-0"), edit=spread)
    user = User(etcd, tmp_path)
    user.scale(0)
    etcd.namespace.admin("delete", "pvc", "data-etcd-1", "data-etcd-2")
    user.run("recover")
    user.assert_recovered()
    assert len({etcd.pod(member)["spec"]["nodeName"] for member in etcd.members}) == 2


def test_a_staged_image_is_not_started(deploy, tmp_path):
    etcd = deploy(members=1, nodes=("cp-0",))
    image = etcd.pod(0)["spec"]["containers"][0]["image"]
    patch = {"spec": {"updateStrategy": {"rollingUpdate": {"partition": 1}}}}
    etcd.namespace.admin("patch", "statefulset/etcd", "-p", json.dumps(patch))
    user = User(etcd, tmp_path)
    staged = f"{image}-staged"
    etcd.lab.run("cp-0", f"ctr -n k8s.io images tag --force {image} {staged}")
    etcd.namespace.admin("set", "image", "statefulset/etcd", f"etcd={staged}")
    faults.damage_database(etcd, 0)
    etcd.wait_down(0)
    assert "[update-staged]" in user.run("recover", exit=6)
    etcd.namespace.kubectl(*user.advised("kubectl")[1:])
    user.run("recover")
    user.assert_recovered()
