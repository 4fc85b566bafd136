"""`EtcdMember`: reachability of peer ports, hashes, and listeners."""

from __future__ import annotations

import socket
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.engine.cluster import EtcdMember
from requorum.engine.run import Run
from requorum.facts.process import Process
from tests.unit.builders import conf, facts, machine, name, process
from tests.unit.local_shell import LocalShell, Said


class FakePeer(EtcdMember):
    """A member whose `listeners` returns prepared results, one per call."""

    results: list[tuple[Process, ...]]

    def listeners(self) -> tuple[Process, ...]:
        return self.results.pop(0)


def unreachable(address: str, *results: tuple[Process, ...]) -> list[str]:
    """Return the addresses of member 1 that member 0 cannot reach, given the listeners before and after the attempt."""
    other = facts(1, conf=conf(1, ETCD_INITIAL_ADVERTISE_PEER_URLS=f"https://{address}"))
    run = cast("Run", SimpleNamespace(remotes=dict.fromkeys((name(0), name(1)), LocalShell()), survey={name(1): other}))
    peer = FakePeer(run, name(1))
    peer.results = list(results)
    return EtcdMember(run, name(0)).unreachable_peer_urls(peer)


@pytest.fixture
def closed() -> str:
    """Return a loopback address on which nothing listens."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{taken.getsockname()[1]}"


RUNNING, ANOTHER = (process(started=5000),), (process(started=6000),)


def test_an_open_port_is_reachable() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert unreachable(f"127.0.0.1:{server.getsockname()[1]}", RUNNING, RUNNING) == []


def test_a_refusal_counts_as_reachable_if_etcd_is_down(closed: str) -> None:
    assert unreachable(closed, (), ()) == []


def test_a_refusal_while_etcd_listens_means_a_firewall(closed: str) -> None:
    assert unreachable(closed, RUNNING, RUNNING) == [closed]


@pytest.mark.parametrize("results", [(RUNNING, ()), (RUNNING, ANOTHER), ((), RUNNING)])
def test_a_refusal_counts_as_reachable_while_etcd_restarts(
    closed: str, results: tuple[tuple[Process, ...], ...]
) -> None:
    """An emptied member bootstraps a cluster, fails and is restarted, so it listens for only a second at a time."""
    assert unreachable(closed, *results) == []


def test_a_name_that_does_not_resolve_is_unreachable() -> None:
    assert unreachable("nowhere.invalid:2380", RUNNING, RUNNING) == ["nowhere.invalid:2380"]


class HashHost:
    """A host that responds to every command with a hash, and remembers the last command."""

    def __init__(self) -> None:
        self.asked = ""

    def run(self, script: str, *, seconds: float, stdin: bytes = b"") -> Said:
        self.asked = script
        return Said(0, '[{"HashKV": {"header": {"cluster_id": 1}, "hash": 2}}]', "")


@pytest.mark.parametrize(
    ("versions", "of_keys"),
    [
        (("3.4.23", "3.4.23"), False),
        (("3.2.32", "3.2.32"), True),
        (("3.3.25", "3.2.32"), True),  # half upgraded: one kind of hash for both
        (("3.4.23", ""), False),  # the version in its image is not known yet
    ],
)
def test_all_members_use_the_same_kind_of_hash(versions: tuple[str, str], of_keys: bool) -> None:
    reached = {
        name(n): facts(n, machine=machine(n, etcd_version=version, etcdctl_version=version))
        for n, version in enumerate(versions)
    }
    host = HashHost()
    run = cast("Run", SimpleNamespace(remotes=dict.fromkeys(reached, host), survey=reached, reached=reached))
    for member in reached:
        assert EtcdMember(run, member).hash_at(7, ()).value == 2
        assert ("hashkv" not in host.asked, ("pages 7 " if of_keys else "--rev=7") in host.asked) == (of_keys, True)


@pytest.mark.parametrize(("listens", "usual"), [("", True), ("https://{}:2380,http://127.0.0.1:{}", False)])
def test_listeners_are_found_on_the_configured_peer_ports(listens: str, usual: bool) -> None:
    """An abort waits for the survivor's peer port, which need not be 2380."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        settings = conf(0, ETCD_LISTEN_PEER_URLS=listens.format("10.0.0.10", port))
        assert settings.peer_ports == ({2380} if usual else {2380, port})
        run = SimpleNamespace(remotes={name(0): OneEtcd(port)}, survey={name(0): facts(0, conf=settings)})
        assert bool(EtcdMember(cast("Run", run), name(0)).listeners()) is not usual


class OneEtcd:
    """A host with one etcd process and one open port."""

    def __init__(self, port: int) -> None:
        self.port = port

    def run(self, script: str, *, seconds: float) -> Said:
        return Said(0, f"7 100 L2V0Y2QA \n--- and ---\n{self.port:04X} ", "")
