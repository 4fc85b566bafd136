"""A member's turn at a defragmentation, with real etcd."""

import math
import shutil
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.hosts.changes.etcd_client import HostClient
from requorum.hosts.procedures.quota.changes import Defragment
from requorum.k3s.facts import Server
from requorum.k3s.performance import list_turn_commands
from requorum.remote import Result
from requorum.run.performance.turns import Turn, plan_turn
from tests.real_etcd.members import FakeRemote, ctl
from tests.real_etcd.tail_cluster import Cluster, Etcd


@dataclass
class Host(FakeRemote):
    login: str = ""

    def run(self, script: str, *, seconds: float = 30, stdin: bytes = b"", change: bool = False) -> Result:
        variables = f"etcd_login={self.login} etcd_data_dir={self.member.data}\n"
        return super().run(variables + script, seconds=seconds, stdin=stdin)


@pytest.mark.parametrize("state", ["healthy", "alarm", "authentication"])
def test_the_leader_hands_over_first(etcds: list[Etcd], tmp_path: Path, state: str) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 2) as cluster:
            first = cluster.members[0]
            hosts = {member.name: Host(member) for member in cluster.members}
            assert HostClient(hosts[first.name]).read_shortest_lease() == math.inf
            first.client().call("lease/grant", TTL="3600")
            first.client().call("lease/grant", TTL="300", ID="-7")
            if state == "alarm":
                first.client().call("maintenance/alarm", action="ACTIVATE", memberID="1", alarm="NOSPACE")
            if state == "authentication":
                for words in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
                    ctl(first, *words.split())
                hosts = {member.name: Host(member, login="root:secret") for member in cluster.members}
            serving = {name: HostClient(host).status() for name, host in hosts.items()}
            [leader] = [name for name, status in serving.items() if status.is_leader]

            Defragment(leader, 60, plan_turn(leader, serving)).do(hosts[leader])

            client = HostClient(hosts[leader])
            assert not client.status().is_leader, etcd.version
            assert hosts[leader].count("ctl defrag") == 1
            assert client.read_shortest_lease() == 300


def test_a_leftover_file_is_removed(etcds: list[Etcd], tmp_path: Path) -> None:
    with Cluster.of(etcds[0], tmp_path / "etcd", 1) as cluster:
        [member] = cluster.members
        snap = member.data / "member/snap"
        shutil.copy(snap / "db", snap / "db.tmp")
        Defragment(member.name, 60, Turn(member.name, removes_leftover=True)).do(Host(member))
        assert not (snap / "db.tmp").exists()
        assert member.serves()


def test_the_commands_for_k3s_never_defragment_the_leader(etcds: list[Etcd], tmp_path: Path) -> None:
    (tmp_path / "tls/etcd").mkdir(parents=True)
    for name in ("server-ca.crt", "client.crt", "client.key"):
        (tmp_path / "tls/etcd" / name).touch()  # curl wants them even without TLS.
    with Cluster.of(etcds[-1], tmp_path / "etcd", 2) as cluster:
        hosts = {member.name: Host(member) for member in cluster.members}
        serving = {name: HostClient(host).status() for name, host in hosts.items()}
        follower, leader = sorted(serving, key=lambda name: serving[name].is_leader)

        def paste(name: str) -> str:
            gateway = f"http://127.0.0.1:{hosts[name].member.client_port}"
            server = SimpleNamespace(gateway=gateway, settings=SimpleNamespace(server_dir=tmp_path))
            commands = list_turn_commands(plan_turn(name, serving), cast("Server", server), serving[name])
            return hosts[name].run(" && ".join(commands)).stdout

        assert paste(follower) == "Defragmented\n"
        assert paste(leader) == "Defragmented\n"
        assert HostClient(hosts[follower]).status().is_leader
        assert paste(follower) == ""
