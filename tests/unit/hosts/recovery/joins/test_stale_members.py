"""Probing unreachable hosts just before the forced start: what counts as a sign of life, and what follows from it."""

import socket
import threading
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.hosts.diagnosis.unreachable import likely_urls
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.joins import stale_members
from requorum.hosts.recovery.joins.stale_members import (
    check_no_data_returned,
    check_none_returned,
    check_quorum_still_lost,
    check_unreachable_stopped,
    do_not_force_advice,
)
from requorum.hosts.survey.addresses import foreign_urls
from requorum.hosts.survey.errors import ReprovisionedError
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import Etcd, EtcdHost, Inventory, Ssh
from requorum.remote import ConnectionLostError, Remote, RemoteError, UnexpectedOutputError, UnreachableError
from requorum.remote.dialler import Dialler
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.hanging_up import hanging_up
from tests.unit import builders
from tests.unit.builders import (
    client,
    conf,
    data,
    emptied,
    facts,
    inventory,
    leaderless,
    members,
    name,
    peer,
    recovery_marker,
    stopped,
    unreachable,
)
from tests.unit.local_shell import LocalShell

RESTARTABLE = HostDiagnosis(Verdict.RESTARTABLE, (), ("etcd-0: systemctl start etcd",), may_continue=False)
STILL_LOST = HostDiagnosis(Verdict.LOST, (), survivor=name(0))


