"""What a witness can see of a cluster with a past."""

import hashlib
import json
from contextlib import closing, suppress
from pathlib import Path
from typing import Protocol

from lab.client import Client, Login
from lab.errors import LabError
from lab.hosts import LabHosts
from lab.parallel import in_parallel
from lab.past import other_etcd
from lab.spec import Host


class Scene(Protocol):
    """One cluster and its surroundings, however etcd is deployed."""

    def list_members(self) -> list[str]:
        """Return the names of the hosts or pods that should have a member."""

    def connect(self, member: str, login: Login, timeout: float) -> Client:
        """Return a client of one member. Raises LabError if the member has no address."""

    def describe_other_etcd(self) -> dict[str, str]:
        """Return what no run may change about the other application's etcd. What cannot be seen now is left out."""

    def list_backups(self) -> list[Path]:
        """Return the database files of all backups."""


class OnHosts:
    """The cluster of a lab's hosts."""

    def __init__(self, lab: LabHosts) -> None:
        self._lab = lab

    def list_members(self) -> list[str]:
        """Return the short names of the etcd hosts."""
        return [host.short for host in self._lab.hosts]

    def connect(self, member: str, login: Login, timeout: float) -> Client:
        """Return a client of the member on a host."""
        return self._lab.client(member, timeout, login)

    def describe_other_etcd(self) -> dict[str, str]:
        """Return its unit, its directory, its process and its data, for each host that has power."""
        description: dict[str, str] = {}
        for of_host in in_parallel(self._describe_other_member, filter(self._lab.is_on, self._lab.hosts)):
            description |= of_host
        return description

    def list_backups(self) -> list[Path]:
        """Return the databases in the lab's directory of backups, and in that of each host."""
        record = self._lab.record
        directories = [record.backups, *(record.upper(host) / "backup" for host in self._lab.hosts)]
        return [path for directory in directories for path in find_databases(directory)]

    def list_member_files(self) -> list[Path]:
        """Return the WAL segments and databases of the members whose hosts have power."""
        paths: list[Path] = []
        for host in filter(self._lab.is_on, self._lab.hosts):
            member = self._lab.path_on(host, f"{self._lab.record.spec.data_dir_of(host)}/member")
            paths += [*member.glob("wal/*.wal"), *member.glob("snap/db")]
        return paths

    def _describe_other_member(self, host: Host) -> dict[str, str]:
        def ask(command: str) -> str:
            return " ".join(self._lab.run(host, command, check=False).stdout.split())

        files = ask(f"ls -A {other_etcd.DATA_DIR}")
        unit = ask(f"systemctl cat {other_etcd.UNIT}; systemctl is-enabled {other_etcd.UNIT}")
        description = {
            f"the data directory on {host.short}": files,
            f"the unit on {host.short}": hashlib.sha256(unit.encode()).hexdigest()[:12],
        }
        if "member" in files.split():  # A member without data crashes, so its process changes by itself.
            description[f"the process on {host.short}"] = ask(f"systemctl show -p MainPID {other_etcd.UNIT}")
        with closing(other_etcd.connect(host, timeout=1)) as client, suppress(LabError):
            description[f"the data on {host.short}"] = describe_data(client)
        return description


def describe_data(client: Client) -> str:
    """Return a member's revision and the IDs in its member list."""
    members = [json.loads(member)["ID"] for member in client.members()]
    return f"revision {client.revision()}, members {', '.join(members)}"


def find_databases(directory: Path) -> list[Path]:
    """Return the snapshots and the copies of a database below a directory."""
    return [*directory.rglob("*.db"), *directory.rglob("snap/db")]
