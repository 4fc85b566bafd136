"""Bring a deleted namespace back into a running control plane, with its real controllers and garbage collector."""

import base64
import json
import os
import shlex
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

from lab import Lab, kubernetes, wait, writer
from lab.kubelet import MANIFESTS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.kubeadm_clusters import (
    VERSION,
    leftovers,
    process_ids,
)
from tests.rehearsal.helpers.runbook_runs import assert_outcome, run

MANAGER = "kube-controller-manager"
SHOP = "/api/v1/namespaces/shop"
CARTS = "/apis/example.com/v1/namespaces/shop/carts"


def run_kubectl(lab: Lab, arguments: str) -> None:
    kubernetes.kubectl(lab, "cp-0", *arguments.split(), timeout=120)


def send_request(lab: Lab, path: str, body: object = None) -> dict[str, Any]:
    with closing(kubernetes.api(lab, "cp-0", timeout=30)) as client:
        return client.request("POST" if body else "GET", path, body)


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
        assert_outcome(done, exit=0, outcome="recovered", verdict="undelete")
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
        kill(lab, *options, after=At(change="StopComponents"))
        assert process_ids(lab, MANAGER, lab.hosts) == [""]
        assert kubernetes.ready(lab, "cp-0")
        undelete(*options)
