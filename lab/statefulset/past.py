"""Give a StatefulSet the past that `lab.past` describes, and show it to a witness."""

import tempfile
from contextlib import closing, suppress
from pathlib import Path

from lab import wait
from lab.client import Client, Login
from lab.errors import LabError
from lab.past import history
from lab.settings import CHEAP_LOGINS, SHORT_RETENTION, flags, variable
from lab.statefulset import faults, images, plain
from lab.statefulset.etcd import Etcd
from lab.statefulset.manifests import Manifest
from lab.statefulset.namespace import Namespace
from lab.statefulset.options import PLAIN, Options
from lab.witness.scene import describe_data, find_databases

OTHER = "queue"
"""The name of another application's StatefulSet in the same namespace. It has one member."""


def add_settings(manifest: Manifest) -> None:
    """Make the members save Raft snapshots and purge their WALs soon, and make logins cheap."""
    manifest.set_env(**{variable(flag): value for flag, value in (SHORT_RETENTION | CHEAP_LOGINS).items()})


def add_other_etcd(namespace: Namespace) -> None:
    """Create the other application's StatefulSet, without waiting for it."""
    manifest = plain.render(Options(members=1), images.provide(namespace.lab, "plain"))
    settings = {
        "name": OTHER,
        "data-dir": PLAIN.mount,
        "listen-client-urls": "http://0.0.0.0:2379",
        "advertise-client-urls": "http://localhost:2379",
        "listen-metrics-urls": "http://0.0.0.0:2381",
    }
    manifest.container["command"] = ["etcd", *flags(settings)]
    manifest.statefulset["metadata"]["name"] = OTHER
    labels = {"app": OTHER}
    manifest.spec |= {"serviceName": OTHER, "selector": {"matchLabels": labels}}
    manifest.spec["template"]["metadata"]["labels"] = labels
    namespace.add(manifest.statefulset)


def build(etcd: Etcd) -> None:
    """Give a new, whole cluster its past."""
    with closing(etcd.client(0)) as client:
        history.add_applications(client)
        history.write_orders(client, "spring")
    with tempfile.TemporaryDirectory(dir=etcd.namespace.directory) as directory:
        inventory = Path(directory, "inventory.yaml")
        environment = etcd.namespace.environment | {"REQUORUM_FETCH_DIR": directory}
        history.run_requorum(*etcd.init_arguments(inventory), environment=environment)
        _lose_quorum(etcd)
        options = ["--reports", directory, "--confirm", etcd.namespace.name]
        history.run_requorum("recover", "-i", inventory, *options, environment=environment)
        etcd.wait_whole()
        with closing(etcd.client(0)) as client:
            history.fill_wal_segment(client)
            history.write_orders(client, "summer")
            history.compact(client)
            history.write_orders(client, "autumn")
        history.run_requorum("backup", "-i", inventory, "--to", backups_of(etcd), environment=environment)
    wait.until(lambda: _is_purged(etcd), "every member has purged its first WAL segment", within=90, every=0.5)


def backups_of(etcd: Etcd) -> Path:
    """Return the directory on this machine that has the cluster's backups."""
    return etcd.namespace.directory / "backups"


def _lose_quorum(etcd: Etcd) -> None:
    """Empty every member but the last. A single member has no peer to lose, and is scaled to 0 instead."""
    *lost, survivor = etcd.members
    etcd.is_serving(survivor)  # A linearizable read waits until the member has caught up.
    if lost:
        faults.empty_volume(etcd, *lost)
        etcd.wait_down(*lost)
    else:
        etcd.namespace.admin("scale", "statefulset/etcd", "--replicas=0")
        etcd.namespace.admin("wait", "--for=delete", "pod/etcd-0")


def _is_purged(etcd: Etcd) -> bool:
    wals = [etcd.volume(member) / etcd.options.layout.wal for member in etcd.members]
    return not any(segment for wal in wals for segment in wal.glob("0000000000000000-*.wal"))


class InStatefulSet:
    """The cluster of a StatefulSet, as a witness sees it."""

    def __init__(self, etcd: Etcd) -> None:
        self._etcd = etcd

    def list_members(self) -> list[str]:
        """Return the names of the members' pods."""
        return [f"etcd-{member}" for member in self._etcd.members]

    def connect(self, member: str, login: Login, timeout: float) -> Client:
        """Return a client of the member in a pod."""
        return Client(
            self._find_address(member), self._etcd.namespace.directory, timeout, check_name=False, login=login
        )

    def describe_other_etcd(self) -> dict[str, str]:
        """Return the generation of its StatefulSet, its container and its data."""
        namespace = self._etcd.namespace
        statefulset = namespace.request("GET", f"/apis/apps/v1/namespaces/{namespace.name}/statefulsets/{OTHER}")
        pod = namespace.pods().get(f"{OTHER}-0", {})
        containers = [status.get("containerID") for status in pod.get("status", {}).get("containerStatuses", [])]
        description = {"its generation": str(statefulset["metadata"]["generation"]), "its container": str(containers)}
        with suppress(LabError), closing(Client(self._find_address(f"{OTHER}-0"), None)) as client:
            description["its data"] = describe_data(client)
        return description

    def list_backups(self) -> list[Path]:
        """Return the snapshots of the cluster's backups."""
        return find_databases(backups_of(self._etcd))

    def _find_address(self, pod: str) -> str:
        address: str = self._etcd.namespace.request("GET", f"pods/{pod}")["status"].get("podIP", "")
        if not address:
            raise LabError(f"the pod {pod} has no address")
        return address
