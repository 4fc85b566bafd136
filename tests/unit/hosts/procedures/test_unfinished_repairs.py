"""An unfinished repair blocks neither a later recovery nor an abort, whatever has happened to the hosts since."""

from dataclasses import replace

import pytest

from requorum.hosts import operations
from requorum.hosts.changes.files import RemoveFile
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.preflight.certificates import EXPIRING
from requorum.hosts.diagnosis.unfinished_repairs import PostponedRepairs
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.facts.pki.certificate_requests import TARGETS, CertificateRequests
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.quota.procedure import RaiseQuota
from requorum.hosts.procedures.registry import REPAIRS
from requorum.hosts.recovery.fixtures.baseline import HostBaseline
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.run.diagnosis import RepairWork
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    STOPPED,
    conf,
    emptied,
    healthy,
    leaderless,
    member,
    name,
    names,
    recovery_marker,
    stopped,
    unreachable,
)
from tests.unit.hosts.procedures.quota.full_members import GIB, Examine, codes

EVERY_REPAIR = pytest.mark.parametrize("repair", [kind.name for kind in REPAIRS])


def begun(repair: str, **details: str) -> Marker:
    """Return the marker of a repair on all three hosts, which began while they served."""
    work = RepairWork(repair, names(0, 1, 2), tuple(details.items()))
    return replace(recovery_marker(), forces=False, members=member_lines(healthy(0)), repairs=(work,))


def renewing() -> Marker:
    return begun("certificates", **{EXPIRING + host: "yes" for host in names(0, 1, 2)})


def marked(marker: Marker, *hosts: HostFacts) -> list[HostFacts]:
    return [replace(facts, marker=marker_for(healthy(n), marker)) for n, facts in enumerate(hosts)]


# A recovery


@EVERY_REPAIR
def test_lost_quorum_begins_a_new_recovery(examine: Examine, repair: str) -> None:
    run = examine(*marked(begun(repair), emptied(0), leaderless(1), emptied(2)))
    diagnosis = run.current_diagnosis
    assert (diagnosis.verdict, diagnosis.survivor, codes(run), diagnosis.repairs) == (Verdict.LOST, name(1), [], ())
    assert run.recovery == run.name


def test_an_overtaken_request_is_left_as_a_task(examine: Examine) -> None:
    for marker, option in ((renewing(), "--renew-certificates"), (begun("quota", quota=str(8 * GIB)), "--quota")):
        run = examine(*marked(marker, leaderless(0), emptied(1), emptied(2)))
        assert sum(option in task for task in run.client_manual_tasks()) == 1


@pytest.mark.parametrize(
    ("marker", "states"),
    [
        (lambda: begun("start"), (stopped, stopped, emptied)),
        (lambda: begun("replace"), (leaderless, emptied, lambda n: emptied(n, STOPPED, fenced=True))),
        (lambda: replace(begun("start"), forces=True), (leaderless, emptied, emptied)),
        (lambda: begun("of a later version"), (leaderless, emptied, emptied)),
    ],
    ids=["a majority has its data", "a host is fenced", "it forces", "it is unknown"],
)
def test_a_marker_that_still_explains_something_stays(examine: Examine, marker, states) -> None:
    run = examine(*marked(marker(), *(state(n) for n, state in enumerate(states))))
    assert run.recovery == recovery_marker().recovery


def test_a_returning_host_does_not_revive_the_repair(examine: Examine) -> None:
    later = replace(recovery_marker(), recovery="20270101-0000", members=member_lines(healthy(0)))
    survivor = replace(healthy(0, [member(0)]), forced_by=later)
    returned = replace(emptied(1), marker=marker_for(healthy(1), replace(renewing(), survivor=name(1))))
    assert examine(survivor, returned, emptied(2)).own_markers == []


