"""Follow the advice that depends on the launcher: under systemd, under Compose, and on a kubeadm static pod."""

import base64
import re
import shlex
import shutil
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from lab import Lab, compose, kubernetes, layouts, wait
from lab.drawn.advice import Shell, find_advice
from lab.kubelet import MANIFESTS
from lab.parallel import in_parallel
from lab.past.history import run_requorum
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import stop
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, process_ids
from tests.rehearsal.helpers.runbook_runs import Done

CONF = "/etc/etcd/etcd.conf"
COMPOSE_FILE = f"{layouts.PROJECT}/compose.yaml"
PKI = "/etc/kubernetes/pki"
RETIRED = "retired=https://127.0.0.9:9"


def rewrite(lab: Lab, host: str, path: str, pattern: str, replacement: str) -> bool:
    """Replace the first match of a pattern in a file, and return whether there was one."""
    text, count = re.subn(pattern, replacement, lab.run(host, f"cat {path}").stdout, count=1)
    lab.run(host, f"cat > {path}", stdin=text)
    return bool(count)


def edit_as_printed(lab: Lab, screen: Done, host: str) -> None:
    """Make the edit that the screen asks for on a host, with its file, name and value."""
    advice = " ".join(re.split(r"(?m)^(?:by hand|next) ", screen.output, maxsplit=1)[1].split())
    own = advice[max(advice.find(f"{host}: "), 0) :]
    instruction = re.search(r"In (/\S+), (.+?`)\.", own)
    assert instruction, screen.output
    path, changes = instruction.groups()
    for line, value in re.findall(r"change line (\d+) so that `\S+` becomes `(\S+)`", changes):
        lab.run(host, f"sed -i {shlex.quote(f'{line}s|=.*|={value}|')} {path}")
    for name, value in re.findall(r"set `([\w-]+)=(\S+)`", changes):
        if not rewrite(lab, host, path, rf"{name}=\S*", f"{name}={value}"):
            lab.run(host, f"echo {name}={value} >> {path}")


def edit_on_each(lab: Lab, screen: Done, hosts: Sequence[str]) -> None:
    for host in hosts:
        edit_as_printed(lab, screen, host)


def follow_wrong_peer_url(lab: Lab, host: str, path: str) -> None:
    """The stopped member has the advertised URL of another, as after its settings were copied from there."""
    pattern = r"(?i)(initial.advertise.peer.urls=\"?\w+://)[^:]+"
    assert rewrite(lab, host, path, pattern, rf"\g<1>{lab.hosts[2].address}")
    screen = ask(lab, "recover")
    follow(lab, screen, "peer-url-mismatch", by_hand={path: lambda: edit_as_printed(lab, screen, host)})


@pytest.mark.follows("initial-cluster-extra", "not-started-at-boot", "peer-url-mismatch", "config-setting-missing")
def test_under_systemd(past3: Lab) -> None:
    lab, hosts = past3, ["etcd-0", "etcd-1"]
    processes = process_ids(lab, "etcd", hosts)
    for host in hosts:
        assert rewrite(lab, host, CONF, r'ETCD_INITIAL_CLUSTER="?', rf"\g<0>{RETIRED},")
    screen = ask(lab, "check")
    follow(lab, screen, "initial-cluster-extra", by_hand={CONF: lambda: edit_on_each(lab, screen, hosts)})
    lab.run("etcd-1", "systemctl disable etcd")
    follow(lab, ask(lab, "check"), "not-started-at-boot")
    assert process_ids(lab, "etcd", hosts) == processes

    stop(lab, ["etcd-1"])
    follow_wrong_peer_url(lab, "etcd-1", CONF)

    stop(lab, ["etcd-1"])
    lab.run("etcd-1", f"rm -r {lab.record.spec.data_dir}/member; sed -i /^ETCD_INITIAL_ADVERTISE_PEER_URLS=/d {CONF}")
    screen = ask(lab, "recover")
    follow(lab, screen, "config-setting-missing", by_hand={CONF: lambda: edit_as_printed(lab, screen, "etcd-1")})


@pytest.mark.follows("docker-not-running", "data-in-container")
def test_under_compose(labs: Labs) -> None:
    lab = labs(topology="compose", past=True)

    def wait_for_host(host: str) -> None:
        lab.wait_healthy([host])

    lab.run("etcd-1", "systemctl stop docker.service", timeout=60)
    follow(lab, ask(lab, "recover"), "docker-not-running")

    data = lab.record.spec.data_dir_of(lab.host("etcd-0"))
    assert rewrite(lab, "etcd-0", COMPOSE_FILE, "      - data:/etcd-data\n", "")
    create = f"{compose.COMMAND} down && {compose.COMMAND} create"
    lab.run("etcd-0", f"{create} && docker cp {data}/. etcd:/etcd-data && rm -r {data}/member && docker start etcd")
    lab.wait_healthy()
    mount = "    volumes:\n      - /srv/kv:/etcd-data\n"
    by_hand = {"DIRECTORY:/etcd-data": lambda: rewrite(lab, "etcd-0", COMPOSE_FILE, "    volumes:\n", mount)}
    screen = ask(lab, "recover")
    placeholders = {"DIRECTORY": "/srv/kv"}
    follow(lab, screen, "data-in-container", by_hand=by_hand, placeholders=placeholders, wait_for_host=wait_for_host)


