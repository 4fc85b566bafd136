"""Run the members of a drawn situation, and give them the data of a cluster that has run for a long time.

A member runs either as its host's service or "by hand", in a transient unit. The second way creates the past (other
URLs, other names, a forced start) in the same way for every layout, and leaves the service's settings alone.
"""

import contextlib
import hashlib
import json
import shlex
from collections.abc import Iterable
from pathlib import Path

from lab import layout_files, layouts, machine, state, wait
from lab.client import ROOT, Client
from lab.cluster import Lab
from lab.drawn.outside import AGENT
from lab.drawn.situation import Situation
from lab.errors import LabError
from lab.layouts import MEMBER_PIDS
from lab.parallel import in_parallel
from lab.settings import Settings, flags
from lab.shell import run
from lab.spec import Host

PREFIX = "/app/"
OLD_KEYS = {f"{PREFIX}old-{number:02}": f"amount={number:02}" for number in range(50)}
"""The keys whose WAL records are purged."""
PASSWORD = ROOT.password
BY_HAND = "lab-by-hand"
RECIPE = 1
"""Increment this when a change to this module changes the matured data."""


class Members:
    """The etcd members of a lab, which are stopped and empty at first. Those with a past are serving."""

    def __init__(self, lab: Lab, situation: Situation) -> None:
        self.lab, self.situation = lab, situation
        self.voters = lab.hosts[: len(situation.voters)]
        self.data = lab.record.spec.data_dir
        self.token = "etcd-cluster-1" if situation.spec.layout == layouts.DEFAULT else "lab-cluster"
        self.login = ""
        if situation.spec.past:
            self.log_in()
        self._by_hand: set[Host] = set()
        self._settings: dict[Host, Settings] = {host: {} for host in lab.hosts}

    def log_in(self) -> None:
        """Send every later request as root."""
        self.login = f"--user root:{PASSWORD}"

    def having(self, *faults: str) -> list[Host]:
        """Return the hosts that have one of these faults."""
        return [host for host in self.lab.hosts if self.situation.faults[host.index] in faults]

    def without(self, *faults: str) -> list[Host]:
        """Return the hosts that have none of these faults."""
        return [host for host in self.lab.hosts if host not in self.having(*faults)]

    def path(self, host: Host, path: str) -> Path:
        """Return where this machine sees a file of a running host."""
        return Path(f"/proc/{machine.init_pid(self.lab.record, host)}/root{path}")

    def etcdctl(self, host: Host) -> str:
        """Return the command that reaches the host's member from that host."""
        program = f"{self.lab.runtime_of(host).etcdctl} {self.login}"
        if host in self._by_hand or not (tls := host.certificates):
            return f"{program} --endpoints http://{host.address}:2379"
        return f"{program} --endpoints {host.client_url} --cacert {tls.ca} --cert {tls.peer} --key {tls.peer_key}"

    def ask(self, host: Host, arguments: str, within: int = 40) -> str:
        """Repeat an etcdctl command until it succeeds, and return its output. Raises LabError after `within` seconds."""
        line = f"until {self.etcdctl(host)} {arguments}; do ((SECONDS < {within})) || exit 1; sleep 0.2; done"
        return self.lab.run(host, line, timeout=within + 30).stdout

    def list_ids(self, host: Host) -> dict[str, int]:
        """Return the member IDs that the host's member lists, by peer URL."""
        listed = json.loads(self.ask(host, "member list -w json"))["members"]
        return {url: int(member["ID"]) for member in listed for url in member["peerURLs"]}

    def read_log(self, host: Host) -> str:
        """Return all that the host's member has logged: as its service, by hand, and through a log collector."""
        units = f"-u {host.layout.unit} -u {BY_HAND} -u {AGENT}"
        return self.lab.run(host, f"journalctl --no-pager {units}", check=False).stdout

    def has_own_wal(self, host: Host) -> bool:
        """Return whether the host's WAL still has a write from before the faults. A restored member's does not."""
        return self.lab.run(host, f"grep -q {PREFIX}early- {self.data}/member/wal/*.wal", check=False).returncode == 0

    def is_running(self, host: Host) -> bool:
        """Return whether the host has an etcd process."""
        return self.lab.run(host, MEMBER_PIDS, check=False).returncode == 0

    def is_serving(self, host: Host) -> bool:
        """Return whether a voter serves a linearizable read on its main address, or a learner has a leader."""
        if host not in self.voters:
            return self.has_leader(host)
        return self.lab.run(host, f"{self.etcdctl(host)} --command-timeout 3s get x", check=False).returncode == 0

    def has_leader(self, host: Host) -> bool:
        """Return whether the host's member responds and has a leader."""
        client = Client(host.address, None, 1) if host in self._by_hand else self.lab.client(host, 1)
        with contextlib.closing(client), contextlib.suppress(LabError):
            return "etcd_server_has_leader 1" in client.metrics()
        return False

    def wait_for_leader(self, hosts: Iterable[Host]) -> None:
        """Wait until each of these members has a leader."""
        in_parallel(
            lambda host: wait.until(lambda: self.has_leader(host), f"{host.short} has a leader", 60, 0.2), hosts
        )

    def wait_stored(self, hosts: Iterable[Host], key: str) -> None:
        """Wait until a key is in the database file of each of these members."""
        files = [self.path(host, f"{self.data}/member/snap/db") for host in hosts]
        wait.until(lambda: all(key.encode() in file.read_bytes() for file in files), f"the members store {key}", 30)

    def configure(self, host: Host, settings: Settings) -> None:
        """Change settings of the host's service."""
        self._settings[host] |= settings
        for path, text in layout_files.files(self.lab.record.spec, self.lab.hosts, host, self._settings[host]).items():
            self.lab.run(host, f"cat > {path}", stdin=text)
        self.lab.run(host, "systemctl daemon-reload")

    def start(self, host: Host) -> None:
        """Start the host's service, without waiting."""
        self.lab.run(host, f"systemctl start --no-block {host.layout.unit}")

    def start_by_hand(self, host: Host, changes: Settings | None = None) -> None:
        """Start the member with its former name and URLs, without waiting."""
        name, url = self._former(host)
        settings = {
            "name": name,
            "data-dir": self.data,
            "listen-peer-urls": url,
            "initial-advertise-peer-urls": url,
            "listen-client-urls": f"http://{host.address}:2379",
            "advertise-client-urls": f"{url.rpartition(':')[0]}:2379",
            "initial-cluster": self._former_cluster(self.voters if host in self.voters else self.lab.hosts),
            "initial-cluster-state": "new" if host in self.voters else "existing",
            "initial-cluster-token": self.token,
            "peer-auto-tls": str(url.startswith("https")).lower(),
            "strict-reconfig-check": "false",
        }
        command = shlex.join([f"{host.layout.programs}/etcd", *flags(settings | (changes or {}))])
        self.lab.run(host, f"systemd-run --unit {BY_HAND} --uid {host.layout.user} {command}")
        self._by_hand.add(host)

    def stop(self, host: Host) -> None:
        """Stop the member, and kill it after a second: a leader whose peers stop too would keep trying to hand over."""
        unit = BY_HAND if host in self._by_hand else host.layout.unit
        stop = f"timeout 1 systemctl stop {unit} || {{ systemctl kill --signal KILL {unit}; systemctl stop {unit}; }}"
        self.lab.run(host, f"{stop}; systemctl reset-failed {unit}; ! {MEMBER_PIDS}")
        if host in self._by_hand:
            self.lab.run(host, f"rm -rf {self.data}/fixtures")  # the certificates of peer-auto-tls
            self._by_hand.remove(host)

    def copy_out(self, host: Host, target: Path) -> None:
        """Copy the member's data to a new directory on this machine."""
        run(["cp", "--archive", "--sparse=always", str(self.path(host, f"{self.data}/member")), str(target)])

    def copy_in(self, source: Path, host: Host) -> None:
        """Replace the data of a stopped member."""
        self.lab.run(host, f"rm -rf {self.data}/member")
        run(["cp", "--archive", "--sparse=always", str(source), str(self.path(host, f"{self.data}/member"))])
        self.lab.run(host, f"chown -R {host.layout.user}: {self.data}")

    def set_former_addresses(self, verb: str) -> None:
        """Add (`add`) or delete (`del`) the addresses that the hosts had before their settings changed."""
        for host in self.lab.hosts:
            if self._is_changed(host, "address"):
                self.lab.run(host, f"ip address {verb} {self._former_address(host)}/24 dev host0")

    def _is_changed(self, host: Host, setting: str) -> bool:
        return host.index in self.situation.changed and setting in self.situation.setting

    def _former_address(self, host: Host) -> str:
        return f"{host.address.rpartition('.')[0]}.{110 + host.index}"

    def _former(self, host: Host) -> tuple[str, str]:
        """Return the member's name and peer URL before its settings changed."""
        scheme = {"http": "https", "https": "http"}[host.scheme] if self._is_changed(host, "scheme") else host.scheme
        address = self._former_address(host) if self._is_changed(host, "address") else host.address
        port = 7001 if self._is_changed(host, "peer port") else 2380
        return f"old-{host.index}" if self._is_changed(host, "name") else host.etcd_name, f"{scheme}://{address}:{port}"

    def _former_cluster(self, hosts: Iterable[Host]) -> str:
        return ",".join("=".join(self._former(host)) for host in hosts)

    def mature(self) -> None:
        """Leave the members stopped, with OLD_KEYS, Raft snapshots and a purged WAL. The data is kept for later labs."""
        hosts = self.lab.hosts
        if self.situation.spec.past:  # It lacks only the keys.
            with contextlib.closing(self.lab.client(hosts[0], 20)) as client:
                _write_old_keys(client)
            self.wait_stored(hosts, max(OLD_KEYS))
            in_parallel(self.stop, hosts)
            return
        shape = repr((RECIPE, self.lab.record.root, self.token, len(self.voters), self._former_cluster(hosts)))
        # The shape contains the lab's addresses, so no other running lab uses this directory.
        kept = state.base() / "matured" / hashlib.sha256(shape.encode()).hexdigest()[:16]
        if kept.is_dir():
            in_parallel(lambda host: self.copy_in(kept / host.short, host), hosts)
            return
        self._write_history()
        part = self.lab.record.directory / kept.name
        part.mkdir()
        in_parallel(lambda host: self.copy_out(host, part / host.short), hosts)
        kept.parent.mkdir(exist_ok=True)
        part.rename(kept)

    def _write_history(self) -> None:
        lab, first = self.lab, self.lab.hosts[0]
        eager = {"snapshot-count": "20", "max-wals": "1", "max-request-bytes": "2100000"}
        in_parallel(lambda host: self.start_by_hand(host, eager), self.voters)
        self.wait_for_leader(self.voters)
        for learner in lab.hosts[len(self.voters) :]:
            self.ask(first, "member add {} --learner --peer-urls {}".format(*self._former(learner)))
            for voter in self.voters:  # the learner may ask any of them for the member list
                self.ask(voter, "get x")
            self.start_by_hand(learner, eager)
            self.wait_for_leader([learner])
        with contextlib.closing(Client(first.address, None, 20)) as client:
            _write_old_keys(client)
            # A put with an unknown lease fills the WAL, but not the database.
            fill = f"head -c 2050000 /dev/zero | {self.etcdctl(first)} put --lease 1 /filler || true"
            lab.run(first, f"until compgen -G '{self.data}/member/wal/*1-*.wal'; do {fill}; done", timeout=180)
            for number in range(30):
                client.put(f"/tick/{number}".encode(), b"x")
        self.wait_stored(lab.hosts, "/tick/29")
        in_parallel(self.stop, lab.hosts)

        def purge(host: Host) -> None:
            self.start_by_hand(host, eager)  # etcd purges when it starts, and then only every 30 seconds
            wal = self.path(host, f"{self.data}/member/wal")
            wait.until(lambda: not any(wal.glob(f"{0:016}-*")), f"{host.short} has purged its WAL", 20)
            self.stop(host)

        in_parallel(purge, lab.hosts)


def _write_old_keys(client: Client) -> None:
    for key, value in OLD_KEYS.items():
        client.put(key.encode(), value.encode())
