"""Bring a deleted namespace back into a running control plane, with its real controllers and garbage collector."""

from __future__ import annotations

import re
import shlex
import sys
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from lab import Lab, kubernetes, wait
from tests.rehearsal.conftest import Labs
from tests.rehearsal.kubeadm_clusters import COMPONENTS, VERSION, ApiLoad, assert_control_plane, create, process_ids
from tests.rehearsal.runbook_runs import Done, run_installed

pytestmark = pytest.mark.full

STAYS = 120
"""The seconds for which the objects must survive the garbage collector."""
SHOP, APPS = "/api/v1/namespaces/shop", "/apis/apps/v1/namespaces/shop"
CARTS = "/apis/example.com/v1/namespaces/shop/carts"
CORE = ("secrets", "configmaps", "serviceaccounts", "services", "persistentvolumeclaims")
LISTS = (CARTS, f"{APPS}/deployments", f"{APPS}/replicasets", *(f"{SHOP}/{one}" for one in CORE))


def _kubectl(lab: Lab, arguments: str) -> None:
    kubernetes.kubectl(lab, "cp-0", *arguments.split(), timeout=120)


def _request(lab: Lab, path: str, body: object = None) -> dict[str, Any]:
    with closing(kubernetes.api(lab, "cp-0", timeout=30)) as client:
        return client.request("POST" if body else "GET", path, body)


def _objects(lab: Lab) -> dict[str, object]:
    return {
        f"{path}/{meta['name']}": (meta["uid"], meta.get("deletionTimestamp"), one.get("spec"), one.get("data"))
        for path in LISTS
        for one in _request(lab, path)["items"]
        for meta in [one["metadata"]]
    }


def _uids(lab: Lab, resource: str) -> set[str]:
    return {one["metadata"]["uid"] for one in _request(lab, f"{SHOP}/{resource}")["items"]}


def _fill(lab: Lab) -> None:
    """Create the namespace. Its custom resource owns a ConfigMap, and has a finalizer that holds up the deletion."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "carts", "kind": "Cart"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    definition = {"metadata": {"name": "carts.example.com"}, "spec": spec}
    _request(lab, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    _kubectl(lab, "create namespace shop")
    _kubectl(lab, "-n shop create secret generic login --from-literal password=hunter2")
    _kubectl(lab, "-n shop create deployment web --image localhost/web --replicas 2")
    _kubectl(lab, "-n shop create service clusterip web --tcp 80")
    _kubectl(lab, "-n shop create service nodeport door --tcp 80 --node-port 30080")
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "volumeName": "gone"}
    _request(lab, f"{SHOP}/persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": claim})
    _kubectl(lab, "wait --for condition=established crd/carts.example.com")
    kind = {"apiVersion": "example.com/v1", "kind": "Cart"}
    cart = {**kind, "metadata": {"name": "one", "finalizers": ["example.com/hold"]}, "spec": {"apples": 3}}
    owner = {**kind, "name": "one", "uid": _request(lab, CARTS, cart)["metadata"]["uid"]}
    _request(lab, f"{SHOP}/configmaps", {"metadata": {"name": "owned", "ownerReferences": [owner]}})
    wait.until(lambda: len(_uids(lab, "pods")) == len(_uids(lab, "configmaps")) == 2, "the controllers act", 90, 0.5)


def test_a_deleted_namespace_comes_back_while_the_api_serves(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION)

    def requorum(*arguments: str) -> Done:
        done = run_installed(lab, Path(sys.prefix), tmp_path, *arguments)
        print(done.output)
        assert "hunter2" not in done.output
        return done

    _fill(lab)
    original, transient = _objects(lab), _uids(lab, "pods") | _uids(lab, "events")
    _kubectl(lab, "delete namespace shop --wait=false")
    wait.until(lambda: list(_objects(lab)) == [f"{CARTS}/one"], "only the finalizer is left", 90, 0.5)
    [line] = re.findall(r"requorum (recover .*--undelete-namespace shop.*)", requorum("history").output)
    command = [word for word in shlex.split(line) if word not in ("-i", str(lab.inventory_path))]
    command += ["--confirm", lab.record.spec.name]
    refused = requorum(*command)
    assert refused.exit != 0
    assert "still terminating" in refused.flat
    assert list(_objects(lab)) == [f"{CARTS}/one"]
    _kubectl(lab, '-n shop patch cart one --type merge -p {"metadata":{"finalizers":null}}')
    _kubectl(lab, "wait --for delete namespace/shop --timeout 100s")
    _kubectl(lab, "create service nodeport rival --tcp 80 --node-port 30080")
    del original[f"{SHOP}/services/door"]
    later = create(lab, "cp-0", "later")

    processes = [process_ids(lab, name, lab.hosts) for name in COMPONENTS]
    with ApiLoad(lab, timeout=10) as writes:
        writes.wait_for(3)
        done = requorum(*command)
        writes.wait_for(3)
    deadline = time.monotonic() + STAYS
    assert done.exit == 0
    assert writes.failures == []

    def has_stayed() -> bool:
        assert _objects(lab) == original
        return time.monotonic() > deadline

    wait.until(has_stayed, "the garbage collector has had its time", STAYS + 30, 5)
    assert _request(lab, SHOP)["status"]["phase"] == "Active"
    assert len(_uids(lab, "pods")) == 2
    assert transient.isdisjoint(_uids(lab, "pods") | _uids(lab, "events"))
    assert [process_ids(lab, name, lab.hosts) for name in COMPONENTS] == processes
    assert_control_plane(lab, later | {one.name: (one.value, one.version) for one in writes.acknowledged})
    assert "node port 30080" in done.flat
    assert "The PersistentVolume no longer exists" in done.flat
    assert "hunter2" not in done.journal.read_text(encoding="utf-8")
