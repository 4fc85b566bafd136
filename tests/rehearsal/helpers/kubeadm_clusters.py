"""Load, watch and judge a lab's Kubernetes control plane, with the lab's own clients."""

import json
import os
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing

from lab import Lab, kubernetes, wait, writer
from lab.api_writer import Objects, config_map_writes
from lab.kubelet import MANIFESTS
from lab.load import Load
from lab.parallel import in_parallel
from lab.spec import KUBERNETES_VERSIONS, Host
from tests.real_etcd.tail_oracle import keys_in_log
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete

VERSION = os.environ.get("REQUORUM_KUBERNETES") or KUBERNETES_VERSIONS[-1]
"""The version of Kubernetes that is rehearsed."""
PREFIX = "/registry/configmaps/default/"
ROOT_CA = "kube-root-ca.crt"
"""The controller manager creates this ConfigMap when its controllers have started, which can be between two reads."""
COMPONENTS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")


def api_load(lab: Lab, timeout: float = 2) -> Load:
    """Return one client per API server, which keeps creating ConfigMaps."""
    clients = [config_map_writes(lab, host, f"load-{host.index}-", timeout) for host in lab.hosts]
    return Load(clients, pause=0.05, pause_after_error=0.3)


def create(lab: Lab, host: str | Host, prefix: str, count: int = 10) -> Objects:
    """Create ConfigMaps through one API server, and return them."""
    values = {f"{prefix}-{number}": os.urandom(8).hex() for number in range(count)}
    with closing(kubernetes.api(lab, host, timeout=15)) as client:
        return {name: (value, client.create_config_map(name, value)) for name, value in values.items()}


def isolate(lab: Lab, host: str) -> None:
    """Keep the other hosts from sending to `host`, until they reboot. Its member falls behind."""
    cut_off = lab.host(host)
    others = [one for one in lab.hosts if one != cut_off]
    in_parallel(lambda one: lab.run(one, f"ip route add blackhole {cut_off.address}"), others)


def names_in_wal(lab: Lab, host: str) -> set[str]:
    """Return the load's ConfigMaps in a member's WAL, by the tests' own decoder. The member must have no leader."""
    keys = keys_in_log(lab.data_directory(host) / "member/wal", PREFIX.encode() + rb"load-\d+-\d+")
    return {key.removeprefix(PREFIX) for key in keys}


class KubectlWatch:
    """`kubectl get --watch` of the ConfigMaps, on a host and against its own API server."""

    def __init__(self, lab: Lab, host: str) -> None:
        self._lab, self._host = lab, host
        command = f"{kubernetes.KUBECTL} get configmaps --watch -o name"
        lab.run(host, f"systemd-run --unit=watch --property=StandardOutput=file:/run/watch.out {command}")

    def is_running(self) -> bool:
        return self._lab.run(self._host, "systemctl is-active watch", check=False).returncode == 0

    def names(self) -> set[str]:
        """Return the names that it has printed."""
        return {line.partition("/")[2] for line in self._lab.run(self._host, "cat /run/watch.out").stdout.split()}


def resume_watch(lab: Lab, host: Host, version: int) -> list[tuple[str, object]]:
    """Watch from a resource version for up to two seconds, as an informer that reconnects does.

    Return the type of each event, with the status code if it is an error. 410 tells the client to list again.
    """
    path = f"{kubernetes.CONFIG_MAPS}?watch=true&timeoutSeconds=2&resourceVersion={version}"
    with closing(kubernetes.api(lab, host, timeout=15)) as client:
        status, text = client.send("GET", path)
    if status != 200:
        return [("ERROR", status)]
    return [(event["type"], event["object"].get("code")) for event in map(json.loads, text.splitlines())]


def process_ids(lab: Lab, program: str, hosts: Iterable[str | Host]) -> list[str]:
    """Return the process ID of a program on each host; empty where it is not running."""
    return [lab.run(host, f"pidof {program}", check=False).stdout.strip() for host in hosts]


def leftovers(lab: Lab, hosts: Sequence[Host]) -> list[str]:
    """Return what a recovery left: --force-new-cluster, a moved or extra manifest, a marker or a stopped kubelet."""
    manifests = " ".join(f"{name}.yaml" for name in COMPONENTS)
    script = rf"""
grep -rn force-new-cluster /etc/kubernetes
for pid in $(pidof etcd); do tr '\0' '\n' < /proc/$pid/cmdline | grep force; done
diff <(ls -A {MANIFESTS} | grep -vx .kubelet-keep) <(printf '%s\n' {manifests})
find /etc/kubernetes -iname '*requorum*'
find /var/lib/requorum ! -type d ! -name restored.json 2>/dev/null
systemctl is-active kubelet | grep -vx active
systemctl is-enabled kubelet | grep -vx enabled
true
"""
    found = in_parallel(lambda host: lab.run(host, script).stdout.splitlines(), hosts)
    return [f"{host.short}: {line}" for host, lines in zip(hosts, found, strict=True) for line in lines]


def assert_control_plane(
    lab: Lab, kept: Mapping[str, tuple[str, int]], lost: Iterable[str] = (), hosts: Sequence[str] | None = None
) -> None:
    """Assert that etcd and Kubernetes work on all hosts, or on `hosts`, with every kept object and no lost one.

    The API servers get no time to become ready: the run has said that they are.
    """
    wanted = list(lab.hosts) if hosts is None else [lab.host(one) for one in hosts]
    assert [host.short for host in wanted if not kubernetes.ready(lab, host)] == []
    assert_cluster_complete(lab, [], wanted)
    expected = dict(kept)
    for host in wanted:
        expected |= create(lab, host, f"through-{host.short}-{time.time_ns()}", 1)
    stored = {
        key.decode().removeprefix(PREFIX): one.mod_revision
        for key, one in writer.read_all(lab, wanted[0]).items()
        if key.startswith(PREFIX.encode())
    }
    stored.pop(ROOT_CA, None)
    assert stored.keys() & set(lost) == set()
    for host in wanted:
        listed = _list(lab, host)
        assert {name: version for name, (_, version) in listed.items()} == stored, host.short
        assert {name: listed.get(name) for name in expected} == expected, host.short
    for name in ("kube-controller-manager", "kube-scheduler"):
        _wait_for_renewal(lab, wanted, name)
    if hosts is None:
        assert leftovers(lab, wanted) == []


def _list(lab: Lab, host: Host) -> Objects:
    """Return the ConfigMaps that an API server lists, once its watch cache agrees with its plain list."""
    with closing(kubernetes.api(lab, host, timeout=15)) as client:
        listed = _without_root_ca(client.config_maps())

        def is_cache_current() -> bool:
            return _without_root_ca(client.config_maps(cached=True)) == listed

        wait.until(is_cache_current, f"the cache of {host.short} is current", 10, 0.2)
    return listed


def _without_root_ca(config_maps: Objects) -> Objects:
    return {name: content for name, content in config_maps.items() if name != ROOT_CA}


def _wait_for_renewal(lab: Lab, hosts: Sequence[Host], name: str) -> None:
    """Wait until one of these hosts renews a lease. A lease alone proves nothing: its holder may be dead."""
    path = f"/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{name}"
    with closing(kubernetes.api(lab, hosts[0], timeout=15)) as client:
        before = client.request("GET", path)["spec"]["renewTime"]
        wait.until(lambda: client.request("GET", path)["spec"]["renewTime"] != before, f"{name} has a leader", 10, 0.2)
        holder = client.request("GET", path)["spec"]["holderIdentity"]
    assert holder.partition("_")[0] in {name for host in hosts for name in (host.name, host.short)}, holder
