"""Add what ordinary pods need to a cluster that kubeadm has built: a network, DNS and volumes.

Pods have routes only to the lab, and the DNS server forwards nothing. There is no kube-proxy, so only headless Services
work. The DNS server and the volume provisioner are systemd units, which start sooner and cost less than pods.
"""

import json
import shutil
import tempfile
from pathlib import Path

from lab import binaries, kubelet, kubernetes, kubernetes_programs, state
from lab.hosts import LabHosts
from lab.shell import run
from lab.spec import KUBERNETES_RELEASE, Host
from lab.state import Record

TOOLS_IMAGE = "lab.invalid/busybox:1"
"""An image whose only file is a static /usr/local/bin/busybox."""
VOLUMES = "/srv/volumes"
DEFAULT_CLASS = "local"
RECIPE = 1
"""Increment this when `install` changes anything other than the text of a file."""

_DNS = "10.96.0.10"
_ADMIN = "/etc/kubernetes/admin.conf"
_PLUGINS = ("bridge", "host-local", "loopback")

# The template answers for a short name that no search domain has, as an upstream server would.
_COREFILE = f"""\
. {{
  bind {_DNS}
  kubernetes cluster.local in-addr.arpa {{
    kubeconfig {_ADMIN} kubernetes-admin@kubernetes
    ttl 1
  }}
  template ANY ANY . {{
    match ^[^.]+[.]([^.]+[.])?$
    rcode NXDOMAIN
    fallthrough
  }}
}}
"""

# A client that starts before the API server would back off for many seconds.
_API_CLIENT_UNIT = f"""\
[Unit]
After=pod-routes.service
StartLimitIntervalSec=0

[Service]
Environment=KUBECONFIG={_ADMIN} KUBECACHEDIR=/run/lab-kubectl
ExecStartPre=curl -fs --cacert /etc/kubernetes/pki/ca.crt https://{kubelet.ENDPOINT}:{kubernetes.PORT}/readyz
ExecStart={{command}}
Restart=always
RestartSec=1

[Install]
WantedBy=multi-user.target
"""

_ROUTES_UNIT = """\
[Unit]
After=host0.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip -batch /etc/pod-routes

[Install]
WantedBy=multi-user.target
"""


def pod_subnet(record: Record, node: Host) -> str:
    """Return the addresses of a node's pods. No other node on this machine has them."""
    return f"10.{214 + node.index}.{record.network}.0/24"


def route_to_pods(record: Record) -> None:
    """Let this machine reach the lab's pods. The routes disappear with the lab's bridge."""
    for node in record.kubelets:
        run(["ip", "route", "add", pod_subnet(record, node), "via", node.address, "dev", record.bridge])


def render_files(record: Record, node: Host) -> dict[str, str]:
    """Return the text of each file that a node gets, by path."""
    provisioner = "/usr/libexec/lab/provisioner.sh"
    provision = f"bash {provisioner} {node.name} {VOLUMES}"
    files = {
        "/etc/cni/net.d/10-pods.conflist": _render_network(record, node),
        "/etc/pod-routes": _render_routes(record, node),
        "/etc/systemd/system/pod-routes.service": _ROUTES_UNIT,
        provisioner: Path(__file__).with_name("provisioner.sh").read_text(encoding="utf-8"),
        "/etc/systemd/system/provisioner.service": _API_CLIENT_UNIT.format(command=provision),
    }
    if node in record.control_planes:
        files["/etc/Corefile"] = _COREFILE
        files["/etc/systemd/system/coredns.service"] = _API_CLIENT_UNIT.format(command="coredns -conf /etc/Corefile")
    return files


def describe_recipe(record: Record) -> str:
    """Return a text that changes whenever `install` would build something else."""
    return repr((RECIPE, [render_files(record, node) for node in record.kubelets]))


def install(lab: LabHosts) -> None:
    """Prepare every node for pods, and wait until all are Ready."""
    programs = _fetch_programs()
    first = lab.record.control_planes[0]
    shutil.copy(programs / "coredns", lab.path_on(first, "/usr/bin"))
    for node in lab.record.workers:
        shutil.copy(lab.path_on(first, _ADMIN), lab.path_on(node, _ADMIN))
    for node in lab.record.kubelets:
        _prepare_node(lab, node, programs)
    _create_storage_class(lab, first)
    kubernetes.kubectl(lab, first, "taint", "node", first.name, "node-role.kubernetes.io/control-plane-")
    kubernetes.kubectl(lab, first, "wait", "--for=condition=Ready", "nodes", "--all", "--timeout=2m", timeout=120)


def import_image(lab: LabHosts, node: Host, archive: Path) -> None:
    """Give a node the image in a Docker archive."""
    with tempfile.NamedTemporaryFile(dir=lab.path_on(node, "/var/tmp")) as copy:
        shutil.copyfile(archive, copy.name)
        lab.run(node, f"ctr -n k8s.io images import /var/tmp/{Path(copy.name).name}", timeout=300)


def _render_network(record: Record, node: Host) -> str:
    reachable = [f"{_DNS}/32", f"{record.gateway}/32"]
    reachable += [pod_subnet(record, other) for other in record.kubelets if other != node]
    addresses = {
        "type": "host-local",
        "subnet": pod_subnet(record, node),
        "routes": [{"dst": destination} for destination in reachable],
    }
    bridge = {"type": "bridge", "bridge": "pods0", "isGateway": True, "ipam": addresses}
    return json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]})


def _render_routes(record: Record, node: Host) -> str:
    if node in record.control_planes:
        text = f"address replace {_DNS}/32 dev lo\n"
    else:
        text = f"route replace {_DNS}/32 via {record.control_planes[0].address}\n"
    for other in record.kubelets:
        if other != node:
            text += f"route replace {pod_subnet(record, other)} via {other.address}\n"
    return text


def _prepare_node(lab: LabHosts, node: Host, programs: Path) -> None:
    shutil.copytree(programs / "cni", lab.path_on(node, "/usr/lib/cni"), dirs_exist_ok=True)
    units = []
    for path, text in render_files(lab.record, node).items():
        target = lab.path_on(node, path)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text, encoding="utf-8")
        if target.suffix == ".service":
            units.append(target.name)
    lab.run(node, f"systemctl enable --now {' '.join(units)}")
    import_image(lab, node, programs / "busybox.tar")


def _create_storage_class(lab: LabHosts, control_plane: Host) -> None:
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": DEFAULT_CLASS, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "lab.invalid/local",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    lab.run(control_plane, f"{kubernetes.KUBECTL} create --validate=false -f -", stdin=json.dumps(storage_class))


def _fetch_programs() -> Path:
    """Return the directory with CoreDNS, the CNI plugins and the tools image, after fetching them if necessary."""
    target = state.base() / "programs" / f"workloads-{RECIPE}"
    with state.locked(state.base() / "programs.lock", "the fetched programs"):
        if target.is_dir():
            return target
        target.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".fetch-", dir=target.parent) as name:
            work = Path(name)
            part = work / "programs"
            (part / "cni").mkdir(parents=True)
            conda = binaries.unpack_conda_forge(["cni-plugins", "coredns"], work)
            shutil.copy(conda / "coredns", part)
            for plugin in _PLUGINS:
                shutil.copy(conda.parent / "lib/cni" / plugin, part / "cni")
            debian = binaries.unpack_debian(KUBERNETES_RELEASE, work / "apt", ("busybox-static",))
            files = {"usr/local/bin/busybox": debian / "busybox"}
            kubernetes_programs.write_image(part / "busybox.tar", TOOLS_IMAGE, files, ["busybox", "sh"])
            part.rename(target)
    return target
