"""Build a Kubernetes control plane on a lab's hosts with `kubeadm init` and `kubeadm join`.

There is no network plugin, kube-proxy or DNS, so the nodes stay NotReady and run only their static pods.
`lab.workloads` adds what other pods need.
"""

import base64
import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab import copies, kubelet, kubernetes, kubernetes_programs, pki, state, wait
from lab.errors import LabError
from lab.power import PoweredHosts
from lab.settings import SHORT_RETENTION
from lab.spec import Host
from lab.state import Record

_CONFIG = "/run/kubeadm.yaml"
_DISCOVERY = "/run/discovery.conf"
_IGNORED_CHECKS = (
    "SystemVerification",
    "FileContent--proc-sys-net-ipv4-ip_forward",
    "NumCPU",
    "Swap",
    "ExternalEtcdVersion",
)
"""These describe this machine, not the host. The last one wants a newer patch release of etcd 3.5 than Debian has."""

Document = dict[str, Any]


def _programs(record: Record) -> Path:
    return kubernetes_programs.path_of(record.root, record.spec.kubernetes)


def _document(record: Record, kind: str, **fields: object) -> Document:
    version = "v1beta3" if record.spec.kubernetes == "1.29" else "v1beta4"
    return {"apiVersion": f"kubeadm.k8s.io/{version}", "kind": kind, **fields}


def _skipped_phases(record: Record) -> list[str]:
    # The checks of 1.29 need crictl, which neither Debian nor conda-forge has.
    return ["preflight"] if record.spec.kubernetes == "1.29" else []


def _registration(host: Host) -> Document:
    return {
        "name": host.etcd_name or host.name,
        "criSocket": "unix:///run/containerd/containerd.sock",
        "imagePullPolicy": "Never",
        "ignorePreflightErrors": list(_IGNORED_CHECKS),
    }


def _extra_arguments(record: Record, flags: dict[str, str]) -> Document:
    if record.spec.kubernetes == "1.29":
        return {"extraArgs": flags}
    return {"extraArgs": [{"name": name, "value": value} for name, value in flags.items()]}


def _component_settings(record: Record) -> Document:
    if record.spec.topology != "statefulset":
        return {}
    # A lone control plane needs no election. It would delay each boot, and a busy machine would lose it.
    alone = {"leader-elect": "false"}
    return {
        "scheduler": _extra_arguments(record, alone),
        "controllerManager": _extra_arguments(record, {**alone, "node-monitor-grace-period": "30s"}),
    }


def init_config(record: Record, tags: dict[str, str], token: str, key: str) -> list[Document]:
    """Return the configuration of `kubeadm init`. `key` encrypts the certificates that the other hosts download."""
    first = record.control_planes[0]
    etcd: Document = {"local": {"imageTag": tags["etcd"]}}
    if record.spec.has_past_on_hosts:
        etcd["local"] |= _extra_arguments(record, SHORT_RETENTION)
    if first not in record.hosts:
        tls = kubelet.ETCD_CLIENT if record.hosts[0].certificates else {}
        etcd = {"external": {"endpoints": [host.client_url for host in record.hosts], **tls}}
    no_addons = {} if record.spec.kubernetes == "1.29" else {"dns": {"disabled": True}, "proxy": {"disabled": True}}
    return [
        _document(
            record,
            "InitConfiguration",
            bootstrapTokens=[{"token": token}],
            certificateKey=key,
            localAPIEndpoint={"advertiseAddress": first.address},
            nodeRegistration=_registration(first),
            skipPhases=["addon", *_skipped_phases(record)],
        ),
        _document(
            record,
            "ClusterConfiguration",
            kubernetesVersion=tags["kube-apiserver"],
            imageRepository=kubernetes_programs.REPOSITORY,
            controlPlaneEndpoint=f"{kubelet.ENDPOINT}:{kubernetes.PORT}",
            etcd=etcd,
            **no_addons,
            **_component_settings(record),
        ),
    ]


def join_config(record: Record, host: Host, token: str, key: str) -> list[Document]:
    """Return the configuration of `kubeadm join` for a further control plane host, or for a worker."""
    role = {}
    if host in record.control_planes:
        role["controlPlane"] = {"certificateKey": key, "localAPIEndpoint": {"advertiseAddress": host.address}}
    return [
        _document(
            record,
            "JoinConfiguration",
            discovery={"file": {"kubeConfigPath": _DISCOVERY}, "tlsBootstrapToken": token},
            **role,
            nodeRegistration=_registration(host),
            skipPhases=_skipped_phases(record),
        )
    ]


