"""What a host prints about a unit or a static pod."""

import base64

from lab import pods
from lab.spec import Host
from requorum.hosts.launchers.facts.runtime import MANIFEST

HOSTS = [Host(n, f"master-{n}.example.com", f"master-{n}", f"10.0.0.{10 + n}", f"m{n}") for n in (0, 1)]
TEXTS = [pods.etcd_manifest(host) for host in HOSTS]
IMAGE = "registry.access.redhat.com/rhel7/etcd"
RUN = (
    "/usr/bin/docker run --name etcd_container --rm -v /var/lib/etcd/:/var/lib/etcd/:z -v /etc/etcd:/etc/etcd:ro "
    f"--env-file=/etc/etcd/etcd.conf --net=host --entrypoint=/usr/bin/etcd {IMAGE}"
)


def of_unit(kind: str, name: str, exec_start: str, *more: str) -> str:
    shown = (
        "LoadState=loaded", "ActiveState=active", "SubState=running", "UnitFileState=enabled", "MainPID=7",
        f"FragmentPath=/etc/systemd/system/{name}", "DropInPaths=",
        f"ExecStart={{ path=/usr/bin/docker ; argv[]={exec_start} ; ignore_errors=no ; start_time=[n/a] }}",
        "EnvironmentFiles=/etc/etcd/etcd.conf (ignore_errors=no)", "User=",
    )  # fmt: skip
    return "\n".join((f"Runtime={kind} {name}", *shown, *more))


def of_pod(at: str = MANIFEST, text: str = TEXTS[0], *more: str) -> str:
    shown = (
        "LoadState=loaded", "ActiveState=active", "SubState=running", "UnitFileState=enabled", f"FragmentPath={at}",
        "DropInPaths=", "EnvironmentFiles=/etc/etcd/etcd.conf (ignore_errors=no)", f"Manifest={at}", "Node=active",
        f"Text={base64.b64encode(text.encode()).decode()}",
    )  # fmt: skip
    return "\n".join(("Runtime=static-pod origin-node.service", *shown, *more))