def expire_certificates(lab: Lab, host: str) -> None:
    """Let everything expire that kubeadm has issued for a year, and restart the pods, as a reboot would."""

    def read(name: str) -> bytes:
        return lab.run(host, f"cat {name}").stdout.encode()

    def expire(pem: bytes, ca: str) -> bytes:
        old = x509.load_pem_x509_certificate(pem)
        now = datetime.now(UTC)
        builder = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), x509.random_serial_number())
        builder = builder.not_valid_before(now - timedelta(days=366)).not_valid_after(now - timedelta(days=1))
        for extension in old.extensions:
            builder = builder.add_extension(extension.value, extension.critical)
        key = load_pem_private_key(read(f"{PKI}/{ca}.key"), None)
        return builder.sign(key, SHA256()).public_bytes(Encoding.PEM)  # type: ignore[arg-type]

    issued_by = {
        "ca": ("apiserver", "apiserver-kubelet-client"),
        "front-proxy-ca": ("front-proxy-client",),
        "etcd/ca": ("apiserver-etcd-client", "etcd/server", "etcd/peer", "etcd/healthcheck-client"),
    }
    for ca, names in issued_by.items():
        for name in names:
            lab.run(host, f"cat > {PKI}/{name}.crt", stdin=expire(read(f"{PKI}/{name}.crt"), ca).decode())
    for name in ("admin", "controller-manager", "scheduler"):
        path = f"/etc/kubernetes/{name}.conf"
        [valid] = re.findall(rb"client-certificate-data: (\S+)", read(path))
        expired = base64.b64encode(expire(base64.b64decode(valid), "ca"))
        assert rewrite(lab, host, path, re.escape(valid.decode()), expired.decode())
    lab.run(host, "install -D /etc/kubernetes/admin.conf ~/.kube/config")
    lab.run(host, "kill -9 $(pidof kube-apiserver kube-scheduler) $(pgrep -f '^etcd --advertise')")


def kubectl_works(lab: Lab, host: str) -> bool:
    command = f"kubectl --server https://{lab.host(host).address}:{kubernetes.PORT} --request-timeout 5s get namespaces"
    return lab.run(host, command, check=False).returncode == 0


def build_kubeadm(labs: Labs) -> Lab:
    """Return the lab with a new backup. Its first one has writes of Kubernetes that the lab's saved state lacks."""
    lab = labs(topology="kubeadm", kubernetes=VERSION, past=True)
    shutil.rmtree(lab.record.backups)
    lab.record.backups.mkdir(mode=0o700)
    run_requorum("backup", "-i", lab.inventory_path)
    return lab


def list_commands(screen: Done) -> set[str]:
    return {advice.line for advice in find_advice(screen.output, ()) if isinstance(advice, Shell)}


@pytest.mark.follows("kubernetes-manifest-copy", "manifest-missing")
def test_copied_and_renamed_manifests(labs: Labs) -> None:
    lab = build_kubeadm(labs)
    lab.run("cp-1", f"cp {MANIFESTS}/kube-scheduler.yaml {MANIFESTS}/kube-scheduler.yaml.bak")
    follow(lab, ask(lab, "check"), "kubernetes-manifest-copy")

    lab.break_hosts(["cp-1"], "stopped")
    lab.run("cp-1", "mv /etc/kubernetes/etcd.yaml /etc/kubernetes/etcd.yaml.old")
    follow(lab, ask(lab, "recover"), "manifest-missing")


@pytest.mark.follows("kubernetes-certificate-expired")
def test_kubectl_works_after_expired_certificates(labs: Labs) -> None:
    """A repair renews only etcd's. Its result has the same commands as a later check."""
    lab = build_kubeadm(labs)
    hosts = [host.short for host in lab.hosts]
    in_parallel(lambda host: expire_certificates(lab, host), hosts)
    lab.wait_peers_listen(hosts)  # A run refuses if the kubelet restarts etcd between its plan and its first change.
    repaired = ask(lab, "recover")
    assert repaired.exit == 0, repaired.output
    assert not any(kubectl_works(lab, host) for host in hosts)

    def wait_for_host(host: str) -> None:
        wait.until(lambda: kubectl_works(lab, host), f"kubectl works on {host}", 180, 1)

    screen = ask(lab, "check")
    assert list_commands(screen) <= list_commands(repaired), repaired.output
    follow(lab, screen, "kubernetes-certificate-expired", wait_for_host=wait_for_host)
