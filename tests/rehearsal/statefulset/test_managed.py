"""A rebuild as on a managed cluster: with limits, a quota, a login plugin and an API server that often fails."""

import json

import pytest

from lab.statefulset import Manifest, Namespace
from lab.statefulset.flaky_api import FAULTS, flaky_api
from lab.statefulset.namespace import document
from tests.rehearsal.statefulset.user import User

pytestmark = pytest.mark.rehearsal

PROMPT = "To sign in, enter the code"
LIMITS = {
    "type": "Container",
    "min": {"cpu": "20m", "memory": "64Mi"},
    "maxLimitRequestRatio": {"memory": "4"},
    "default": {"ephemeral-storage": "64Mi"},
    "max": {"ephemeral-storage": "1Gi"},
}


def restrict(manifest: Manifest) -> None:
    manifest.container["resources"] = {"requests": {"cpu": "20m", "memory": "128Mi"}, "limits": {"memory": "512Mi"}}
    manifest.set_env(GOMEMLIMIT={"resourceFieldRef": {"containerName": "etcd", "resource": "limits.memory"}})
    manifest.others += [
        document("v1", "LimitRange", "team", spec={"limits": [LIMITS]}),
        document("v1", "ResourceQuota", "team", spec={"hard": {"pods": "6", "limits.memory": "2304Mi"}}),
    ]


def add_login_plugin(namespace: Namespace) -> None:
    """Have a fake plugin supply the user's certificate. It prints PROMPT unless it has done so before."""
    version = "client.authentication.k8s.io/v1"
    status = {
        "clientCertificateData": (namespace.directory / "user.crt").read_text(),
        "clientKeyData": (namespace.directory / "user.key").read_text(),
    }
    credential = namespace.directory / "credential.json"
    credential.write_text(json.dumps({"apiVersion": version, "kind": "ExecCredential", "status": status}))
    script = f'mkdir "$0.cached" 2> /dev/null && echo "{PROMPT}" >&2; cat "$0"'
    plugin = {"apiVersion": version, "command": "sh", "args": ["-c", script, str(credential)]}
    config = json.loads(namespace.kubeconfig.read_text())
    config["users"][0]["user"] = {"exec": {**plugin, "interactiveMode": "IfAvailable"}}
    namespace.kubeconfig.write_text(json.dumps(config))


def test_a_rebuild_needs_one_run_although_a_tenth_of_the_requests_fail(deploy, tmp_path):
    """Two claims are deleted, so their pods join after the rebuild, and have no DNS record until they do."""
    etcd = deploy(restrict, policy="OrderedReady")
    namespace = etcd.namespace
    with flaky_api(namespace, seed=1) as api:
        user = User(etcd, tmp_path)
        user.scale(0)
        namespace.admin("delete", "pvc", "data-etcd-1", "data-etcd-2")
        add_login_plugin(namespace)
        assert PROMPT in user.run("recover")
    assert user.done.summary["verdict"] == "lost"
    print(f"{len(api.requests)} requests, {dict(api.faults)}, {api.failed_execs} on exec")
    user.assert_recovered()
    assert set(api.faults) == set(FAULTS)
    assert api.failed_execs
    assert f"GET /api/v1/namespaces/{namespace.name}/pods" not in api.requests
