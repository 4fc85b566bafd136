"""Hosts on which etcd must stay stopped before any other member is started."""

from dataclasses import replace

import pytest

from requorum.common import invocation
from requorum.hosts.diagnosis.keep_stopped import stays_stopped
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import CONTAINER, MANIFEST, PARKED, RuntimeFacts
from requorum.hosts.launchers.facts.service import Unit
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    CRASHED,
    FIVE,
    STARTING,
    STOPPED,
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    inventory,
    leaderless,
    members,
    name,
    names,
    process,
    recovery_marker,
    stopped,
    survey,
    unit,
    unreachable,
    with_advisor,
)
from tests.unit.hosts.diagnosis.messages import advice, codes, commands, with_starts

FIVE_LISTED = members(*FIVE)


def fence_command() -> str:
    return invocation.command("recovery") + " --fence"


def bootstrapped(n: int, state: str = STARTING) -> HostFacts:
    """Return an emptied host on which etcd has started by itself. It votes for any candidate."""
    return facts(n, unit=unit(state), data=data(n, last=(1, 3), commit=3, revision=1, unwritten=True))


@pytest.mark.parametrize(
    "host", [bootstrapped(2), bootstrapped(2, STOPPED), emptied(2, STARTING), emptied(2, CRASHED), emptied(2, STOPPED)]
)
def test_emptied_voter_is_stopped_first_and_the_newest_wal_starts_first(host: HostFacts) -> None:
    """Otherwise it forms a quorum with member 0 and overwrites entries 91 to 100, which were acknowledged."""
    read = survey(stopped(0, data(0, last=(2, 90))), stopped(1), host)
    found, planned = diagnose(inventory(), read), diagnose(inventory(), with_starts(read))
    assert (found.verdict, found.may_continue) == (Verdict.RESTARTABLE, False)
    assert codes(found) == [("emptied-voter-not-stopped", name(2)), ("members-stopped", "")]
    assert commands(found)[0] == (name(2), fence_command())
    assert found.advice[0].startswith(f"{name(2)}: Before you start any other member")
    assert (planned.acts, planned.others, planned.to_start) == (True, names(2), names(1, 0))


def test_voter_that_already_stays_stopped_is_not_listed() -> None:
    disabled = facts(2, unit=unit(STOPPED, file_state="disabled"), data=bootstrapped(2).data)
    for host in (emptied(2, fenced=True), disabled):
        found = diagnose(inventory(), survey(stopped(0), stopped(1), host))
        assert codes(found) == [("members-stopped", "")]


def test_two_emptied_voters_of_five_are_stopped_first() -> None:
    with_data = [stopped(n, data(n, FIVE_LISTED, last=(2, end))) for n, end in ((0, 90), (1, 100), (2, 95))]
    read = survey(*with_data, bootstrapped(3), emptied(4))
    found, planned = diagnose(inventory(5), read), diagnose(inventory(5), with_starts(read))
    assert found.verdict is Verdict.RESTARTABLE
    assert commands(found)[:2] == [(name(3), fence_command()), (name(4), fence_command())]
    assert planned.to_start == names(1, 2, 0)


@pytest.mark.parametrize("other", [unreachable(1), replace(stopped(1), data=data(1, error="a checksum"))])
def test_emptied_voter_is_stopped_before_a_host_is_brought_up_or_repaired(other: HostFacts | UnreachableHost) -> None:
    found = diagnose(inventory(), survey(stopped(0), other, bootstrapped(2)))
    assert found.verdict is Verdict.UNPROVEN
    assert commands(found)[0] == (name(2), fence_command())
    assert name(1) in found.advice[1]


def test_emptied_learner_need_not_be_stopped() -> None:
    listed = members(0, 1, 2, 3, learners=[3])
    with_data = [stopped(n, data(n, listed)) for n in (0, 1)]
    found = diagnose(inventory(4), survey(*with_data, stopped(2, data(2, listed)), emptied(3)))
    assert found.verdict is Verdict.RESTARTABLE
    assert name(3) not in advice(found)


def pod(manifest: str, *, node: str = "active", state: str = "active/running") -> Unit:
    runtime = RuntimeFacts("static-pod", "origin-node.service", manifest=manifest, node=node)
    return with_advisor(replace(unit(state), runtime=runtime))


STOP_POD = "sleep 30 && pkill -xf etcd --ns 1 --nslist net"
"""A kubelet that has not reached an API server since it started does not stop a pod whose manifest is gone."""
POD_DOWN = (
    "mkdir -p /etc/origin/node/pods-stopped && "
    f"mv --backup=numbered -T {MANIFEST} /etc/origin/node/pods-stopped/etcd.yaml && {STOP_POD}"
)


