"""Bring a deleted namespace back into a running control plane, with its real controllers and garbage collector."""

import base64
import json
import os
import re
import shlex
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from lab import Lab, kubernetes, wait, writer
from lab.api_writer import as_objects
from lab.kubelet import MANIFESTS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.kubeadm_clusters import (
    COMPONENTS,
    VERSION,
    api_load,
    assert_control_plane,
    create,
    leftovers,
    process_ids,
)
from tests.rehearsal.helpers.namespaces import APPS, CARTS, SHOP, run_kubectl, send_request
from tests.rehearsal.helpers.restores import kill_after
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, run, run_installed

MANAGER = "kube-controller-manager"
STAYS = 120
"""The seconds for which the objects must survive the garbage collector."""
CORE = ("secrets", "configmaps", "serviceaccounts", "services", "persistentvolumeclaims")
LISTS = (CARTS, f"{APPS}/deployments", f"{APPS}/replicasets", *(f"{SHOP}/{one}" for one in CORE))


def _objects(lab: Lab) -> dict[str, object]:
    return {
        f"{path}/{meta['name']}": (meta["uid"], meta.get("deletionTimestamp"), one.get("spec"), one.get("data"))
        for path in LISTS
        for one in send_request(lab, path)["items"]
        for meta in [one["metadata"]]
    }


def _uids(lab: Lab, resource: str) -> set[str]:
    return {one["metadata"]["uid"] for one in send_request(lab, f"{SHOP}/{resource}")["items"]}


def _define_carts(lab: Lab) -> None:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "carts", "kind": "Cart"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    definition = {"metadata": {"name": "carts.example.com"}, "spec": spec}
    send_request(lab, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    with closing(kubernetes.api(lab, "cp-0", timeout=30)) as client:
        wait.until(lambda: client.send("GET", CARTS)[0] == 200, "the API serves the carts", 60, 0.2)


def _fill(lab: Lab) -> None:
    """Create the namespace. Its custom resource owns a ConfigMap, and has a finalizer that holds up the deletion."""
    _define_carts(lab)
    run_kubectl(lab, "create namespace shop")
    run_kubectl(lab, "-n shop create secret generic login --from-literal password=hunter2")
    run_kubectl(lab, "-n shop create deployment web --image localhost/web --replicas 2")
    run_kubectl(lab, "-n shop create service clusterip web --tcp 80")
    run_kubectl(lab, "-n shop create service nodeport door --tcp 80 --node-port 30080")
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "volumeName": "gone"}
    send_request(lab, f"{SHOP}/persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": claim})
    kind = {"apiVersion": "example.com/v1", "kind": "Cart"}
    cart = {**kind, "metadata": {"name": "one", "finalizers": ["example.com/hold"]}, "spec": {"apples": 3}}
    owner = {**kind, "name": "one", "uid": send_request(lab, CARTS, cart)["metadata"]["uid"]}
    send_request(lab, f"{SHOP}/configmaps", {"metadata": {"name": "owned", "ownerReferences": [owner]}})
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
    run_kubectl(lab, "delete namespace shop --wait=false")
    wait.until(lambda: list(_objects(lab)) == [f"{CARTS}/one"], "only the finalizer is left", 90, 0.5)
    [line] = re.findall(r"requorum (recover .*--undelete-namespace shop.*)", requorum("history").output)
    command = [word for word in shlex.split(line) if word not in ("-i", str(lab.inventory_path))]
    command += ["--confirm", lab.record.spec.name]
    refused = requorum(*command)
    assert refused.exit != 0
    assert "still terminating" in refused.flat
    assert list(_objects(lab)) == [f"{CARTS}/one"]
    run_kubectl(lab, '-n shop patch cart one --type merge -p {"metadata":{"finalizers":null}}')
    run_kubectl(lab, "wait --for delete namespace/shop --timeout 100s")
    run_kubectl(lab, "create service nodeport rival --tcp 80 --node-port 30080")
    del original[f"{SHOP}/services/door"]
    later = create(lab, "cp-0", "later")

    processes = {name: process_ids(lab, name, lab.hosts) for name in COMPONENTS}
    with api_load(lab, timeout=10) as writes:
        writes.wait_for(3)
        done = requorum(*command)
        writes.wait_for(3)
    deadline = time.monotonic() + STAYS
    assert done.exit == 0
    assert writes.failed == []

    def has_stayed() -> bool:
        assert _objects(lab) == original
        return time.monotonic() > deadline

    wait.until(has_stayed, "the garbage collector has had its time", STAYS + 30, 5)
    assert send_request(lab, SHOP)["status"]["phase"] == "Active"
    assert len(_uids(lab, "pods")) == 2
    assert transient.isdisjoint(_uids(lab, "pods") | _uids(lab, "events"))
    assert [name for name in COMPONENTS if process_ids(lab, name, lab.hosts) != processes[name]] == [MANAGER]
    assert "The controller manager will be stopped" in done.flat
    assert "Risk:" not in done.output
    assert_control_plane(lab, later | as_objects(writes.acknowledged))
    assert "node port 30080" in done.flat
    assert "The PersistentVolume no longer exists" in done.flat
    assert "hunter2" not in done.journal.read_text(encoding="utf-8")


