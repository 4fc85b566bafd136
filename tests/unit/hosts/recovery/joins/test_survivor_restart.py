"""When the forced process is restarted, and which timers it gets until then."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace as Fake

import pytest

from requorum.etcd.config.unit_force import ENVIRONMENT
from requorum.hosts.changes.files import WriteFile
from requorum.hosts.diagnosis.preflight.capacity import LARGE_BYTES
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import RuntimeFacts
from requorum.hosts.operations.etcd import force_new_cluster
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.joins.join import is_restarted_later
from requorum.hosts.recovery.roles import Role, can_restart_last
from requorum.hosts.recovery.run import Run
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    conf,
    emptied,
    facts,
    healthy,
    inventory,
    machine,
    members,
    name,
    process,
    recovery_marker,
    stopped,
    survey,
    unreachable,
    with_advisor,
)
from tests.unit.pods import pod_unit

SURVIVOR, JOINERS = stopped(0), (emptied(1), emptied(2))
FORCED = facts(0, processes=(process(forced=True),))
WRAPPED = replace(FORCED, unit=replace(FORCED.unit, main_pid=99))


def run_on(tmp_path: Path, *hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> Run:
    declared = inventory(len(hosts), lost=lost)
    run = Run("recovery", declared, tmp_path, "r3", "eve@desk", 1, ())
    run.survey = survey(*hosts)
    run.diagnosis = diagnose(declared, run.survey)
    return run


def test_a_service_is_restarted_last_unless_a_wrapper_has_started_it(tmp_path: Path) -> None:
    run = run_on(tmp_path, SURVIVOR, *JOINERS)
    assert run.hosts(Role.RESTARTED_LAST) == (name(0),)
    assert is_restarted_later(Cluster(run), FORCED)
    assert not is_restarted_later(Cluster(run), WRAPPED)
    assert not is_restarted_later(Cluster(run), SURVIVOR)  # it has died since, and has to be started


def test_two_members_keep_the_early_restart(tmp_path: Path) -> None:
    run = run_on(tmp_path, SURVIVOR, emptied(1), unreachable(2), lost=(2,))
    assert run.current_diagnosis.verdict is Verdict.LOST
    assert not is_restarted_later(Cluster(run), FORCED)


@pytest.mark.parametrize(("voters", "is_later"), [((0,), False), ((0, 1), True), ((0, 1, 2), True)])
def test_a_resumed_run_keeps_a_forced_process_that_other_voters_need(
    tmp_path: Path, voters: tuple[int, ...], is_later: bool
) -> None:
    """etcd-2 is down in each case, so a restart at once would stop writes."""
    listed, marker = members(*voters), recovery_marker()
    forced = replace(FORCED, api=healthy(0, listed).api, marker=marker, forced_by=marker)
    second = healthy(1, listed, marker=marker) if 1 in voters else emptied(1, marker=marker)
    run = run_on(tmp_path, forced, second, emptied(2, marker=marker))
    assert run.hosts(Role.RESTARTED_LAST) == (name(0),) * is_later
    assert is_restarted_later(Cluster(run), forced) is is_later


def test_a_process_without_the_flag_is_not_restarted(tmp_path: Path) -> None:
    assert run_on(tmp_path, healthy(0), healthy(1), emptied(2)).hosts(Role.RESTARTED_LAST) == ()


@pytest.mark.parametrize(
    "survivor",
    [
        pytest.param(replace(SURVIVOR, machine=machine(0, etcd_version="3.2.26")), id="no learners"),
        pytest.param(
            replace(SURVIVOR, unit=with_advisor(replace(SURVIVOR.unit, runtime=RuntimeFacts("container")))),
            id="container",
        ),
        pytest.param(replace(SURVIVOR, unit=pod_unit()), id="pod"),
        pytest.param(WRAPPED, id="wrapper"),
        pytest.param(replace(SURVIVOR, clients={"openshift": Fake(role="masters", in_use=True)}), id="masters"),
    ],
)
def test_what_keeps_the_early_restart(survivor: HostFacts) -> None:
    hosts = [survivor, *JOINERS]
    assert not can_restart_last(survivor, hosts, hosts)


@pytest.mark.parametrize(
    ("heartbeat", "election", "timers"),
    [
        ("500", "2500", "ETCD_HEARTBEAT_INTERVAL=100\nETCD_ELECTION_TIMEOUT=1000\n"),
        ("100", "1000", ""),
        ("50", "500", ""),
        ("1000", "10000", ""),  # as a follower it would call an election between two heartbeats
        ("500", "0x9c4", "ETCD_HEARTBEAT_INTERVAL=100\nETCD_ELECTION_TIMEOUT=1000\n"),
        ("500", "2.5s", ""),
    ],
)
def test_a_process_that_leads_the_joins_gets_no_short_timers(heartbeat: str, election: str, timers: str) -> None:
    host = replace(SURVIVOR, conf=conf(0, ETCD_HEARTBEAT_INTERVAL=heartbeat, ETCD_ELECTION_TIMEOUT=election))
    [written] = [one for one in force_new_cluster(host, leads_joins=True) if one.writes == ENVIRONMENT]
    assert isinstance(written, WriteFile)
    assert written.content == f"ETCD_FORCE_NEW_CLUSTER=true\n{timers}"


def test_a_large_database_keeps_the_configured_timers() -> None:
    api = healthy(0).api
    large = replace(api, status=replace(api.status, db_bytes=LARGE_BYTES))
    host = replace(SURVIVOR, api=large, conf=conf(0, ETCD_HEARTBEAT_INTERVAL="500", ETCD_ELECTION_TIMEOUT="2500"))
    [written] = [one for one in force_new_cluster(host, leads_joins=True) if one.writes == ENVIRONMENT]
    assert written.content == "ETCD_FORCE_NEW_CLUSTER=true\n"
