"""The look at silent hosts right before the force: what is a sign of life, and what it means."""

from __future__ import annotations

import socket
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.diagnosis.unreachable import likely_urls
from requorum.diagnosis.verdict import Diagnosis, Verdict
from requorum.engine.cluster import Cluster
from requorum.engine.stale_members import check_no_data_returned, check_none_returned, check_quorum_still_lost
from requorum.engine.survey import ReprovisionedError, Surveyor, foreign_urls
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.inventory import Etcd, EtcdHost, Inventory, Ssh
from requorum.remote import ConnectionLostError, Remote, RemoteError, UnreachableError
from tests.hanging_up import hanging_up
from tests.unit.builders import (
    client,
    conf,
    data,
    deaf,
    emptied,
    facts,
    inventory,
    mark,
    members,
    name,
    peer,
    silent,
    stopped,
)
from tests.unit.local_shell import LocalShell

RESTARTABLE = Diagnosis(Verdict.RESTARTABLE, (), ("etcd-0: systemctl start etcd",), path=False)
STILL_LOST = Diagnosis(Verdict.LOST, (), survivor=name(0))


def closed() -> int:
    """A port of the loopback on which nobody listens."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        port: int = taken.getsockname()[1]
        return port


def cluster(
    peer_port: int,
    *,
    ssh: int | None = None,
    now: Diagnosis = RESTARTABLE,
    quiet: bool = True,
    read: type[RemoteError] = UnreachableError,
) -> Cluster:
    """Member 0 is reached, and knows member 1 at this port of the loopback; host 1 was silent in the survey.

    `read` is what reading it ends in where SSH reaches it now.
    """

    def batch(*_: object, **__: object) -> None:
        raise read(name(1), expected="", found="", advice="")

    known = conf(0, ETCD_INITIAL_CLUSTER=f"m1=https://127.0.0.1:{peer_port}")
    survey: dict[str, HostFacts | UnreachableHost] = {
        name(0): facts(0, conf=known),
        name(1): silent(1) if quiet else deaf(1),
    }
    reached = [found for found in survey.values() if isinstance(found, HostFacts)]
    host = EtcdHost(name(1), "127.0.0.1", True, replace(Ssh(), port=ssh or closed()))
    listed = Inventory(Path("prod.yaml"), "0" * 64, "prod", Etcd("auto", (host,)))
    surveyor = Surveyor({name(1): cast("Remote", SimpleNamespace(batch=batch))}, "/backup", lost=frozenset({name(1)}))
    remotes = {name(0): Shell(), name(1): Shell()}
    run = SimpleNamespace(survey=survey, inventory=listed, remotes=remotes, surveyor=surveyor)
    return cast("Cluster", SimpleNamespace(run=run, reached=reached, diagnose_again=lambda: now))


class Shell(LocalShell):
    name = name(0)


def test_nobody_is_looked_for_where_nobody_was_silent() -> None:
    assert check_none_returned(cluster(closed(), quiet=False)) == []


def test_a_quorum_that_is_back_is_looked_for_where_somebody_was_silent() -> None:
    assert check_quorum_still_lost(cluster(closed()))[0] == "the verdict is now: restartable"
    assert check_quorum_still_lost(cluster(closed(), now=STILL_LOST)) == []
    assert check_quorum_still_lost(cluster(closed(), quiet=False)) == []


def test_a_refused_connection_is_no_sign_of_life() -> None:
    assert check_none_returned(cluster(closed())) == []


def test_a_host_that_hangs_up_is_there_again() -> None:
    with hanging_up() as (port, _):
        found = check_none_returned(cluster(closed(), ssh=port))
    assert found[0].startswith(f"{name(1)} answers SSH: 127.0.0.1 port {port} takes the connection")


def test_a_host_that_was_made_anew_has_not_come_back(monkeypatch: pytest.MonkeyPatch) -> None:
    """It was there all the time, declared lost, and no run got past it."""
    monkeypatch.setattr("requorum.engine.stale_members.connect", lambda *_, **__: SimpleNamespace(close=lambda: None))
    assert check_none_returned(cluster(closed(), read=ReprovisionedError)) == []
    monkeypatch.undo()
    with hanging_up() as (port, _):  # as a login that takes longer than the look; the survey's connection still stands
        assert check_none_returned(cluster(closed(), ssh=port, read=ReprovisionedError)) == []


@pytest.mark.parametrize("kind", [UnreachableError, ConnectionLostError])
def test_a_host_that_let_us_in_and_is_gone_again_has_come_back(
    kind: type[RemoteError], monkeypatch: pytest.MonkeyPatch
) -> None:
    """It has its data, and boots once more, or its network comes and goes."""
    monkeypatch.setattr("requorum.engine.stale_members.connect", lambda *_, **__: SimpleNamespace(close=lambda: None))
    assert check_none_returned(cluster(closed(), read=kind))[0] == f"{name(1)} is reached by SSH"


def test_a_port_of_etcd_that_listens_is_seen_from_here_and_from_the_others() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"https://127.0.0.1:{server.getsockname()[1]}"
        found = check_none_returned(cluster(server.getsockname()[1]))
    assert found == [
        f"{url} listens, as seen from here",
        f"{url} listens, as seen from {name(0)}",
        "the verdict is now: restartable",
        "etcd-0: systemctl start etcd",
    ]


@pytest.mark.parametrize("verdict", [Verdict.LOST, Verdict.UNFINISHED])
def test_what_it_means_is_said(verdict: Verdict) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        now = STILL_LOST if verdict is Verdict.LOST else Diagnosis(verdict, ("a quorum answers",))
        found = check_none_returned(cluster(server.getsockname()[1], now=now))
    assert found[-1] == (
        "quorum is lost all the same: run the same command again, it fences who is back before it goes on"
        if verdict is Verdict.LOST
        else "a quorum answers"
    )


@pytest.mark.parametrize(
    ("file", "now", "says"),
    [
        ("0-0.wal", RESTARTABLE, [f"{name(1)} has data again", "the verdict is now: restartable"]),
        (
            "0-0.wal",
            replace(STILL_LOST, survivor=name(1), proof=("at most 1",)),
            [
                f"{name(1)} has data again",
                f"{name(1)} holds the most now: run the same command again, it forces that one",
            ],
        ),
        ("0-0.wal", STILL_LOST, []),
        ("0.tmp", RESTARTABLE, []),
        ("", RESTARTABLE, []),
    ],
    ids=["mounted", "with more", "of an emptied host's etcd", "no log", "nothing"],
)
def test_data_that_comes_back_on_a_fenced_host(tmp_path: Path, file: str, now: Diagnosis, says: list[str]) -> None:
    """While the tail is tried on a copy, which may take minutes."""
    (tmp_path / "member/wal").mkdir(parents=True)
    if file:
        (tmp_path / "member/wal" / file).touch()
    found = cluster(closed(), now=now)
    bare = replace(emptied(1), conf=conf(1, ETCD_DATA_DIR=str(tmp_path)))
    begun = SimpleNamespace(
        **{**vars(found), "reached": [facts(0), bare], "diagnosis": replace(STILL_LOST, others=(name(1),))}
    )
    assert check_no_data_returned(cast("Cluster", begun))[: len(says) or 1] == says


def test_members_are_looked_for_also_where_a_force_that_did_not_elect_has_taken_them_out() -> None:
    """Neither etcd.conf nor the database lists them any more; they may be a quorum again."""
    sign = replace(mark(), members=tuple(f"{0xA0 + n:x} {peer(n)}" for n in range(3)))
    alone = replace(stopped(0, data(0, members(0)), marker=sign), conf=conf(0, among=[0]))
    assert foreign_urls([alone]) == [peer(1), peer(2)]


@pytest.mark.parametrize(
    ("address", "urls"),
    [
        ("10.0.0.11", [client(1), peer(1)]),
        ("fd00::11", ["http://[fd00::11]:2379", "http://[fd00::11]:2380"]),
        ("127.0.0.1", []),
        ("10.0.0.10", []),
    ],
    ids=["its own", "IPv6", "SSH is forwarded", "the survivor's"],
)
def test_a_removed_member_is_looked_for_at_its_address_and_the_survivors_ports(address: str, urls: list[str]) -> None:
    whole, alone = inventory(2), facts(0, conf=conf(0, among=[0]))
    first, second = whole.etcd.hosts
    moved = replace(whole, etcd=replace(whole.etcd, hosts=(first, replace(second, address=address))))
    assert likely_urls(alone, moved, {name(0): alone, name(1): silent(1)}) == dict.fromkeys(urls, name(1))


def test_and_where_it_was_before_the_force() -> None:
    """The inventory's address may be one for SSH alone."""
    sign = replace(mark(), members=(f"a0 {peer(0)}", "a1 http://192.168.0.1:2380", "a2 "))
    alone = replace(facts(0, conf=conf(0, among=[0])), forced_by=sign)
    assert likely_urls(alone, inventory(2), {name(0): alone, name(1): silent(1)}) == {
        client(1): name(1),
        peer(1): name(1),
        "http://192.168.0.1:2379": "",
        "http://192.168.0.1:2380": "",
    }
