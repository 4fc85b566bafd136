"""Rebuild a kubeadm control plane on new nodes from an encrypted backup, with the commands of the guide to a lost site."""

import base64
import gzip
import json
import os
import re
import subprocess
import sys
import textwrap
from contextlib import closing
from functools import partial
from pathlib import Path

from lab import Lab, kubeadm, kubernetes, provision, wait
from lab.kubelet import MANIFESTS
from lab.parallel import in_parallel
from lab.spec import Host
from tests.encrypted_backups import new_key
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create, process_ids, resume_watch
from tests.rehearsal.helpers.restores import assert_succeeded, back_up
from tests.rehearsal.helpers.runbook_runs import HANGS, PROJECT, environment, reports_of, run

KEY_FILE = "/etc/kubernetes/pki/encryption.yaml"
SECRETS = "/api/v1/namespaces/default/secrets"
TOKEN_REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
KUBELET_CERTIFICATE = "/var/lib/kubelet/pki/kubelet-client-current.pem"
PASSWORD = b"stored before the site was lost"


def shell(script: str, directory: Path) -> bytes:
    """Run commands on the control node, and return their output."""
    variables = environment() | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    words = ["bash", "-e", "-o", "pipefail", "-c", script]
    return subprocess.run(words, cwd=directory, env=variables, stdout=subprocess.PIPE, timeout=HANGS, check=True).stdout


def commands_in_guide(word: str) -> str:
    """Return the guide's block of commands that contains a word."""
    guide = (PROJECT / "docs/guides/site-loss.md").read_text(encoding="utf-8")
    [block] = [block for block in re.findall(r"```sh\n(.*?)```", guide, re.DOTALL) if word in block]
    return textwrap.dedent(block)


def encrypt_at_rest(lab: Lab, host: Host, key: str) -> None:
    """Edit the manifest by hand, as Kubernetes' documentation says. kubeadm's configuration then lacks the flag."""
    resource = {"resources": ["secrets"], "providers": [{"aescbc": {"keys": [{"name": "first", "secret": key}]}}]}
    resource["providers"].append({"identity": {}})
    config = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [resource]}
    lab.run(host, f"umask 077 && cat > {KEY_FILE}", stdin=json.dumps(config))
    before = process_ids(lab, "kube-apiserver", [host])
    edit = f"/^    - kube-apiserver$/a\\    - --encryption-provider-config={KEY_FILE}"
    lab.run(
        host, f"sed '{edit}' {MANIFESTS}/kube-apiserver.yaml > /run/new && cp /run/new {MANIFESTS}/kube-apiserver.yaml"
    )
    wait.until(lambda: process_ids(lab, "kube-apiserver", [host]) not in (before, [""]), "a new API server", 120, 1)
    kubernetes.wait_ready(lab, [host])


def replace_all_nodes(lab: Lab) -> None:
    lab.power_off(*lab.hosts)
    for host in lab.hosts:
        provision.provision(lab.record, host, lab.secrets)
    kubeadm.install_images(lab)
    lab.boot(*lab.hosts)
    for host in lab.hosts:
        left = lab.run(host, "find /etc/kubernetes /var/lib/etcd /var/lib/kubelet -type f", check=False)
        assert left.stdout == ""
        lab.run(host, "systemctl start containerd")


def unpack(lab: Lab, backup: Path, host: Host, directory: Path) -> None:
    archive = shell(f"requorum extract {backup} --config {host.name} --identity key.txt", directory)
    command = "base64 -d | (umask 022 && tar -C / -xpf - --backup=numbered && systemctl daemon-reload)"
    lab.run(host, command, stdin=base64.b64encode(archive).decode())


def has_kubelet_certificate(lab: Lab, host: Host) -> bool:
    return lab.run(host, f"test -s {KUBELET_CERTIFICATE}", check=False).returncode == 0


def test_new_nodes_and_the_backup_alone_give_the_old_cluster(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION)
    first = lab.hosts[0]
    at_rest = base64.b64encode(os.urandom(32)).decode()
    in_parallel(lambda host: encrypt_at_rest(lab, host, at_rest), lab.hosts)
    objects = create(lab, first, "before")
    secret = {"metadata": {"name": "login"}, "data": {"password": base64.b64encode(PASSWORD).decode()}}
    with closing(kubernetes.api(lab, first, timeout=30)) as client:
        client.request("POST", SECRETS, secret)
    kubernetes.kubectl(lab, first, "create", "serviceaccount", "robot")
    token = kubernetes.kubectl(lab, first, "create", "token", "robot", "--duration=2h").stdout.strip()

    plain = back_up(lab, tmp_path / "plain")
    assert PASSWORD not in (plain / "snapshot.db").read_bytes()
    assert at_rest.encode() not in shell(f"zcat {plain}/*-config.tar.gz", tmp_path)
    assert KEY_FILE in (plain / "manifest.json").read_text(encoding="utf-8")
    shell(f"requorum backup -i {lab.inventory_path} --to sealed --encrypt-to {new_key(tmp_path / 'key.txt')}", tmp_path)
    [backup] = (tmp_path / "sealed").glob("*Z")
    assert lab.run(first, "ls -A /backup").stdout == ""

    replace_all_nodes(lab)
    for host in lab.hosts:
        unpack(lab, backup, host, tmp_path)
    shell(commands_in_guide("kubeadm-config").replace("BACKUP", str(backup)), tmp_path)
    for host in lab.hosts:
        lab.run(host, "cat > kubeadm.yaml", stdin=(tmp_path / "kubeadm.yaml").read_text(encoding="utf-8"))
        lab.run(host, f"set -e\n{commands_in_guide('kubelet-start')}", timeout=300)
    done = run(lab, "--restore", str(backup), "--identity", str(tmp_path / "key.txt"))
    print(done.output)
    assert_succeeded(done)
    assert_control_plane(lab, objects)
    newest = max(version for _, version in objects.values())
    assert resume_watch(lab, first, newest) == [("ERROR", 410)], "a client with an old watch has to list again"

    for host in lab.hosts:
        wait.until(partial(has_kubelet_certificate, lab, host), "the kubelet has its own certificate", 120, 1)
        lab.run(host, f"set -e\n{commands_in_guide('kubelet-finalize')}", timeout=300)
        assert KUBELET_CERTIFICATE in lab.run(host, "cat /etc/kubernetes/kubelet.conf").stdout
        # The lab's client still has the old CA and the old administrator's certificate.
        with closing(kubernetes.api(lab, host, timeout=30)) as client:
            assert client.request("GET", f"{SECRETS}/login")["data"] == secret["data"]
            review = client.request("POST", TOKEN_REVIEWS, {"spec": {"token": token}})["status"]
        assert review.get("authenticated"), review
        assert review["user"]["username"] == "system:serviceaccount:default:robot"
    for file in filter(Path.is_file, reports_of(lab).rglob("*")):
        content = gzip.decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_bytes()
        assert at_rest.encode() not in content, file