def closed() -> int:
    """Return a loopback port on which nothing listens."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        port: int = taken.getsockname()[1]
        return port


def cluster(
    peer_port: int,
    *,
    ssh: int | None = None,
    now: HostDiagnosis = RESTARTABLE,
    unreachable: bool = True,
    read: type[RemoteError] = UnreachableError,
) -> Cluster:
    """Return a cluster in which member 0 knows member 1 at this loopback port, and host 1 was unreachable in the survey.

    `read` is the error that surveying host 1 raises if SSH reaches it now.
    """

    def batch(*_: object, **__: object) -> None:
        raise read(name(1), expected="", found="", advice="")

    known = conf(0, ETCD_INITIAL_CLUSTER=f"m1=https://127.0.0.1:{peer_port}")
    survey: dict[str, HostFacts | UnreachableHost] = {
        name(0): facts(0, conf=known),
        name(1): builders.unreachable(1) if unreachable else leaderless(1),
    }
    reached = [found for found in survey.values() if isinstance(found, HostFacts)]
    host = EtcdHost(name(1), "127.0.0.1", True, replace(Ssh(), port=ssh or closed()))
    listed = Inventory(Path("prod.yaml"), "0" * 64, "prod", Etcd("auto", (host,)))
    surveyor = Surveyor({name(1): cast("Remote", SimpleNamespace(batch=batch))}, "/backup", lost=frozenset({name(1)}))
    remotes = {name(0): Shell(), name(1): Shell()}
    resources: dict[type, object] = {}
    run = SimpleNamespace(
        survey=survey,
        inventory=listed,
        remotes=remotes,
        surveyor=surveyor,
        diallers={},
        reached={},
        resource=lambda kind, make: resources.setdefault(kind, make(None)),
        changes=True,
        defer_if_assumed=lambda: None,
    )
    return cast("Cluster", SimpleNamespace(run=run, reached=reached, diagnose_again=lambda: now))


class Shell(LocalShell):
    name = name(0)


def test_nothing_is_probed_if_every_host_was_reachable() -> None:
    assert check_none_returned(cluster(closed(), unreachable=False)) == []


def test_the_verdict_is_checked_again_only_if_a_host_was_unreachable() -> None:
    [problem] = check_quorum_still_lost(cluster(closed()))
    assert (problem.code, problem.summary) == ("verdict-changed", "The verdict is now: restartable.")
    assert check_quorum_still_lost(cluster(closed(), now=STILL_LOST)) == []
    assert check_quorum_still_lost(cluster(closed(), unreachable=False)) == []


def test_a_refused_connection_is_not_a_sign_of_life() -> None:
    assert check_none_returned(cluster(closed())) == []


def test_a_host_that_responds_at_the_very_end_of_the_timeout_is_back() -> None:
    found, fake = cluster(closed()), SimpleNamespace(silence=None, has_returned=False)
    fake.wait_out = lambda leaving: setattr(fake, "has_returned", leaving == 0)
    found.run.diallers[name(1)] = cast("Dialler", fake)
    [problem] = check_none_returned(found)
    assert f"{name(1)} has responded to SSH." in problem.summary


@pytest.mark.parametrize(("age", "long_probes"), [(1, 1), (3, 2)])
def test_an_early_probe_counts_only_while_it_runs(monkeypatch: pytest.MonkeyPatch, age: int, long_probes: int) -> None:
    """Whatever it has found is reported in either case."""
    found, clock, probes, has_begun = cluster(closed()), [100.0], [], threading.Event()

    def probe(run, reached, seconds, through):
        probes.append(seconds)
        is_first = len(probes) == 1
        has_begun.set()
        return ["An early sign."] if is_first else []

    monkeypatch.setattr(stale_members, "_probe", probe)
    monkeypatch.setattr(stale_members, "time", SimpleNamespace(monotonic=lambda: clock[0]))
    fake = SimpleNamespace(silence=SimpleNamespace(relied_on="EARLIER"), has_returned=False, wait_out=lambda **_: None)
    found.run.diallers[name(1)] = cast("Dialler", fake)
    stale_members.begin_probe(found)
    assert has_begun.wait(60)
    clock[0] += age
    [problem] = check_none_returned(found)
    assert "An early sign." in problem.summary
    assert probes.count(stale_members.PROBE_SECONDS) == long_probes


def test_a_host_that_closes_the_ssh_connection_is_back() -> None:
    with hanging_up() as (port, _):
        [problem] = check_none_returned(cluster(closed(), ssh=port))
    sign = problem.summary.splitlines()[1]
    assert sign.startswith(name(1))
    assert f"127.0.0.1 port {port}" in sign


def test_a_reprovisioned_host_does_not_count_as_back(monkeypatch: pytest.MonkeyPatch) -> None:
    """Regression: it was reachable all along and declared lost, and no run got past this check."""
    monkeypatch.setattr(
        "requorum.hosts.recovery.joins.stale_members.connect", lambda *_, **__: SimpleNamespace(close=lambda: None)
    )
    assert check_none_returned(cluster(closed(), read=ReprovisionedError)) == []
    monkeypatch.undo()
    with hanging_up() as (port, _):  # like a login that outlasts the probe, while the survey's connection works
        assert check_none_returned(cluster(closed(), ssh=port, read=ReprovisionedError)) == []


@pytest.mark.parametrize("kind", [UnreachableError, ConnectionLostError])
def test_a_host_that_accepted_a_login_and_vanished_counts_as_back(
    kind: type[RemoteError], monkeypatch: pytest.MonkeyPatch
) -> None:
    """It has its data, and is rebooting or has an unstable network."""
    monkeypatch.setattr(
        "requorum.hosts.recovery.joins.stale_members.connect", lambda *_, **__: SimpleNamespace(close=lambda: None)
    )
    [problem] = check_none_returned(cluster(closed(), read=kind))
    assert f"{name(1)} is reachable over SSH." in problem.summary


def test_an_open_etcd_port_is_seen_from_the_control_node_and_other_hosts() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"https://127.0.0.1:{server.getsockname()[1]}"
        [problem] = check_none_returned(cluster(server.getsockname()[1]))
    assert problem.summary.splitlines()[1:] == [
        f"{url} accepts connections from the control node.",
        f"{url} accepts connections from {name(0)}.",
        "The verdict is now: restartable.",
    ]
    assert problem.remedy.splitlines() == ["etcd-0: systemctl start etcd", do_not_force_advice()]


@pytest.mark.parametrize("verdict", [Verdict.LOST, Verdict.UNFINISHED])
def test_the_problem_depends_on_the_new_verdict(verdict: Verdict) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        now = STILL_LOST if verdict is Verdict.LOST else HostDiagnosis(verdict, ("The cluster has quorum.",))
        [problem] = check_none_returned(cluster(server.getsockname()[1], now=now))
    is_lost = verdict is Verdict.LOST
    assert problem.code == ("host-returned" if is_lost else "verdict-changed")
    assert ("regained quorum" in problem.summary) != is_lost
    assert (do_not_force_advice() in problem.remedy) == is_lost


@pytest.mark.parametrize(
    ("file", "now", "expected"),
    [
        ("0-0.wal", RESTARTABLE, [("verdict-changed", f"{name(1)} has data again.\nThe verdict is now: restartable.")]),
        (
            "0-0.wal",
            replace(STILL_LOST, survivor=name(1), proof=("at most 1",)),
            [("data-returned", f"{name(1)} has data again.\n{name(1)} now has the most recent data.")],
        ),
        ("0-0.wal", STILL_LOST, []),
        ("0.tmp", RESTARTABLE, []),
        ("", RESTARTABLE, []),
    ],
    ids=["mounted", "newer than the survivor", "created by an emptied etcd", "no WAL", "nothing"],
)
def test_data_that_returns_to_a_fenced_host(
    tmp_path: Path, file: str, now: HostDiagnosis, expected: list[tuple[str, str]]
) -> None:
    """This can happen while the WAL commit is tested on a copy, which may take minutes."""
    (tmp_path / "member/wal").mkdir(parents=True)
    if file:
        (tmp_path / "member/wal" / file).touch()
    found = cluster(closed(), now=now)
    without_data = replace(emptied(1), conf=conf(1, ETCD_DATA_DIR=str(tmp_path)))
    recovering = SimpleNamespace(
        **{**vars(found), "reached": [facts(0), without_data], "diagnosis": replace(STILL_LOST, others=(name(1),))}
    )
    problems = check_no_data_returned(cast("Cluster", recovering))
    assert [(problem.code, problem.summary) for problem in problems] == expected
    assert stale_members.is_still_empty(cast("Cluster", recovering), without_data) == (file != "0-0.wal")
    assert not stale_members.is_still_empty(cast("Cluster", recovering), facts(1))


def test_members_dropped_by_an_interrupted_forced_start_are_probed_too() -> None:
    """Neither the settings nor the database list them any more, but they may form a quorum again."""
    sign = replace(recovery_marker(), members=tuple(f"{0xA0 + n:x} {peer(n)}" for n in range(3)))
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
def test_a_removed_member_is_probed_at_its_address_on_the_survivors_ports(address: str, urls: list[str]) -> None:
    whole, alone = inventory(2), facts(0, conf=conf(0, among=[0]))
    first, second = whole.etcd.hosts
    moved = replace(whole, etcd=replace(whole.etcd, hosts=(first, replace(second, address=address))))
    assert likely_urls(alone, moved, {name(0): alone, name(1): unreachable(1)}) == dict.fromkeys(urls, name(1))


def test_a_removed_member_is_also_probed_at_its_former_peer_url() -> None:
    """The address in the inventory may be for SSH only."""
    sign = replace(recovery_marker(), members=(f"a0 {peer(0)}", "a1 http://192.168.0.1:2380", "a2 "))
    alone = replace(facts(0, conf=conf(0, among=[0])), forced_by=sign)
    assert likely_urls(alone, inventory(2), {name(0): alone, name(1): unreachable(1)}) == {
        client(1): name(1),
        peer(1): name(1),
        "http://192.168.0.1:2379": "",
        "http://192.168.0.1:2380": "",
    }


def test_etcd_must_not_listen_on_a_removed_host_that_ssh_cannot_reach() -> None:
    with socket.create_server(("127.0.0.2", 0)) as server:
        port = server.getsockname()[1]
        url, run = f"http://127.0.0.1:{port}", cluster(port).run
        survivor = facts(
            0, conf=conf(0, among=(), ETCD_INITIAL_ADVERTISE_PEER_URLS=url, ETCD_ADVERTISE_CLIENT_URLS=url)
        )
        hosts = tuple(EtcdHost(name(n), f"127.0.0.{n + 1}", False, Ssh()) for n in (0, 1))
        run.survey[name(0)], run.inventory = survivor, replace(run.inventory, etcd=Etcd("auto", hosts))
        forced = cast("Cluster", SimpleNamespace(run=run, survivor=SimpleNamespace(name=name(0), surveyed=survivor)))
        [problem] = check_unreachable_stopped(forced)
    assert problem.code == "stale-member-listening"
    assert f"127.0.0.2:{port}" in problem.summary
    assert f"{name(1)} cannot be inspected" in problem.summary
    assert check_unreachable_stopped(forced) == []


def test_a_returned_host_that_cannot_be_read_does_not_hide_the_other(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fencing one host is enough to end an old quorum of two."""

    def survey_all(surveyor: Surveyor, _: object) -> dict[str, HostFacts]:
        if name(2) in surveyor.remotes:
            raise UnexpectedOutputError(name(2), expected="etcd.conf", found="no such file", advice="")
        return {name(0): facts(0), name(1): facts(1)}

    monkeypatch.setattr(Surveyor, "all", survey_all)
    run = cluster(closed()).run
    run.surveyor = replace(run.surveyor, remotes=dict.fromkeys(builders.names(0, 1, 2), cast("Remote", None)))
    survey = stale_members._survey_again(run)
    assert isinstance(survey[name(1)], HostFacts)
    assert isinstance(survey[name(2)], UnreachableHost)