@pytest.mark.parametrize(
    ("state", "command", "down"),
    [
        (unit(), "systemctl disable --now etcd", False),
        (unit(CRASHED), "systemctl disable --now etcd", False),
        (unit(CRASHED, fenced=True), "", True),
        (unit(STOPPED, file_state="disabled"), "", True),
        (unit(file_state="disabled"), "systemctl disable --now etcd", False),
        (unit(STOPPED, load="masked"), "", True),
        (unit(load="masked"), "systemctl stop etcd", False),
        (unit(STOPPED, load="not-found", file_state=""), "", True),
        (unit(load="not-found", file_state=""), "systemctl stop etcd", False),
        (unit(STOPPED, file_state="static"), "systemctl mask --now etcd", False),
        (unit(STOPPED, file_state="generated"), "systemctl mask --now etcd", False),
        (
            replace(unit(file_state="static"), fragment="/etc/systemd/system/etcd.service"),
            "systemctl stop etcd && mv /etc/systemd/system/etcd.service /root/ && systemctl daemon-reload",
            False,
        ),
        (
            with_advisor(replace(unit(), runtime=RuntimeFacts("container", CONTAINER))),
            "systemctl disable --now etcd_container",
            False,
        ),
        (pod(MANIFEST), POD_DOWN, False),
        (pod(MANIFEST, node="inactive"), POD_DOWN, False),
        (pod(PARKED), STOP_POD, False),
        (pod(PARKED, node="inactive"), STOP_POD, False),
        (pod(PARKED, state=STOPPED), "", True),
    ],
)
def test_command_that_keeps_etcd_stopped(state: Unit, command: str, down: bool) -> None:
    host = facts(0, unit=state)
    assert stays_stopped(host) is down
    if not down:
        assert host.advisor.keep_stopped_command(host) == command


def test_process_without_a_unit_is_killed_by_its_pid() -> None:
    by_hand = facts(0, unit=unit(STOPPED, load="not-found", file_state=""), processes=(process(),))
    assert not stays_stopped(by_hand)
    assert by_hand.advisor.keep_stopped_command(by_hand) == "kill 100"


@pytest.mark.parametrize(
    ("group", "more"),
    [
        ("/user.slice/session-3.scope", " && kill 100 && tail --pid=100 -f /dev/null"),
        (
            "/system.slice/my-etcd.service",
            " && { systemctl disable --now my-etcd.service || systemctl stop my-etcd.service; }",
        ),
        ("/system.slice/etcd.service", ""),
    ],
)
def test_etcd_started_by_hand_is_stopped_too(group: str, more: str) -> None:
    """Disabling the unit does not stop it, so the same advice would be repeated for ever."""
    state = replace(unit(STOPPED, file_state="disabled"), main_pid=0)
    by_hand = facts(0, unit=state, processes=(replace(process(), group=group),))
    assert (stays_stopped(by_hand), by_hand.advisor.keep_stopped_command(by_hand)) == (
        False,
        f"systemctl disable --now etcd{more}",
    )


# Stale members, when the run refuses before it can fence them


def old_quorum(*numbers: int) -> list[HostFacts]:
    return [facts(n, api=healthy_api(n, FIVE_LISTED, leader=numbers[0])) for n in numbers]


def test_stale_members_can_be_fenced_if_the_run_refuses() -> None:
    """Members 0, 4 and the unreachable 1 are the cluster. Hosts 2 and 3 still run removed members."""
    listed = members(0, 1, 4)
    survivor = replace(healthy(0, listed), forced_by=recovery_marker())
    hosts = survey(survivor, unreachable(1), *old_quorum(2, 3), healthy(4, listed))
    found = diagnose(inventory(5), hosts)
    assert (found.verdict, found.may_continue) == (Verdict.DEGRADED, False)
    assert commands(found)[:2] == [(name(2), fence_command()), (name(3), fence_command())]
    assert "have this host fenced" in found.advice[0]
    assert name(1) in found.advice[2]
    declared = diagnose(inventory(5, lost=[1]), hosts)
    assert (declared.acts, declared.advice, declared.stale_members) == (True, (), (name(2), name(3)))


def test_stale_members_that_already_stay_stopped_are_not_listed() -> None:
    listed = members(0, 1, 4)
    hosts = survey(
        replace(healthy(0, listed), forced_by=recovery_marker()),
        unreachable(1),
        stopped(2, fenced=True),
        unreachable(3),
        healthy(4, listed),
    )
    found = diagnose(inventory(5), hosts)
    assert found.stale_members == (name(2),)
    assert name(2) not in advice(found)


def test_stale_members_are_stopped_before_current_members_are_started() -> None:
    """The two members of a recovered cluster are stopped, and a removed member is running."""
    listed = members(0, 1)
    survivor = replace(stopped(0, data(0, listed, removed=(0xA2, 0xA3, 0xA4))), forced_by=recovery_marker())
    found = diagnose(
        inventory(5), survey(survivor, stopped(1, data(1, listed)), *[leaderless(2)], unreachable(3), unreachable(4))
    )
    assert found.verdict is Verdict.RESTARTABLE
    assert commands(found)[0] == (name(2), fence_command())
