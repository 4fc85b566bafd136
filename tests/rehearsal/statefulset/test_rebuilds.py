"""Rebuilds of a StatefulSet from its volumes or from a snapshot."""

import json
from contextlib import closing

import pytest

from lab import wait
from lab.statefulset import faults
from lab.statefulset.namespace import document
from tests.rehearsal.statefulset.user import User, begins

pytestmark = pytest.mark.rehearsal


def grant_printed_role(user: User, subject: dict[str, str]) -> None:
    """Create the Role that a refusal has printed, and bind it."""
    namespace = user.etcd.namespace
    lines = [line.strip() for line in user.output.splitlines()]
    role = [line for line in lines if line.startswith(("apiVersion:", "kind:", "metadata:", "rules:", "- {"))]
    namespace.admin("apply", "-f", "-", stdin="\n".join(role))
    binding = {
        "metadata": {"name": "printed"},
        "subjects": [subject],
        "roleRef": {"kind": "Role", "name": "requorum-missing"},
    }
    namespace.request("POST", f"/apis/rbac.authorization.k8s.io/v1/namespaces/{user.name}/rolebindings", binding)


def test_the_printed_role_is_enough_to_salvage_a_member_with_its_users_and_leases(deploy, tmp_path):
    etcd = deploy(members=1, flavour="bitnami-new", password=True)
    with closing(etcd.client(0)) as client:
        client.put(b"/app/leased", b"x", client.grant(3600))
    etcd.etcdctl(0, "role", "add", "reader")
    user = User(etcd, tmp_path)
    subject = etcd.namespace.admin("get", "rolebinding", "-o", "jsonpath={.items[0].subjects[0]}").stdout
    etcd.namespace.admin("delete", "role", "--all")
    user.run("recover", exit=6)
    grant_printed_role(user, json.loads(subject))

    faults.damage_database(etcd, 0)
    etcd.wait_down(0)
    user.run("recover")
    user.assert_recovered()
    assert "reader" in etcd.etcdctl(0, "role", "list").stdout
    assert "true" in etcd.etcdctl(0, "auth", "status").stdout
    assert "found 1 leases" in etcd.etcdctl(0, "lease", "list").stdout


def test_emptied_pods_have_bootstrapped_a_cluster(deploy, tmp_path):
    """Scaling down would delete the claims, so the rebuild has to retain them first."""

    def delete_claims(manifest):
        manifest.spec["persistentVolumeClaimRetentionPolicy"] = {"whenScaled": "Delete", "whenDeleted": "Retain"}

    etcd = deploy(edit=delete_claims)
    user = User(etcd, tmp_path)
    volumes = [etcd.volume(member) for member in etcd.members]
    etcd.stop(0)
    faults.empty_volume(etcd, 1, 2)
    wait.until(lambda: etcd.is_serving(1) and etcd.is_serving(2), "the empty cluster serves", within=180, every=1)
    etcd.etcdctl(1, "put", "/app/other", "x")
    etcd.start(0)
    wait.until(lambda: etcd.pod(0)["status"]["phase"] == "Running", "the survivor starts", within=60, every=1)
    user.assert_refused("split-history")

    user.run("recover", "--survivor", "etcd-0", "--accept-loss")
    assert user.done.summary["lost_keys"] == 1
    assert "/app/other" in user.python(*user.advised("python -m requorum get")[2:], "--keys-only")
    user.python("requorum", "verify", str(user.done.folder))
    user.assert_recovered()
    assert [etcd.volume(member) for member in etcd.members] == volumes


def start_fake_patroni(user: User) -> str:
    """Start a web server that answers as a primary while the file /www/patroni exists. Return its URL."""
    arguments = user.etcd.init_arguments(user.inventory)
    template = user.spec["template"]["spec"]
    state = json.dumps({"role": "primary", "timeline": 2, "xlog": {"location": 5000}})
    container = {
        "name": "patroni",
        "image": arguments[arguments.index("--tools-image") + 1],
        "command": ["busybox", "sh", "-c", 'echo "$0" > /www/off; exec busybox httpd -f -p 8008 -h /www', state],
        "securityContext": template["containers"][0]["securityContext"],
        "volumeMounts": [{"name": "www", "mountPath": "/www"}],
    }
    spec = {
        "containers": [container],
        "nodeName": user.etcd.pod(0)["spec"]["nodeName"],
        "securityContext": template["securityContext"],
        "terminationGracePeriodSeconds": 0,
        "volumes": [{"name": "www", "emptyDir": {}}],
    }
    namespace = user.etcd.namespace
    namespace.add(
        document("v1", "Pod", "patroni", spec=spec) | {"metadata": {"name": "patroni", "labels": {"app": "patroni"}}}
    )
    namespace.admin("wait", "pod/patroni", "--for=condition=Ready", "--timeout=100s")
    return f"http://{namespace.pods()['patroni']['status']['podIP']}:8008/patroni"


def test_a_restore_removes_patronis_keys_and_lets_old_backups_age_out(deploy, tmp_path):
    """Patroni's REST API is a fake, which runs in a pod."""
    etcd = deploy(members=1)
    user = User(etcd, tmp_path)
    report = json.dumps({"conn_url": "postgres://new", "api_url": start_fake_patroni(user)})
    for key, value in {"members/new": report, "leader": "old", "config": '{"loop_wait":2,"retry_timeout":2}'}.items():
        etcd.etcdctl(0, "put", f"/service/pg/{key}", value)
    user.inventory.write_text(user.inventory.read_text() + "backup: {to: backups}\n")
    user.run("check", exit=1)
    assert "backup-missing" in user.done.problems
    user.run("backup")
    etcd.etcdctl(0, "put", "/service/pg/leader", "new")
    user.run("backup")
    first, last = sorted(manifest.parent for manifest in tmp_path.glob("backups/*/manifest.json"))

    # The primary answers when the restore begins, and is gone when the restored cluster is about to start.
    restore = ["--restore", str(first), "--accept-loss"]
    etcd.namespace.admin("exec", "patroni", "--", "busybox", "cp", "/www/off", "/www/patroni")
    user.kill(user.recover_until(begins("test_patroni_election"), *restore))
    etcd.namespace.admin("exec", "patroni", "--", "busybox", "rm", "/www/patroni")
    user.run("recover", *restore, exit=1)
    assert "patroni-election-unsafe" in user.done.problems
    user.run("recover", *restore, "--accept-failover")
    user.assert_recovered()
    assert list(etcd.read_all(0, "/service/")) == [b"/service/pg/members/new"]
    with closing(etcd.client(0)) as client:
        assert client.put(b"/later", b"x") > 10**9, "the revision was bumped"

    user.run("backup", "--keep", "1")
    assert not first.exists()
    assert last.exists()
