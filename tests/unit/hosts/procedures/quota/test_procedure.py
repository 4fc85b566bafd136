"""When space is freed or the quota is raised, and when that is refused. The hosts and the measurements are fakes."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from requorum.audit.journal.records import ABORT_TOO_LATE
from requorum.etcd.storage.backend import Alarm
from requorum.hosts.facts.host import Agreement, HostFacts
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.decision import conclude, give_verdict
from requorum.hosts.procedures.quota import procedure as space
from requorum.hosts.procedures.quota.procedure import FreeSpace, RaiseQuota
from requorum.hosts.procedures.quota.rules import needs_space_without_alarm
from requorum.hosts.recovery.fixtures.baseline import HostBaseline
from requorum.hosts.recovery.run import Run
from requorum.run.performance.findings import Relief
from requorum.run.verdict import Verdict
from runbook.data import test_full_quota as steps
from tests.unit.builders import data, emptied, healthy, leaderless, names, process, stopped
from tests.unit.hosts.procedures.quota.full_members import (
    FULL,
    GIB,
    HEALTHY,
    Examine,
    codes,
    full,
    with_free,
    with_quota,
)
from tests.unit.hosts.runtimes.data_only_hosts import in_container


def full_on_disk(n: int) -> HostFacts:
    found = data(n)
    assert found.db is not None
    return with_free(leaderless(n, replace(found, db=replace(found.db, alarms=(Alarm(1, "NOSPACE"),), size=2 * GIB))))


def marked(run: Run, *hosts: HostFacts) -> list[HostFacts]:
    return [replace(one, marker=marker_for(run.reached[one.name], run.marker)) for one in hosts]


LOST = [full_on_disk(0), with_free(emptied(1)), with_free(emptied(2))]


@pytest.mark.parametrize(
    ("hosts", "verdict", "members"),
    [
        (FULL, Verdict.UNFINISHED, (0, 1, 2)),
        ([full(0, alarm=False), *HEALTHY[1:]], Verdict.UNFINISHED, (0, 1, 2)),
        ([*FULL[:2], emptied(2)], Verdict.DEGRADED, (0, 1)),
        (LOST, Verdict.LOST, (0,)),
        (HEALTHY, Verdict.HEALTHY, ()),
    ],
)
def test_space_is_freed_on_the_members_that_keep_their_data(
    examine: Examine, hosts: list[HostFacts], verdict: Verdict, members: tuple[int, ...]
) -> None:
    run = examine(*hosts)
    assert (run.current_diagnosis.verdict, codes(run), FreeSpace(run).members) == (verdict, [], [*names(*members)])


def restarted_with_room(n: int) -> HostFacts:
    facts = with_quota(n, full(n), 8 * GIB)
    return replace(facts, processes=(replace(process(), environ={"ETCD_QUOTA_BACKEND_BYTES": str(8 * GIB)}),))


@pytest.mark.parametrize(
    ("last", "is_leftover"),
    [(restarted_with_room(2), True), (with_quota(2, full(2), 8 * GIB), False), (full(2), False)],
    ids=["raised everywhere", "not restarted", "not raised"],
)
def test_a_leftover_alarm_is_only_disarmed(examine: Examine, last: HostFacts, is_leftover: bool) -> None:
    run = examine(restarted_with_room(0), restarted_with_room(1), last)
    assert (codes(run), len(run.hosts(steps.full_survivor))) == ([], 1)
    for role in (steps.compacting_survivor, steps.freeing_space_once):
        assert bool(run.hosts(role)) != is_leftover
    [finding] = FreeSpace(run).findings()
    for text in (finding.summary, FreeSpace(run).describe()):
        assert ("has reached its quota" in text) != is_leftover


@pytest.mark.parametrize("has_read_it", [True, False])
def test_a_quota_in_a_yaml_file_counts_once_etcd_has_read_it(
    examine: Examine, monkeypatch: pytest.MonkeyPatch, has_read_it: bool
) -> None:
    monkeypatch.setattr(space, "has_started_since_edit", lambda *_: has_read_it)
    hosts = [replace(restarted_with_room(n), processes=(replace(process(), environ={}),)) for n in range(3)]
    assert FreeSpace.only_disarms(examine(*hosts)) == has_read_it


@pytest.mark.parametrize("hosts", [FULL, LOST])
def test_live_data_that_fills_the_quota_is_refused_until_the_quota_is_enough(
    examine: Examine, hosts: list[HostFacts]
) -> None:
    [problem] = examine(*hosts, live=2 * GIB).current_diagnosis.problems
    assert "2.1 GB 1 key /registry/events/" in " ".join(problem.summary.split())
    assert problem.summary.endswith(r"/a\x1b[2J\n/")
    assert codes(examine(*hosts, live=2 * GIB, quota=2 * GIB + 1)) == ["quota-full"]
    assert problem.decisions.quota == 4 * GIB
    assert examine(*hosts, live=2 * GIB, quota=4 * GIB).acts


def test_the_smallest_quota_counts_even_on_a_joiner(examine: Examine) -> None:
    [problem] = examine(*LOST[:2], with_quota(2, LOST[2], GIB), live=GIB).current_diagnosis.problems
    assert (problem.code, problem.host) == ("quota-full", *names(2))


def test_a_quota_that_was_edited_without_a_restart_does_not_count(examine: Examine) -> None:
    hosts = [with_quota(n, full(n), 8 * GIB) for n in range(3)]
    assert codes(examine(*hosts, live=2 * GIB)) == ["quota-full"]
    assert RaiseQuota(examine(*hosts, live=2 * GIB, quota=4 * GIB)).work.hosts == names(0, 1, 2)


def test_a_failed_measurement_is_reported_and_a_full_member_is_still_caught(examine: Examine) -> None:
    run = examine(*FULL, live=0)
    assert run.acts
    assert "could not be measured: the disk failed" in run.current_diagnosis.proof[-1]
    assert [len(FreeSpace(run).check_below_quota(one)) for one in (full(0), healthy(0))] == [1, 0]


def test_no_quota_is_lowered_and_a_healthy_cluster_is_not_compacted(examine: Examine) -> None:
    run = examine(healthy(0), with_quota(1, healthy(1), 8 * GIB), with_quota(2, healthy(2), -1), quota=4 * GIB)
    assert [(work.name, work.hosts) for work in run.current_diagnosis.repairs] == [("quota", names(0))]


def test_a_flag_outside_the_settings_is_refused(examine: Examine) -> None:
    flagged = replace(healthy(0), unit=replace(healthy(0).unit, exec_start=f"etcd --quota-backend-bytes={GIB}"))
    assert codes(examine(flagged, *HEALTHY[1:], quota=4 * GIB)) == ["quota-not-editable"]


def test_a_resumed_run_remembers_the_quota_and_includes_the_stopped_member(examine: Examine) -> None:
    hosts = marked(examine(*FULL, quota=4 * GIB), with_free(stopped(0)), *FULL[1:])
    run = examine(*hosts)
    assert (run.acts, RaiseQuota(run).quota, FreeSpace(run).members) == (True, 4 * GIB, [*names(0, 1, 2)])
    assert RaiseQuota(examine(FULL[0], *hosts[1:])).quota == 4 * GIB
    assert RaiseQuota(examine(*marked(examine(*hosts, quota=8 * GIB), *hosts))).quota == 8 * GIB


def test_writes_after_the_repair_are_not_compacted_by_a_resumed_run(examine: Examine) -> None:
    run = examine(*marked(examine(*FULL), *HEALTHY))
    assert (run.acts, FreeSpace(run).members) == (True, [])


def test_an_abort_is_refused_after_the_compaction_or_an_edit(examine: Examine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(HostBaseline, "check_settings", lambda _: [])  # It reads the backup on the host.
    hosts = marked(examine(*FULL, quota=4 * GIB, compacted=7), *FULL)
    assert codes(examine(*hosts, mode="abort", compacted=7)) == []
    assert codes(examine(*hosts, mode="abort", compacted=50)) == [ABORT_TOO_LATE]
    assert codes(examine(with_quota(0, hosts[0], 4 * GIB), *hosts[1:], mode="abort", compacted=7)) == [ABORT_TOO_LATE]


@pytest.mark.parametrize(("live", "is_refused"), [(1000, False), (GIB, True), (0, True)])
def test_every_member_needs_disk_space_for_the_defragmentation(examine: Examine, live: int, is_refused: bool) -> None:
    run = examine(*FULL[:2], with_free(full(2), GIB // 2), live=live)
    problems = [(one.code, one.host) for one in run.current_diagnosis.problems]
    assert (run.acts, problems) == (not is_refused, [("data-no-space", *names(2))] * is_refused)


@pytest.mark.parametrize(("size", "members"), [(2 * GIB - 4096, (0, 1, 2)), (GIB, ())])
def test_space_is_freed_after_nospace_was_disarmed_with_corrupt(
    examine: Examine, size: int, members: tuple[int, ...]
) -> None:
    def with_alarms(facts: HostFacts, db_bytes: int, *kinds: str) -> HostFacts:
        assert facts.api.status is not None
        status = replace(facts.api.status, errors=tuple(f"alarm:{kind}" for kind in kinds), db_bytes=db_bytes)
        return replace(facts, api=replace(facts.api, status=status), agreement=Agreement(names(0, 1, 2), 1))

    first = examine(*(with_alarms(one, 2 * GIB - 4096, "CORRUPT", "NOSPACE") for one in FULL))
    assert (first.acts, FreeSpace(first).members) == (True, [*names(0, 1, 2)])
    resumed = examine(*marked(first, *(with_alarms(one, size) for one in FULL)))
    assert (resumed.acts, FreeSpace(resumed).members) == (True, [*names(*members)])


@pytest.mark.parametrize(("third", "waits"), [(emptied, True), (stopped, False), (full, False)])
def test_a_needed_member_with_room_restarts_after_the_joins(
    examine: Examine, third: Callable[[int], HostFacts], waits: bool
) -> None:
    run = examine(full(0), full(1), with_free(third(2)), quota=4 * GIB)
    repair, shrunk = RaiseQuota(run), replace(full(0), api=healthy(0).api)
    assert repair.can_postpone_restart(shrunk) is waits
    assert not repair.can_postpone_restart(full(0))
    assert run.hosts(steps.quota_other_members) == (names(0, 1) if waits else ())
    assert ("will pause" in repair.describe()) is waits


def without_alarm(number: int, size: int, version: str = "3.5.16") -> HostFacts:
    facts = full(number)
    assert facts.api.status is not None
    status = replace(facts.api.status, errors=(), db_bytes=size, version=version)
    return replace(facts, api=replace(facts.api, status=status))


@pytest.mark.parametrize(("version", "is_needed"), [("3.5.5", False), ("3.5.6", True)])
def test_an_unsafe_version_is_not_defragmented_while_clients_can_write(version: str, is_needed: bool) -> None:
    assert needs_space_without_alarm([without_alarm(0, 2 * GIB - 4096, version)], is_early=False) is is_needed


def test_a_compaction_before_the_alarm_is_resumed_but_never_delays_a_recovery(examine: Examine) -> None:
    hosts = [without_alarm(number, 2 * GIB - 4096) for number in range(3)]
    first = examine(*hosts)
    first.local_state.put(Relief(compacts=True))
    first.adopt(conclude(first, give_verdict(first)))
    assert FreeSpace(first).members == [*names(0, 1, 2)]

    assert FreeSpace(examine(*marked(first, *hosts))).members == [*names(0, 1, 2)]
    shrunk = [without_alarm(number, GIB) for number in range(3)]
    assert FreeSpace(examine(*marked(first, *shrunk))).members == []
    outage = examine(*marked(first, *hosts[:2], stopped(2)))
    assert (outage.acts, FreeSpace(outage).members) == (True, [])


def test_a_launcher_whose_settings_are_never_edited_frees_space_but_keeps_its_quota(examine: Examine) -> None:
    hosts = [in_container(facts) for facts in FULL]
    assert set(codes(examine(*hosts, quota=4 * GIB))) == {"quota-not-editable"}
    run = examine(*hosts)
    assert (run.acts, FreeSpace(run).members) == (True, [*names(0, 1, 2)])
