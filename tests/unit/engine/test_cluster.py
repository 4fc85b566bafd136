"""What a step may ask of a member: who can be reached from where."""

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


class Seen(EtcdMember):
    """A member of which the listeners, look by look, are known."""

    looks: list[tuple[Process, ...]]

    def listeners(self) -> tuple[Process, ...]:
        return self.looks.pop(0)


def dialled(place: str, *looks: tuple[Process, ...]) -> list[str]:
    """What member 0 does not reach of member 1, at this host and port; who listens there before, and after."""
    other = facts(1, conf=conf(1, ETCD_INITIAL_ADVERTISE_PEER_URLS=f"https://{place}"))
    run = cast("Run", SimpleNamespace(remotes=dict.fromkeys((name(0), name(1)), LocalShell()), survey={name(1): other}))
    seen = Seen(run, name(1))
    seen.looks = list(looks)
    return EtcdMember(run, name(0)).unreachable_peer_urls(seen)


@pytest.fixture
def closed() -> str:
    """A place on the loopback on which nobody listens."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{taken.getsockname()[1]}"


RUNNING, ANOTHER = (process(started=5000),), (process(started=6000),)


def test_an_open_port_is_reached() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert dialled(f"127.0.0.1:{server.getsockname()[1]}", RUNNING, RUNNING) == []


def test_a_refusal_where_nobody_listens_is_an_answer(closed: str) -> None:
    assert dialled(closed, (), ()) == []


def test_a_refusal_where_etcd_listens_is_that_of_a_firewall(closed: str) -> None:
    assert dialled(closed, RUNNING, RUNNING) == [closed]


@pytest.mark.parametrize("looks", [(RUNNING, ()), (RUNNING, ANOTHER), ((), RUNNING)])
def test_a_refusal_while_etcd_comes_and_goes_is_an_answer(closed: str, looks: tuple[tuple[Process, ...], ...]) -> None:
    """An emptied member beside the survivor founds a cluster, fails, is started again: it listens for a second."""
    assert dialled(closed, *looks) == []


def test_a_name_that_does_not_resolve_is_not_reached() -> None:
    assert dialled("nowhere.invalid:2380", RUNNING, RUNNING) == ["nowhere.invalid:2380"]


class Tells:
    """A host that answers any question with a hash, and keeps what it was asked."""

    def __init__(self) -> None:
        self.asked = ""

    def run(self, script: str, *, seconds: float) -> Said:
        self.asked = script
        return Said(0, '[{"HashKV": {"header": {"cluster_id": 1}, "hash": 2}}]', "")


@pytest.mark.parametrize(
    ("versions", "of_keys"),
    [
        (("3.4.23", "3.4.23"), False),
        (("3.2.32", "3.2.32"), True),
        (("3.3.25", "3.2.32"), True),  # half upgraded: one kind of hash for both
        (("3.4.23", ""), False),  # which etcd its image has is not known yet
    ],
)
def test_all_members_are_asked_for_one_kind_of_hash(versions: tuple[str, str], of_keys: bool) -> None:
    reached = {
        name(n): facts(n, machine=machine(n, etcd_version=version, etcdctl_version=version))
        for n, version in enumerate(versions)
    }
    told = Tells()
    run = cast("Run", SimpleNamespace(remotes=dict.fromkeys(reached, told), survey=reached, reached=reached))
    for member in reached:
        assert EtcdMember(run, member).hash_at(7).value == 2
        assert ("hashkv" not in told.asked, "--rev=7" in told.asked) == (of_keys, True)


@pytest.mark.parametrize(("listens", "usual"), [("", True), ("https://{}:2380,http://127.0.0.1:{}", False)])
def test_who_listens_at_the_ports_of_etcd_conf(listens: str, usual: bool) -> None:
    """An abort waits for the survivor at its peer port, which need not be 2380."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        said = conf(0, ETCD_LISTEN_PEER_URLS=listens.format("10.0.0.10", port))
        assert said.peer_ports == ({2380} if usual else {2380, port})
        run = SimpleNamespace(remotes={name(0): OneEtcd(port)}, survey={name(0): facts(0, conf=said)})
        assert bool(EtcdMember(cast("Run", run), name(0)).listeners()) is not usual


class OneEtcd:
    """A host on which one etcd lives, and somebody listens on one port."""

    def __init__(self, port: int) -> None:
        self.port = port

    def run(self, script: str, *, seconds: float) -> Said:
        return Said(0, f"7 100 L2V0Y2QA \n--- and ---\n{self.port:04X} ", "")
