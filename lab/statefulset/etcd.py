"""Query and control the members of a deployed StatefulSet."""

import json
import os
import signal
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from lab import wait, workloads
from lab.client import Client, KeyValue
from lab.errors import LabError
from lab.shell import Completed
from lab.statefulset import processes
from lab.statefulset.namespace import Document, Namespace
from lab.statefulset.options import PASSWORD, Options

_ABSENT_IMAGE = "lab.invalid/stopped:1"


class Etcd:
    """The StatefulSet `etcd` in one namespace. A member is given by its ordinal."""

    def __init__(self, namespace: Namespace, options: Options) -> None:
        """Attach to a StatefulSet that was deployed with `options`."""
        self.namespace = namespace
        self.options = options
        self.lab = namespace.lab
        self.members = range(options.members)

    def init_arguments(self, inventory: Path) -> list[str]:
        """Return the arguments with which `requorum` writes the inventory. The cluster is named after the namespace."""
        name = self.namespace.name
        target = ["--statefulset", f"{name}/etcd", "--tools-image", workloads.TOOLS_IMAGE]
        return ["init", *target, "--cluster", name, "-o", str(inventory)]

    def statefulset(self) -> Document:
        """Return the StatefulSet as it is now."""
        return self.namespace.request("GET", f"/apis/apps/v1/namespaces/{self.namespace.name}/statefulsets/etcd")

    def pod(self, member: int) -> Document:
        """Return a member's pod. Raises LabError if there is none."""
        return self.namespace.request("GET", f"pods/etcd-{member}")

    def volume(self, member: int) -> Path:
        """Return the directory through which this machine sees a member's claim."""
        claim = self.namespace.request("GET", f"persistentvolumeclaims/data-etcd-{member}")
        node = claim["metadata"]["annotations"]["volume.kubernetes.io/selected-node"]
        return self.lab.path_on(node, f"{workloads.VOLUMES}/{claim['spec']['volumeName']}")

    def etcdctl(self, member: int, *arguments: str, stdin: str | None = None, check: bool = True) -> Completed:
        """Run etcdctl in a member's pod against that member, as root."""
        options = self.options
        flags = [f"--endpoints={options.scheme}://etcd-{member}.{options.domain(self.namespace.name)}:2379"]
        if options.tls:
            directory = options.layout.certificates
            flags += [f"--cacert={directory}/ca.crt", f"--cert={directory}/cert.pem", f"--key={directory}/key.pem"]
        if options.password:
            flags.append(f"--user=root:{PASSWORD}")
        execute = ["exec", f"--stdin={stdin is not None}", f"etcd-{member}", "--container=etcd", "--"]
        return self.namespace.admin(*execute, "etcdctl", *flags, *arguments, stdin=stdin, check=check)

    def client(self, member: int, timeout: float = 30) -> Client:
        """Return a client that connects from this machine to the member's present pod, as root."""
        address = self.pod(member)["status"].get("podIP")
        if not address:
            raise LabError(f"the pod etcd-{member} has no address")
        secrets = self.namespace.directory if self.options.tls else None
        client = Client(address, secrets, timeout, check_name=False)
        if self.options.password:
            try:
                client.log_in("root", PASSWORD)
            except LabError:
                client.close()
                raise
        return client

    def fill(
        self,
        keys: int = 100,
        megabytes: int = 0,
        prefix: str = "/app/",
        make_value: Callable[[int], bytes] = os.urandom,
    ) -> dict[bytes, KeyValue]:
        """Write `keys` small keys, and `megabytes` of large values. Return all keys once the serving members have them."""
        pairs = [(f"{prefix}k{number}".encode(), f"v{number}".encode()) for number in range(keys)]
        member = self.find_serving()
        with closing(self.client(member)) as client:
            for start in range(0, keys, 100):
                client.put_all(pairs[start : start + 100])
            for number in range(megabytes):
                client.put_all((f"{prefix}bulk/{number}/{part}".encode(), make_value(100_000)) for part in range(10))
        for other in self.members:
            self.is_serving(other)  # a linearizable read waits until the member has caught up
        return self.read_all(member)

    def read_all(self, member: int, prefix: str = "") -> dict[bytes, KeyValue]:
        """Return the member's own keys. This needs quorum only to log in."""
        with closing(self.client(member)) as client:
            return client.read_all(page=200, prefix=prefix.encode())

    def member_list(self, member: int) -> list[Document]:
        """Return the member list as one member knows it."""
        with closing(self.client(member)) as client:
            return [json.loads(entry) for entry in client.members()]

    def is_serving(self, member: int) -> bool:
        """Return whether the member serves a linearizable read."""
        try:
            with closing(self.client(member, timeout=3)) as client:
                return client.healthy()
        except LabError:
            return False

    def find_serving(self, other_than: int | None = None) -> int:
        """Return the first member that serves. Raises LabError if there is none."""
        for member in self.members:
            if member != other_than and self.is_serving(member):
                return member
        raise LabError(f"no member in the namespace {self.namespace.name} serves a linearizable read")

    def lead(self, member: int) -> None:
        """Make a member the leader. All members must be serving."""
        statuses = {}
        for ordinal in self.members:
            with closing(self.client(ordinal)) as client:
                statuses[ordinal] = client.call("/maintenance/status")
        for ordinal, status in statuses.items():
            if ordinal != member and status["leader"] == status["header"]["member_id"]:
                self.etcdctl(ordinal, "move-leader", f"{int(statuses[member]['header']['member_id']):x}")

    def wait_whole(self, within: float = 180) -> None:
        """Wait until every pod is Ready, serves linearizable reads, and lists exactly these members as voters."""

        def check_all() -> None:
            for member in self.members:
                self._check_pod(member)
            for member in self.members:
                self._check_member(member)

        wait.until_passes(check_all, f"etcd in the namespace {self.namespace.name} is whole", within)

    def wait_down(self, *members: int, within: float = 120) -> None:
        """Wait until the container of each of these members has ended at least once, and the member does not serve."""

        def check_all() -> None:
            for member in members:
                if not self._container_status(member).get("lastState"):
                    raise LabError(f"the container of etcd-{member} has never ended")
                if self.is_serving(member):
                    raise LabError(f"etcd-{member} serves")

        wait.until_passes(check_all, "the broken members are down", within)

    def stop(self, *members: int) -> None:
        """Kill members, so that no preStop hook runs. An absent image keeps each down until its pod is deleted."""
        patch = {"spec": {"containers": [{"name": "etcd", "image": _ABSENT_IMAGE}]}}
        for member in members:
            processes.send(processes.find(self.lab, self.pod(member)), signal.SIGKILL)
            self.namespace.request("PATCH", f"pods/etcd-{member}", patch)

        def are_stopped() -> bool:
            return not any("running" in self._container_status(member).get("state", {}) for member in members)

        wait.until(are_stopped, "the kubelet reports the members as stopped", within=60, every=0.3)

    def start(self, *members: int) -> None:
        """Start stopped members, or restart running ones, by deleting their pods. This does not wait for etcd."""
        self.namespace.admin("delete", "pod", *(f"etcd-{member}" for member in members))

    def _container_status(self, member: int) -> Document:
        statuses: list[Document] = self.pod(member)["status"].get("containerStatuses", [])
        for status in statuses:
            if status["name"] == "etcd":
                return status
        return {}

    def _check_pod(self, member: int) -> None:
        status = self._container_status(member)
        if not status.get("ready"):
            raise LabError(f"etcd-{member} is not Ready: {status.get('state', 'it has no container')}")
        pod = self.pod(member)
        if "deletionTimestamp" in pod["metadata"]:
            raise LabError(f"etcd-{member} is being deleted")
        if processes.is_in_start_script(self.lab, pod):
            raise LabError(f"etcd-{member} is still in its start script")

    def _check_member(self, member: int) -> None:
        if not self.is_serving(member):
            raise LabError(f"etcd-{member} does not serve a linearizable read")
        entries = self.member_list(member)
        voters = {entry.get("name") for entry in entries if not entry.get("isLearner")}
        if len(entries) != len(self.members) or voters != {f"etcd-{other}" for other in self.members}:
            raise LabError(f"etcd-{member} has the member list {entries}")
