"""A pod is not stopped for the removal of its flag while the quorum needs it. The hosts are fakes."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.procedures.decision import give_verdict
from requorum.hosts.procedures.manual_force import ManualForceRepair
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps.definition import ATTRIBUTE
from runbook.members import test_manual_attempts as steps
from runbook.members import test_stopped_members
from tests.unit.builders import emptied, healthy, inventory, members, names, process, stopped, survey

EARLY, START, LATE = (
    getattr(one, ATTRIBUTE)
    for one in (
        steps.test_remove_manual_force,
        test_stopped_members.test_start_members,
        steps.test_remove_manual_force_late,
    )
)


@pytest.mark.parametrize(
    ("size", "serving", "flagged", "is_pod", "is_late"),
    [
        (3, 2, 0, True, True),
        (3, 2, 1, True, True),
        (5, 3, 1, True, True),
        (5, 4, 1, True, False),
        (3, 3, 1, True, False),
        (3, 2, 2, True, False),
        (3, 2, 1, False, False),
    ],
)
def test_the_edit_waits_for_the_stopped_members_if_the_quorum_needs_the_pod(
    monkeypatch: pytest.MonkeyPatch, size: int, serving: int, flagged: int, is_pod: bool, is_late: bool
) -> None:
    monkeypatch.setattr(steps.operations.manual_force, "is_in_manifest", lambda _: is_pod)
    hosts = [healthy(n, members(*range(size))) if n < serving else stopped(n) for n in range(size)]
    hosts[flagged] = replace(hosts[flagged], unit=replace(hosts[flagged].unit, forces=("/etc/etcd.yaml",)))
    run = Run("plan", inventory(size), Path("unused"), "r1", "ada@desk", 1, (), survey(*hosts))
    run.adopt(give_verdict(run))
    assert run.acts, run.diagnosis.problems
    assert EARLY.number < START.number < LATE.number
    assert (run.hosts(EARLY.on), run.hosts(LATE.on)) == (((), names(flagged)) if is_late else (names(flagged), ()))


@pytest.mark.parametrize(
    ("size", "voters", "serving", "waits", "pauses"),
    [
        (3, 3, 2, True, False),
        (5, 5, 3, True, False),
        (5, 5, 4, False, False),
        (3, 1, 1, False, True),
        (2, 2, 2, False, True),
    ],
)
def test_the_edit_waits_for_the_joins_or_announces_a_pause(
    monkeypatch: pytest.MonkeyPatch, size: int, voters: int, serving: int, waits: bool, pauses: bool
) -> None:
    monkeypatch.setattr(steps.operations.manual_force, "is_in_manifest", lambda _: True)
    hosts = [healthy(n, members(*range(voters))) if n < serving else emptied(n) for n in range(size)]
    hosts[0] = replace(hosts[0], unit=replace(hosts[0].unit, forces=("/etc/etcd.yaml",)))
    run = Run("plan", inventory(size), Path("unused"), "r1", "ada@desk", 1, (), survey(*hosts))
    run.adopt(give_verdict(run))
    assert run.acts, run.diagnosis.problems
    assert (run.hosts(EARLY.on), run.hosts(steps.unforced_last)) == (((), names(0)) if waits else (names(0), ()))
    assert ("Writes will pause" in ManualForceRepair(run).describe()) is pauses


@pytest.mark.parametrize(("is_in_use", "restarted"), [(False, ()), (True, (1,))], ids=["configured", "in use"])
def test_a_serving_service_is_restarted_only_if_its_process_has_the_flag(is_in_use, restarted):
    flagged = replace(healthy(1), processes=(process(forced=is_in_use),))
    flagged = replace(flagged, unit=replace(flagged.unit, forces=("/etc/etcd/etcd.conf",)))
    run = Run("plan", inventory(), Path("unused"), "r1", "ada@desk", 1, (), survey(healthy(0), flagged, healthy(2)))
    run.adopt(give_verdict(run))
    assert (run.acts, run.hosts(EARLY.on)) == (True, names(1))
    assert run.hosts(steps.manually_forced_members) == names(*restarted)


def test_every_removal_of_the_flag_is_a_point_of_no_return() -> None:
    assert set(ManualForceRepair.no_return_steps) == {name for name in vars(steps) if name.startswith("test_remove_")}
