"""Let the real garbage collector follow a deletion, and undo it with the command that `history` prints."""

import json
import shlex
import sys
import time
from pathlib import Path
from typing import Any

from lab import Lab, wait
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.kubeadm_clusters import VERSION
from tests.rehearsal.helpers.namespaces import APPS, CARTS, SHOP, run_kubectl, send_request
from tests.rehearsal.helpers.runbook_runs import run_installed

STAYS = 15
"""The seconds for which the objects must survive the garbage collector."""
LISTS = (f"{APPS}/deployments", f"{APPS}/replicasets", f"{SHOP}/secrets", f"{SHOP}/persistentvolumeclaims")


def _uids(lab: Lab, *paths: str) -> set[str]:
    return {one["metadata"]["uid"] for path in paths for one in send_request(lab, path)["items"]}


def _create(lab: Lab, path: str, owner: dict[str, Any], **body: object) -> dict[str, Any]:
    reference = {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": "one",
        "uid": owner["metadata"]["uid"],
    }
    metadata = {"name": "one", "ownerReferences": [{**reference, "blockOwnerDeletion": True}]}
    return send_request(lab, path, {"metadata": metadata, **body})


def _fill(lab: Lab) -> None:
    """Create a custom resource that owns a Secret and a Deployment, which owns a claim."""
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    names = {"plural": "carts", "kind": "Cart"}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]}
    definition = {"metadata": {"name": "carts.example.com"}, "spec": spec}
    send_request(lab, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    run_kubectl(lab, "create namespace shop")
    run_kubectl(lab, "wait --for condition=established crd/carts.example.com")
    body = {"apiVersion": "example.com/v1", "kind": "Cart", "metadata": {"name": "one"}}
    # The collector learns of a new kind within 30 seconds. It has done so once it follows the deletion of one.
    _create(lab, f"{SHOP}/secrets", send_request(lab, CARTS, body))
    run_kubectl(lab, "-n shop delete cart one --cascade=foreground")
    wait.until(lambda: not _uids(lab, f"{SHOP}/secrets"), "the collector knows the kind", 60, 0.5)
    cart = send_request(lab, CARTS, body)
    _create(lab, f"{SHOP}/secrets", cart, stringData={"password": "hunter2"})
    pod = {"nodeSelector": {"no": "node"}, "containers": [{"name": "web", "image": "localhost/web"}]}
    pods = {"selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}, "spec": pod}}
    deployment = _create(lab, f"{APPS}/deployments", cart, spec=pods)
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    _create(lab, f"{SHOP}/persistentvolumeclaims", deployment, spec=claim)


def _delete_and_undo(lab: Lab, folder: Path, deletion: str) -> None:
    wait.until(lambda: _uids(lab, f"{SHOP}/pods"), "the controllers have created a pod", 90, 0.5)
    original = _uids(lab, CARTS, *LISTS)
    mark = {"metadata": {"generateName": "mark-"}}
    revision = int(send_request(lab, f"{SHOP}/configmaps", mark)["metadata"]["resourceVersion"])
    run_kubectl(lab, deletion)
    wait.until(lambda: not _uids(lab, *LISTS, f"{SHOP}/pods"), "the garbage collector has finished", 120, 0.5)
    listed = run_installed(lab, Path(sys.prefix), folder, "history", "--json", "--limit", "100").output
    print(listed)
    deletions = json.JSONDecoder().raw_decode(listed, listed.index("{"))[0]["deletions"]
    [found] = [one for one in deletions if one["first"] > revision and "/shop/" in one["undelete_command"]]
    command = [word for word in shlex.split(found["undelete_command"]) if word not in ("-i", str(lab.inventory_path))]
    done = run_installed(lab, Path(sys.prefix), folder, *command[1:], "--confirm", lab.record.spec.name)
    print(done.output)
    assert done.exit == 0
    run_kubectl(lab, "wait --for condition=established crd/carts.example.com")
    deadline = time.monotonic() + STAYS

    def has_stayed() -> bool:
        assert _uids(lab, CARTS, *LISTS) == original
        return time.monotonic() > deadline

    wait.until(has_stayed, "the garbage collector has had its time", STAYS + 30, 3)


def test_the_printed_command_brings_a_cascade_back(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION, members=1)
    _fill(lab)
    _delete_and_undo(lab, tmp_path, "delete crd carts.example.com")
    _delete_and_undo(lab, tmp_path, "-n shop delete cart one --cascade=foreground")
