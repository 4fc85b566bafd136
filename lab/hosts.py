"""Access to the hosts of an existing lab: commands and etcd health."""

import json
import shlex
from collections.abc import Iterable
from pathlib import Path

from lab import machine, runtimes, wait
from lab.client import ROOT, Client, Login
from lab.errors import LabError
from lab.parallel import in_parallel
from lab.shell import Completed
from lab.spec import Host
from lab.state import Record


class LabHosts:
    """Run commands on a lab's hosts and query their etcd members. A host is given as a `Host`, or by short or full name.

    This is a base class of `Lab`. The modules that `Lab` itself uses take this type, so they need not import `Lab`.
    """

    def __init__(self, record: Record) -> None:
        self.record = record
        self.hosts = record.hosts
        self.machines = record.machines
        self.inventory_path = record.directory / "inventory.yaml"
        self.secrets = record.directory / "secrets"
        self.runtime = runtimes.of(record.spec)

    def host(self, name: str | Host) -> Host:
        """Return the host with this full or short name. Raises LabError if there is none."""
        if isinstance(name, Host):
            return name
        for host in self.machines:
            if name in (host.name, host.short):
                return host
        known = ", ".join(host.short for host in self.machines)
        raise LabError(f"the lab {self.record.spec.name!r} has no host {name!r}; it has {known}")

    def runtime_of(self, host: str | Host) -> runtimes.Runtime:
        """Return the commands that control etcd on a host. `runtime` has those of the first host."""
        return runtimes.of(self.record.spec, self.host(host))

    def is_on(self, host: str | Host) -> bool:
        """Return whether the host is powered on."""
        return machine.is_on(self.record, self.host(host))

    def path_on(self, host: str | Host, path: str) -> Path:
        """Return the path through which this machine sees a file of a running host. Do not resolve it."""
        where = self.host(host)
        pid = machine.init_pid(self.record, where)
        if pid is None:
            raise LabError(f"{where.name} is switched off")
        return Path(f"/proc/{pid}/root") / path.lstrip("/")

    def run(
        self, host: str | Host, command: str, *, timeout: float = 60, stdin: str | None = None, check: bool = True
    ) -> Completed:
        """Run a shell line on the host as root, without SSH.

        Args:
            host: the host to run it on.
            command: passed to /bin/bash -c.
            timeout: seconds.
            stdin: text for its standard input.
            check: raise LabError unless it exits with 0.
        """
        return machine.run_inside(self.record, self.host(host), command, timeout=timeout, stdin=stdin, check=check)

    def etcdctl(self, host: str | Host, *arguments: str, timeout: float = 30, check: bool = True) -> Completed:
        """Run etcdctl (v3) on the host against its own member. A single argument is shell text, such as `put a b`."""
        where = self.host(host)
        text = arguments[0] if len(arguments) == 1 else shlex.join(arguments)
        paths = where.certificates
        credentials = ""
        if paths:
            credentials = f"--cacert {paths.ca} --cert {paths.peer} --key {paths.peer_key}"
        elif self.record.spec.requires_login:
            credentials = f"--user {ROOT.user}:{ROOT.password}"
        line = f"{self.runtime_of(where).etcdctl} --endpoints {where.client_url} {credentials} {text}"
        return self.run(where, line, timeout=timeout, check=check)

    def client(self, host: str | Host, timeout: float = 5, login: Login = ROOT) -> Client:
        """Return a client that connects to the host's member from this machine. Only a lab with a past has logins."""
        where = self.host(host)
        secrets = self.secrets if where.certificates else None
        return Client(where.address, secrets, timeout, login=login if self.record.spec.requires_login else None)

    def healthy(self, host: str | Host) -> bool:
        """Return whether the host's member serves a linearizable read."""
        client = self.client(host, timeout=1)
        try:
            return client.healthy()
        finally:
            client.close()

    def wait_healthy(self, hosts: Iterable[str | Host] | None = None, within: float = 60) -> None:
        """Wait up to `within` seconds until every member, or those on `hosts`, serves linearizable reads."""
        wanted = list(self.hosts) if hosts is None else [self.host(host) for host in hosts]

        def wait_for_host(host: Host) -> None:
            wait.until(lambda: self.healthy(host), f"etcd on {host.name} serves a linearizable read", within, every=0.2)

        in_parallel(wait_for_host, wanted)

    def wait_peers_listen(self, hosts: Iterable[str | Host], within: float = 60) -> None:
        """Wait up to `within` seconds until etcd listens on its peer port, 2380, on each of `hosts`."""

        def wait_for_host(host: Host) -> None:
            wait.until(lambda: machine.listens(self.record, host, 2380), f"etcd on {host.name} listens on 2380", within)

        in_parallel(wait_for_host, map(self.host, hosts))

    def leader(self) -> Host:
        """Return the host of the current leader.

        Raises:
            LabError: no member reports being the leader.
        """
        for host in self.hosts:
            own, led_by = self._ids(host)
            if own and own == led_by:
                return host
        raise LabError("no member reports being the leader")

    def lead(self, host: str | Host) -> None:
        """Make a host's member the leader."""
        before, where = self.leader(), self.host(host)
        if before != where:
            self.etcdctl(before, "move-leader", f"{self._ids(where)[0]:x}")

    def _ids(self, host: Host) -> tuple[int, int]:
        """Return the IDs of the host's member and of its leader; 0 for an ID that it does not report."""
        done = self.etcdctl(host, "endpoint", "status", "-w", "json", check=False)
        if done.returncode:
            return 0, 0
        status = json.loads(done.stdout)[0]["Status"]
        return status["header"]["member_id"], status["leader"]
