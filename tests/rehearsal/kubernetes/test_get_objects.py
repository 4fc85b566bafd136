"""A real API server stores objects, and accepts them again from `requorum get -w yaml`."""

import json
import subprocess
import sys
from pathlib import Path

from lab import Lab, kubernetes
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.kubeadm_clusters import VERSION
from tests.rehearsal.helpers.restores import back_up
from tests.rehearsal.helpers.runbook_runs import PROJECT

TEXTS = [
    "y",
    "No",
    "null",
    "1e3",
    "0o14",
    "1:30",
    "",
    "a\n---\nb\n\n",
    " a\n\tb \r\n",
    "größe\u2028\x85\x1b😀",
    "a\nb\n\n",
]
DATA = {"n": "a key that YAML may take for a boolean", **{f"text{n:02}": text for n, text in enumerate(TEXTS)}}
VERSION_OF_CART = {
    "served": True,
    "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
    "subresources": {"status": {}},
    "additionalPrinterColumns": [{"name": "Total", "type": "number", "jsonPath": ".spec.total"}],
}
CARTS = {
    "group": "example.com",
    "scope": "Namespaced",
    "names": {"plural": "carts", "kind": "Cart"},
    "versions": [{"name": name, "storage": name == "v1", **VERSION_OF_CART} for name in ("v1", "v1alpha1")],
}
DEFINITION = "/registry/apiextensions.k8s.io/customresourcedefinitions/carts.example.com"
OBJECTS = "crd/carts.example.com cart/shop secret/shop configmap/shop-a configmap/shop-b"


def kubectl(lab: Lab, arguments: str, stdin: str = "") -> str:
    return lab.run("cp-0", f"{kubernetes.KUBECTL} {arguments}", stdin=stdin, timeout=120).stdout


def create(lab: Lab, version: str, kind: str, name: str, owners: tuple = (), **fields: object) -> dict:
    metadata = {"name": name, "labels": {"on": "y"}, "annotations": {"note": "1e3"}, "ownerReferences": owners}
    body = json.dumps({"apiVersion": version, "kind": kind, "metadata": metadata, **fields})
    uid = kubectl(lab, "create -f - -o jsonpath={.metadata.uid}", body)
    return {"apiVersion": version, "kind": kind, "name": name, "uid": uid}


def read_objects(lab: Lab) -> list[dict]:
    objects = json.loads(kubectl(lab, f"get {OBJECTS} -o json"))["items"]
    for body in objects:
        body.pop("status", None)
        for field in ("uid", "resourceVersion", "creationTimestamp"):
            del body["metadata"][field]
    return objects


def get_yaml(backup: Path, prefix: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "requorum", "get", backup, prefix, "--prefix", "-w", "yaml"]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, encoding="utf-8", check=False)
    print(done.stdout, done.stderr)
    return done


def test_deleted_objects_are_created_again_from_a_backup(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION, members=1)
    wait_for_definition = "wait --for condition=established crd/carts.example.com"
    create(lab, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "carts.example.com", spec=CARTS)
    kubectl(lab, wait_for_definition)
    cart = create(lab, "example.com/v1", "Cart", "shop", spec={"total": 1e-7, "id": 2**62 + 1, "texts": TEXTS})
    create(lab, "v1", "Secret", "shop", (cart,), type="example.com/login", immutable=True, data={"a": "AP8K", "b": ""})
    create(lab, "v1", "ConfigMap", "shop-a", data=DATA)
    create(lab, "v1", "ConfigMap", "shop-b", immutable=True, binaryData={"a": "1234"})
    expected = read_objects(lab)
    del expected[2]["metadata"]["ownerReferences"]
    backup = back_up(lab, tmp_path)
    kubectl(lab, "delete secret/shop configmap/shop-a configmap/shop-b crd/carts.example.com")

    kubectl(lab, "create -f -", get_yaml(backup, DEFINITION).stdout)
    kubectl(lab, wait_for_definition)
    for resource in ("example.com/carts", "secrets", "configmaps"):
        done = get_yaml(backup, f"/registry/{resource}/default/shop")
        assert done.returncode == 0
        assert ("Cart/shop" in done.stderr) == (resource == "secrets")
        kubectl(lab, "create -f -", done.stdout)
    assert read_objects(lab) == expected

    service = get_yaml(backup, "/registry/apiregistration.k8s.io/apiservices/v1.example.com").stdout
    kubectl(lab, "create --dry-run=server -f -", service.replace("example.com", "example.org"))

    other = get_yaml(backup, "/registry/namespaces/default")
    assert (other.returncode, other.stdout) == (1, "")
    assert f"get {backup} /registry/namespaces/default -w raw | auger decode\n" in other.stderr
