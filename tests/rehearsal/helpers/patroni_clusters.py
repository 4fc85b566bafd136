"""Run Debian's Patroni and PostgreSQL on a lab's hosts, each with a client that keeps trying to commit rows there."""

from dataclasses import dataclass
from itertools import combinations, groupby

import yaml

from lab import Lab, wait
from lab.parallel import in_parallel
from lab.spec import Host
from tests.rehearsal.helpers.hazards import put

PACKAGES = ("patroni", "python3-etcd", "postgresql")
LEADER_KEY = "/service/orders/leader"
PATRONICTL = "patronictl -c /etc/patroni/config.yml"

_ATTEMPTS = "/var/lib/postgresql/attempts"
# All hosts share the kernel's monotonic clock. A row is the time at which its attempt began.
_CLIENT = f"""
import time, psycopg2
connection = None
with open("{_ATTEMPTS}", "a", buffering=1) as log:
    while True:
        row = time.monotonic_ns()
        try:
            if connection is None or connection.closed:
                connection = psycopg2.connect("dbname=postgres")
                connection.autocommit = True
            connection.cursor().execute("insert into written values (%s)", (row,))
            print(row, "committed", file=log)
        except psycopg2.Error:
            print(row, "refused", file=log)
        time.sleep(0.2)
"""


def _settings(lab: Lab, host: Host, programs: str, store: str) -> str:
    rules = ["local all all trust", "host all all samenet trust", "host replication all samenet trust"]
    postgresql = {"use_pg_rewind": True, "pg_hba": rules, "parameters": {"shared_buffers": "16MB"}}
    settings = {
        "scope": "orders",
        "name": host.short,
        "restapi": {"listen": f"{host.address}:8008", "connect_address": f"{host.address}:8008"},
        store: {"hosts": [f"{one.address}:2379" for one in lab.hosts]},
        "bootstrap": {
            "dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 6, "postgresql": postgresql},
            "initdb": ["no-sync"],
        },
        "postgresql": {
            "listen": f"{host.address}:5432",
            "connect_address": f"{host.address}:5432",
            "data_dir": "/var/lib/postgresql/orders",
            "bin_dir": programs,
            "basebackup": ["no-sync", {"checkpoint": "fast"}],
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
        },
        "watchdog": {"mode": "off"},
    }
    return yaml.safe_dump(settings)


@dataclass(frozen=True, slots=True)
class Patroni:
    """A Patroni cluster with one node on each etcd host. Nodes have their host's short name."""

    lab: Lab
    store: str = "etcd3"
    """The section of Patroni's settings. `etcd` is the v2 API."""

    @property
    def nodes(self) -> list[str]:
        """The names of all nodes."""
        return [host.short for host in self.lab.hosts]

    def _start_first(self, leader: str) -> None:
        def configure(host: Host) -> None:
            programs = self.lab.run(host, "systemctl stop 'postgresql*' && echo /usr/lib/postgresql/*/bin").stdout
            settings = _settings(self.lab, host, programs.strip(), self.store)
            put(self.lab, host.short, "/etc/patroni/config.yml", settings)
            put(self.lab, host.short, "/opt/client.py", _CLIENT)
            self.lab.run(host, "systemd-run --unit=client --uid=postgres python3 /opt/client.py")

        in_parallel(configure, self.lab.hosts)
        self.systemctl("start", leader)
        wait.until(lambda: self.leader() == leader, "Patroni has bootstrapped", 120, every=1)

    def bootstrap(self, primary: str) -> None:
        """Create the cluster and start the clients."""
        self._start_first(primary)
        self.sql(primary, "create table written (id bigint)")
        self.systemctl("start", *self.nodes)
        assert self.wait_complete() == primary

    def systemctl(self, verb: str, *nodes: str) -> None:
        """Start, stop or restart Patroni, and PostgreSQL with it."""
        in_parallel(lambda node: self.lab.run(node, f"systemctl {verb} patroni"), nodes)

    def sql(self, node: str, statement: str) -> list[str]:
        """Return the rows of a statement; none if it fails."""
        return self.lab.run(node, "psql -U postgres -qAt", stdin=statement, check=False).stdout.splitlines()

    def leader(self) -> str:
        """Return the node that the leader key names, as the first member has it."""
        if self.store == "etcd":
            return self.lab.run(self.nodes[0], f"ETCDCTL_API=2 etcdctl get {LEADER_KEY}", check=False).stdout.strip()
        read = ["get", LEADER_KEY, "--print-value-only", "--consistency=s"]
        return self.lab.etcdctl(self.nodes[0], *read).stdout.strip()

    def value(self, name: str) -> str:
        """Return one of the cluster's v3 keys, as the last member has it."""
        return self.lab.etcdctl(self.nodes[-1], f"get /service/orders/{name} --print-value-only").stdout.strip()

    def configure(self, setting: str) -> None:
        """Change the dynamic configuration, given as NAME=VALUE."""
        self.lab.run(self.nodes[-1], f"{PATRONICTL} edit-config --force --quiet --set {setting}")

    def _attempts(self, node: str) -> list[tuple[int, bool]]:
        path = self.lab.record.upper(self.lab.host(node)) / _ATTEMPTS.lstrip("/")
        lines = path.read_text(encoding="ascii").split("\n")[:-1]
        return [(int(row), result == "committed") for row, result in map(str.split, lines)]

    def writable(self) -> list[str]:
        """Return the nodes that committed their client's latest row."""
        return [node for node in self.nodes if any(is_committed for _, is_committed in self._attempts(node)[-1:])]

    def wait_complete(self, within: float = 120) -> str:
        """Wait until exactly one node accepts writes and all others stream from it. Return that node."""
        streaming = "select application_name from pg_stat_replication where state = 'streaming'"

        def is_complete() -> bool:
            found = self.writable()
            return len(found) == 1 and sorted(found + self.sql(found[0], streaming)) == self.nodes

        wait.until(is_complete, "one primary accepts writes and the other nodes stream from it", within, every=1)
        return self.writable()[0]

    def overlaps(self) -> list[str]:
        """Describe each period so far in which two nodes accepted writes."""
        periods = []
        for node in self.nodes:
            for is_committed, attempts in groupby(self._attempts(node), key=lambda attempt: attempt[1]):
                rows = [row for row, _ in attempts]
                if is_committed:
                    periods.append((rows[0], rows[-1], node))
        return [
            f"{first} and {second} for {(min(end, second_end) - start) / 1e9:.1f} s"
            for (_, end, first), (start, second_end, second) in combinations(sorted(periods), 2)
            if start <= end
        ]

    def lost_rows(self, primary: str) -> int:
        """Return how many rows that any node has committed are missing on the primary."""
        committed = {row for node in self.nodes for row, is_committed in self._attempts(node) if is_committed}
        assert committed
        return len(committed - set(map(int, self.sql(primary, "select id from written"))))
