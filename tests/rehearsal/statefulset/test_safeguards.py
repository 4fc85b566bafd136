"""The safeguards that a StatefulSet shares with hosts. Patroni's REST API is a fake, which runs in a pod."""

import base64
import json
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from lab.statefulset import Etcd, manifests
from lab.statefulset.namespace import document
from tests.rehearsal.statefulset.user import User, begins

pytestmark = pytest.mark.rehearsal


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


def let_certificate_expire(etcd: Etcd, days: int) -> None:
    """Give the members' Secret a certificate that expires in some days, or has expired."""
    directory = etcd.namespace.directory
    old = x509.load_pem_x509_certificate((directory / "member.crt").read_bytes())
    end = datetime.now(UTC) + timedelta(days=days)
    start = end - timedelta(days=90)
    builder = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), 9, start, end, list(old.extensions))
    new = builder.sign(load_pem_private_key((directory / "ca/ca.key").read_bytes(), None), SHA256())
    patch = {"stringData": {"cert.pem": new.public_bytes(Encoding.PEM).decode()}}
    etcd.namespace.admin("patch", "secret", manifests.TLS_SECRET, "-p", json.dumps(patch))


@pytest.mark.parametrize("flavour", ["plain", "bitnami-new"])
def test_a_restore_removes_patronis_keys_and_lets_old_backups_age_out(deploy, tmp_path, flavour):
    etcd = deploy(members=1, nodes=("cp-0",), flavour=flavour, password=flavour != "plain")
    user = User(etcd, tmp_path)
    report = json.dumps({"conn_url": "postgres://new", "api_url": start_fake_patroni(user)})
    for key, value in {"members/new": report, "leader": "old", "config": '{"loop_wait":2,"retry_timeout":2}'}.items():
        etcd.etcdctl(0, "put", f"/service/pg/{key}", value)
    user.inventory.write_text(user.inventory.read_text() + "backup: {to: backups}\n")
    assert "[backup-missing]" in user.run("check", exit=1)
    user.run("backup")
    etcd.etcdctl(0, "put", "/service/pg/leader", "new")
    user.run("backup")
    first, last = sorted(manifest.parent for manifest in tmp_path.glob("backups/*/manifest.json"))

    assert "[patroni-election-unsafe]" in user.run("recover", "--restore", str(first), exit=6)
    assert {"--accept-loss", "--accept-failover"} <= set(user.advised("python -m requorum recover"))
    etcd.namespace.admin("exec", "patroni", "--", "busybox", "cp", "/www/off", "/www/patroni")
    flags = ["--restore", str(first), "--accept-loss"]
    assert "will be removed before etcd serves" in user.run("plan", *flags)
    if flavour == "plain":
        user.kill(user.recover_until(begins("test_patroni_election"), *flags))
        etcd.namespace.admin("exec", "patroni", "--", "busybox", "rm", "/www/patroni")
        assert "[patroni-election-unsafe]" in user.run("recover", *flags, exit=1)
        assert "patronictl list" in user.run("recover", *flags, "--accept-failover")
    else:
        user.run("recover", *flags)
    user.assert_recovered()
    assert list(etcd.read_all(0, "/service/")) == [b"/service/pg/members/new"]

    assert "was not removed" not in user.run("backup", "--keep", "1")
    assert not first.exists()
    assert last.exists()


@pytest.mark.parametrize("flavour", ["plain", "bitnami-new"])
def test_certificates_that_expire(deploy, tmp_path, flavour):
    etcd = deploy(members=1, nodes=("cp-0",), flavour=flavour, tls=True)
    user = User(etcd, tmp_path)
    assert ("has no shell" in user.run("check")) == (flavour == "plain")
    user.scale(0)
    let_certificate_expire(etcd, days=-1)
    assert "[certificate-expired]" in user.run("recover", exit=6)
    let_certificate_expire(etcd, days=5)
    user.run("recover")
    user.assert_recovered()
    if flavour == "plain":
        assert "[certificate-expiring]" in user.run("recover", "--preconditions", exit=6)
    else:
        assert "[certificate-expiring]" in user.run("check", exit=1)


def test_data_deleted_under_a_running_member_can_be_saved(deploy, tmp_path):
    etcd = deploy(members=1, nodes=("cp-0",), flavour="bitnami-new")
    user = User(etcd, tmp_path)
    (etcd.volume(0) / "data/member/snap/db").unlink()
    assert "[data-dir-deleted]" in user.run("check", exit=1)
    copy = "for fd in /proc/[0-9]*/fd/*; do case $(readlink $fd) in */snap/db*) base64 $fd; break; esac; done"
    encoded = etcd.namespace.admin("exec", "etcd-0", "--", "sh", "-c", copy).stdout
    (tmp_path / "db").write_bytes(base64.b64decode(encoded))
    user.python("requorum", "inspect", "db")
    user.run("recover", "--restore", "db", "--accept-loss")
    user.assert_recovered()