def install_images(lab: PoweredHosts) -> None:
    """Give the images to the nodes, which must be off. They are imported once and then shared."""
    record, first = lab.record, lab.record.control_planes[0]
    shared = _programs(record) / "containerd"
    with state.locked(_programs(record) / "containerd.lock", "the imported images"):
        if not shared.is_dir():
            store, part = record.image_store(first), shared.with_suffix(".part")
            copies.linked(_programs(record) / "images", store / "import")
            lab.boot(first)
            script = (
                "set -e; systemctl start containerd; cd /var/lib/containerd\n"
                'for image in import/*.tar; do ctr -n k8s.io images import "$image"; done\n'
                "rm -r import; systemctl stop containerd"
            )
            lab.run(first, script, timeout=300)
            lab.power_off(first)
            copies.image_store(store, part)
            part.rename(shared)
    for host in record.kubelets:
        copies.image_store(shared, record.image_store(host))


def create(lab: PoweredHosts, say: Callable[[str], None]) -> None:
    """Run kubeadm on each node in turn, and wait until the API lists all static pods as running."""
    record = lab.record
    first, *others = record.control_planes
    token = lab.run(first, "kubeadm token generate").stdout.strip()
    key = lab.run(first, "kubeadm certs certificate-key").stdout.strip()
    say(f"kubeadm init on {first.name}")
    config = init_config(record, kubernetes_programs.tags(_programs(record)), token, key)
    _kubeadm(lab, first, "init --upload-certs", config)
    _fetch_credentials(lab, first)
    query = ("-n", "kube-public", "get", "configmap", "cluster-info", "-o", "jsonpath={.data.kubeconfig}")
    discovery = kubernetes.kubectl(lab, first, *query).stdout
    for host in (*others, *record.workers):
        say(f"kubeadm join on {host.name}")
        lab.run(host, f"cat > {_DISCOVERY}", stdin=discovery)
        _kubeadm(lab, host, "join", join_config(record, host, token, key))
    kubernetes.wait_ready(lab)
    for host in others:
        lab.run(host, f"sed -i 's/.* {kubelet.ENDPOINT}$/{host.address} {kubelet.ENDPOINT}/' /etc/hosts")
    _wait_for_mirror_pods(lab)
    if record.spec.has_past_on_hosts and first in lab.hosts:
        _append_chains(lab)


def _append_chains(lab: PoweredHosts) -> None:
    """Add the intermediate CA to the members' certificates, which kubeadm writes without it."""
    chain = pki.chain_of(lab.secrets / "ca").decode("ascii")
    for host in lab.hosts:
        lab.run(host, "cd /etc/kubernetes/pki/etcd && tee --append server.crt peer.crt", stdin=chain)


def _kubeadm(lab: PoweredHosts, host: Host, command: str, config: list[Document]) -> None:
    lab.run(host, f"systemctl start containerd && cat > {_CONFIG}", stdin="\n---\n".join(map(json.dumps, config)))
    done = lab.run(host, f"kubeadm {command} --config {_CONFIG} 2>&1", timeout=600, check=False)
    log = lab.record.host_directory(host) / "kubeadm.log"
    log.write_text(done.stdout, encoding="utf-8")
    if done.returncode:
        raise LabError(f"kubeadm {command} failed on {host.name}. The end of {log}:\n{done.stdout[-2000:]}")


def _fetch_credentials(lab: PoweredHosts, host: Host) -> None:
    """Copy what the lab's own clients need from the files that kubeadm has created."""
    directory = lab.secrets / kubernetes.CREDENTIALS
    directory.mkdir(exist_ok=True)
    fields = dict(re.findall(r"([a-z-]+)-data: (\S+)", lab.run(host, "cat /etc/kubernetes/admin.conf").stdout))
    names = {"certificate-authority": "ca.crt", "client-certificate": "admin.crt", "client-key": "admin.key"}
    for field, name in names.items():
        (directory / name).write_bytes(base64.b64decode(fields[field]))
    if host in lab.hosts and not lab.record.spec.has_past_on_hosts:  # With a past, the CA is the lab's own.
        for source, target in (("ca", "ca/ca"), ("healthcheck-client", "client")):
            for suffix in ("crt", "key"):
                content = lab.run(host, f"cat /etc/kubernetes/pki/etcd/{source}.{suffix}").stdout
                (lab.secrets / f"{target}.{suffix}").write_text(content, encoding="ascii")


def _wait_for_mirror_pods(lab: PoweredHosts) -> None:
    hosts = lab.record.control_planes
    expected = sum(4 if host in lab.hosts else 3 for host in hosts)
    client = kubernetes.api(lab, hosts[0], timeout=30)

    def running() -> bool:
        return len(client.request("GET", "/api/v1/pods?fieldSelector=status.phase%3DRunning")["items"]) == expected

    try:
        wait.until(running, f"the API lists {expected} running static pods", within=180, every=0.5)
    finally:
        client.close()