def test_an_abort_of_the_new_recovery_does_not_remove_certificates_of_the_old_repair() -> None:
    installed = replace(leaderless(0), issuing=CertificateRequests(True, (), placed=True))
    assert operations.marker.write_marker(installed, recovery_marker())[0] == RemoveFile(name(0), TARGETS)
    resumed = replace(installed, marker=marker_for(installed, recovery_marker()))
    assert RemoveFile(name(0), TARGETS) not in operations.marker.write_marker(resumed, recovery_marker())


@EVERY_REPAIR
def test_an_unreachable_host_of_the_repair_does_not_keep_members_stopped(examine: Examine, repair: str) -> None:
    run = examine(*marked(begun(repair), stopped(0), stopped(1)), unreachable(2))
    assert (codes(run), set(run.current_diagnosis.to_start)) == ([], set(names(0, 1)))
    assert name(2) not in [host for work in run.current_diagnosis.repairs for host in work.hosts]


def test_without_an_outage_the_repair_waits_for_its_host(examine: Examine) -> None:
    assert "host-unreachable" in codes(examine(*marked(begun("nospace"), healthy(0), healthy(1)), unreachable(2)))


def test_an_obstacle_to_a_larger_quota_postpones_it_only_in_an_outage(examine: Examine, monkeypatch) -> None:
    monkeypatch.setattr(RaiseQuota, "_why_not_editable", lambda *_: "it is generated.")
    marker = begun("quota", quota=str(8 * GIB))
    run = examine(*marked(marker, stopped(0), stopped(1), stopped(2)))
    assert (codes(run), RaiseQuota(run).applies(), len(run.current_diagnosis.plan(PostponedRepairs).tasks)) == (
        [],
        False,
        1,
    )
    assert set(codes(examine(*marked(marker, *map(healthy, range(3)))))) == {"quota-not-editable"}


# An abort


@pytest.mark.parametrize("forces", [False, True])
def test_an_abort_neither_expects_data_nor_starts_etcd_on_an_emptied_host(examine: Examine, forces: bool) -> None:
    run = examine(*marked(replace(renewing(), forces=forces), leaderless(0), emptied(1), emptied(2)), mode="abort")
    assert (run.rollback_plan.acts, len(run.rollback_plan.left)) == (True, 2)
    assert [HostBaseline(run, host).should_have_data for host in names(0, 1)] == [True, False]
    assert [bool(operations.etcd.restore_run_state(run.reached[host])) for host in names(0, 1)] == [True, False]


def test_only_a_repair_is_aborted_without_its_survivors_data(examine: Examine) -> None:
    hosts = (emptied(0), stopped(1), emptied(2))
    run = examine(*marked(renewing(), *hosts), mode="abort")
    assert run.rollback_plan.acts
    assert operations.etcd.restore_run_state(run.reached[name(1)]) == []
    forcing = examine(*marked(replace(renewing(), forces=True), *hosts), mode="abort")
    assert codes(forcing) == ["abort-member-list-unknown"]


def test_only_a_renewal_is_aborted_after_the_member_list_has_changed(examine: Examine) -> None:
    hosts = [healthy(n, [member(0), member(1)]) for n in range(2)]
    assert codes(examine(*marked(renewing(), *hosts, emptied(2)), mode="abort")) == []
    assert codes(examine(*marked(begun("start"), *hosts, emptied(2)), mode="abort")) == ["abort-too-late"]


@pytest.mark.parametrize("forces", [False, True])
def test_the_abort_of_a_repair_keeps_the_operators_edits(examine: Examine, monkeypatch, forces: bool) -> None:
    monkeypatch.setattr(EtcdMember, "conf_in", lambda *_: healthy(0).conf)
    monkeypatch.setattr(EtcdMember, "damaged_files_in", lambda *_: [])
    edited = replace(healthy(0), conf=conf(0, ETCD_SNAPSHOT_COUNT="5"))
    run = examine(*marked(replace(renewing(), forces=forces), edited, healthy(1), healthy(2)), mode="abort")
    problems = HostBaseline(run, name(0)).check_settings()
    assert [problem.code for problem in problems] == ["abort-file-edited"] * forces