def _random_text() -> str:
    return base64.b64encode(os.urandom(32)).decode()


def _encrypt_secrets(lab: Lab) -> None:
    """Restart the API server with a key, which is in a directory that its pod has mounted already."""
    path, manifest = "/etc/kubernetes/pki/encryption.json", f"{MANIFESTS}/kube-apiserver.yaml"
    providers = [{"aescbc": {"keys": [{"name": "one", "secret": _random_text()}]}}, {"identity": {}}]
    configuration = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": providers}],
    }
    [before] = process_ids(lab, "kube-apiserver", ["cp-0"])
    lab.run(
        "cp-0",
        f"echo {shlex.quote(json.dumps(configuration))} > {path} && "
        f"sed 's,^\\( *- \\)kube-apiserver$,&\\n\\1--encryption-provider-config={path},' {manifest} > {MANIFESTS}/.new && "
        f"grep -q encryption-provider {MANIFESTS}/.new && mv {MANIFESTS}/.new {manifest}",
    )
    wait.until(
        lambda: before not in process_ids(lab, "kube-apiserver", ["cp-0"])[0].split(), "the API server ends", 90, 0.5
    )
    kubernetes.wait_ready(lab)


def _secret(name: str, cart: dict[str, Any]) -> dict[str, Any]:
    owner = {"apiVersion": "example.com/v1", "kind": "Cart", "name": "one", "uid": cart["metadata"]["uid"]}
    return {"metadata": {"name": name, "ownerReferences": [owner]}, "data": {"password": _random_text()}}


@contextmanager
def _operator(lab: Lab) -> Iterator[None]:
    """Run a controller that gives the cart a new password whenever it has none. The API refuses a second one."""
    ended = threading.Event()

    def reconcile() -> None:
        with closing(kubernetes.api(lab, "cp-0", timeout=30)) as client:
            while not ended.wait(0.02):
                status, cart = client.send("GET", f"{CARTS}/one")
                if status == 200 and client.send("GET", f"{SHOP}/secrets/password")[0] == 404:
                    client.send("POST", f"{SHOP}/secrets", _secret("password", json.loads(cart)))

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(reconcile)
        try:
            yield
        finally:
            ended.set()
        running.result()


def test_an_encrypted_password_is_back_before_its_operator_misses_it(labs: Labs) -> None:
    """The cart owns more Secrets than fit in one transaction. First its namespace is deleted, and then only the cart."""
    lab = labs(topology="kubeadm", kubernetes=VERSION, members=1)

    def secrets() -> dict[str, object]:
        found = send_request(lab, f"{SHOP}/secrets")["items"]
        return {one["metadata"]["name"]: (one["metadata"]["uid"], one["data"]) for one in found}

    def undelete(*options: str) -> None:
        done = run(lab, *options)
        print(done.output)
        says = ["The controller manager will be stopped"]
        assert_outcome(done, exit=0, outcome="recovered", verdict="undelete", says=says)
        assert "another UID" not in done.flat
        assert secrets() == original
        assert leftovers(lab, lab.hosts) == []

    _encrypt_secrets(lab)
    _define_carts(lab)
    run_kubectl(lab, "create namespace shop")
    cart = send_request(lab, CARTS, {"apiVersion": "example.com/v1", "kind": "Cart", "metadata": {"name": "one"}})
    with closing(kubernetes.api(lab, "cp-0", timeout=30)) as client:
        for number in range(140):
            client.request("POST", f"{SHOP}/secrets", _secret(f"other-{number}", cart))
    with _operator(lab):
        wait.until(lambda: "password" in secrets(), "the operator creates the password", 30, 0.2)
        original, stored = secrets(), writer.read_all(lab, lab.hosts[0])[b"/registry/secrets/shop/password"]
        assert stored.value.startswith(b"k8s:enc:aescbc:")
        source = f"--from-revision={stored.mod_revision}"

        run_kubectl(lab, "delete namespace shop --timeout 110s")
        undelete("--undelete-namespace=shop", source)

        run_kubectl(lab, "-n shop delete cart one")
        wait.until(lambda: not secrets(), "the garbage collector deletes the Secrets", 120, 0.5)
        options = "--undelete=/registry/example.com/carts/shop/one", "--undelete=/registry/secrets/shop/", source
        kill_after(lab, "StopComponents", *options)
        assert process_ids(lab, MANAGER, lab.hosts) == [""]
        assert kubernetes.ready(lab, "cp-0")
        undelete(*options)
