"""The files of a control plane host before kubeadm runs, and what kubelet and containerd need in systemd-nspawn."""

from collections.abc import Iterator
from pathlib import Path

from lab import kubernetes_programs, pki
from lab.docker import File, Link
from lab.spec import Host
from lab.state import Record

ENDPOINT = "k8s-api"
"""The name of the control plane endpoint. There is no load balancer: once it has joined, a host resolves it to itself."""
MANIFESTS = "/etc/kubernetes/manifests"
ETCD_CLIENT = {
    "caFile": "/etc/kubernetes/pki/etcd/ca.crt",
    "certFile": "/etc/kubernetes/pki/apiserver-etcd-client.crt",
    "keyFile": "/etc/kubernetes/pki/apiserver-etcd-client.key",
}
"""The API server's files for an external etcd, by kubeadm's name for them."""

_CONTAINERD = """\
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{pause}"
  # The host's control group may have no controllers, and it cannot lower an OOM score.
  disable_cgroup = true
  restrict_oom_score_adj = true
"""

_UNIT = """\
[Unit]
Description=Kubernetes node agent
After=network.target containerd.service

[Service]
ExecStart=/usr/bin/kubelet
Restart=always
StartLimitInterval=0
RestartSec=10

[Install]
WantedBy=multi-user.target
"""

# The variables and files through which kubeadm configures kubelet.
_DROP_IN = """\
[Service]
Environment="KUBELET_KUBECONFIG_ARGS=--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf \
--kubeconfig=/etc/kubernetes/kubelet.conf"
Environment="KUBELET_CONFIG_ARGS=--config=/var/lib/kubelet/config.yaml"
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
EnvironmentFile=-/etc/default/kubelet
ExecStart=
ExecStart=/usr/bin/kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS
"""

_FLAGS = (
    "--feature-gates=KubeletInUserNamespace=true",  # run without /dev/kmsg and a writable /proc/sys
    "--cgroup-driver=cgroupfs",
    "--cgroups-per-qos=false",
    "--enforce-node-allocatable=",
    "--make-iptables-util-chains=false",
    "--fail-swap-on=false",
    # Disk and memory are this machine's: remove no image and evict no pod.
    "--image-gc-high-threshold=100",
    "--eviction-hard=",
)

_NETWORK = """\
[Unit]
Description=Address of host0
Before=network.target
Wants=network.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link set host0 address {mac} up
ExecStart=ip address add {address}/24 dev host0
ExecStart=ip route add default via {gateway}

[Install]
WantedBy=multi-user.target
"""


def files(record: Record, host: Host, secrets: Path) -> Iterator[File | Link]:
    """Yield the files of a control plane host on which kubeadm has not run yet."""
    pause = f"{kubernetes_programs.REPOSITORY}/pause:{kubernetes_programs.PAUSE_TAGS[record.spec.kubernetes]}"
    yield File("etc/containerd/config.toml", _CONTAINERD.format(pause=pause), 0o644)
    yield File("etc/resolv.conf", "", 0o644)
    yield File("etc/default/kubelet", f"KUBELET_EXTRA_ARGS=--node-ip={host.address} {' '.join(_FLAGS)}\n", 0o644)
    yield File("usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf", _DROP_IN, 0o644)
    network = _NETWORK.format(mac=host.mac, address=host.address, gateway=record.gateway)
    for unit, text in (("kubelet.service", _UNIT), ("host0.service", network)):
        yield File(f"usr/lib/systemd/system/{unit}", text, 0o644)
        yield Link(f"etc/systemd/system/multi-user.target.wants/{unit}", f"/usr/lib/systemd/system/{unit}")
    if host in record.control_planes and host not in record.hosts and record.hosts[0].certificates:
        sources = (pki.root_of(secrets / "ca"), secrets / "client.crt", secrets / "client.key")
        for path, source in zip(ETCD_CLIENT.values(), sources, strict=True):
            yield File(path.lstrip("/"), source.read_bytes(), 0o600)
    if host == record.hosts[0] and record.spec.has_past_on_hosts:  # kubeadm uses a CA that it finds
        yield File("etc/kubernetes/pki/etcd/ca.crt", pki.bundle_of(secrets / "ca"), 0o644)
        yield File("etc/kubernetes/pki/etcd/ca.key", (secrets / "ca/ca.key").read_bytes(), 0o600)
