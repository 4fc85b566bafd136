"""Expired certificates on a master: a running API server keeps working with them, but a restarted one does not."""

import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

from requorum.hosts.clients.openshift import facts as openshift_facts
from tests.unit.made_certificates import certificate, encoded, public


def test_expired_certificates_are_reported(tmp_path: Path) -> None:
    """A running API server keeps its connections, but a restarted one opens new ones. The admin certificate lasts two years."""
    long_ago = datetime.now(UTC) - timedelta(days=9)
    old, new = (certificate("leaf", "ca", begins=long_ago, days=days) for days in (1, 99))
    for file, pem in (("client.crt", old), ("api.crt", new), ("ca.crt", old + new), ("client.key", public("leaf"))):
        (tmp_path / file).write_bytes(pem)
    (tmp_path / "admin.kubeconfig").write_text(f"users:\n- user:\n    client-certificate-data: {encoded(old)}\n")
    (tmp_path / "master-config.yaml").write_text(
        "servingInfo:\n  certFile: api.crt\n"
        "etcdClientInfo:\n  ca: ca.crt\n  certFile: client.crt\n  keyFile: client.key\n"
        "  urls:\n  - https://etcd-0.example.com:2379\n"
    )
    script = openshift_facts.COMMAND.replace("/etc/origin/master", str(tmp_path))
    output = subprocess.run(["bash", "-c", script], capture_output=True, check=True).stdout.decode()
    ended = openshift_facts.parse(output).expired
    assert [one.partition(" expired on ")[0] for one in ended] == [
        f"{tmp_path}/{f}" for f in ("admin.kubeconfig", "client.crt")
    ]
    users = "".join(f"- user:\n    client-certificate-data: {encoded(one)}\n" for one in (old, new))
    (tmp_path / "admin.kubeconfig").write_text(f"users:\n{users}")
    output = subprocess.run(["bash", "-c", script], capture_output=True, check=True).stdout.decode()
    assert [one.partition(" expired on ")[0] for one in openshift_facts.parse(output).expired] == [
        f"{tmp_path}/client.crt"
    ]
