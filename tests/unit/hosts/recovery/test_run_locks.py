"""Whether a run may start, given the host locks that the survey read; and what a run journals and sends to workers."""

import pickle
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.records import ChangeEnded, ChangeResult, VerdictGiven
from requorum.common.problems import Problem
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.clients.registry import platforms_for
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import PATH, marker_test
from requorum.hosts.procedures import inspection
from requorum.hosts.recovery import locks
from requorum.hosts.recovery.locks import refuse_if_locked
from requorum.hosts.recovery.run import Run
from requorum.remote.control_lock import LockedError
from requorum.remote.lock import FREE, HostLock
from requorum.run.change import Change
from requorum.run.verdict import Verdict
from tests.unit.builders import emptied, inventory, leaderless, name, recovery_marker, survey, unreachable
from tests.unit.local_shell import LocalShell

HELD = HostLock("aaa 7 9 2026-11-05T03:00:00Z r1 ada@desk", alive=True, busy=False)
OTHER = HostLock("bbb 8 9 2026-11-05T03:01:00Z r2 bob@desk", alive=True, busy=False)


def run_with(tmp_path: Path, *held: HostLock) -> Run:
    run = Run("recovery", inventory(), tmp_path, "r3", "eve@desk", 1, ())
    hosts: list[HostFacts] = [leaderless(0), emptied(1)]
    found = [replace(facts, lock=lock) for facts, lock in zip(hosts, held, strict=True)]
    run.survey = survey(*found, unreachable(2))
    return run


def test_held_lock_is_reported_with_its_owner(tmp_path: Path) -> None:
    with pytest.raises(LockedError) as refused:
        refuse_if_locked(run_with(tmp_path, HELD, HELD), "")
    assert str(refused.value) == (
        f"Another run is in progress on {name(0)}, {name(1)}: run r1 by ada@desk, since 2026-11-05T03:00:00Z."
    )
    assert refused.value.advice.endswith("`--break-lock r1`.")


def test_every_holder_is_reported(tmp_path: Path) -> None:
    with pytest.raises(LockedError, match=r"run r1 by ada@desk, .*\n.* run r2 by bob@desk"):
        refuse_if_locked(run_with(tmp_path, HELD, OTHER), "")


def test_break_lock_applies_to_the_named_run_only(tmp_path: Path) -> None:
    refuse_if_locked(run_with(tmp_path, HELD, HELD), "r1")
    with pytest.raises(LockedError, match="run r2"):
        refuse_if_locked(run_with(tmp_path, HELD, OTHER), "r1")


def test_break_lock_with_the_wrong_run_breaks_nothing(tmp_path: Path) -> None:
    """The message gives the real holder, and says that the named run holds no lock."""
    with pytest.raises(LockedError, match=r"run r1 by ada@desk.*\nRun r9, .* holds no lock") as refused:
        refuse_if_locked(run_with(tmp_path, HELD, FREE), "r9")
    assert refused.value.advice.endswith("`--break-lock r1`.")
    with pytest.raises(LockedError) as other:
        refuse_if_locked(run_with(tmp_path, HELD, OTHER), "r1")
    assert "holds no lock" not in str(other.value)


@pytest.mark.parametrize(("lock", "held"), [(HELD, True), (replace(HELD, alive=False), False), (FREE, False)])
def test_locked_by(tmp_path: Path, lock: HostLock, held: bool) -> None:
    assert locks.locked_by(run_with(tmp_path, FREE, lock), "r1") == held


def test_own_lock_is_not_another_runs(tmp_path: Path) -> None:
    """A run surveys again after it has taken the locks."""
    run = run_with(tmp_path, HELD, FREE)
    run.token = HELD.token
    assert locks.holders(run) == {}


def test_lock_cleared_by_a_reboot_is_reclaimed_only_while_the_marker_is_ours(tmp_path: Path) -> None:
    """That holds from when the marker is written until it is removed. Before any marker exists, nothing is reclaimed."""
    run, path = run_with(tmp_path, FREE, FREE), tmp_path / "recovery.json"
    run.recovery = recovery_marker().recovery
    ours, others = (
        replace(recovery_marker(), recovery=recovery).text() for recovery in (run.recovery, f"{run.recovery}-2")
    )

    def reclaims(host: int, text: str | None) -> bool:
        path.unlink(missing_ok=True)
        if text is not None:
            path.write_text(text, encoding="utf-8")
        script = locks.still_active_test(run, name(host)).replace(PATH, str(path))
        return LocalShell().run(script, seconds=10).exit == 0

    def record(change: Change, result: ChangeResult = "done") -> None:
        run.journal.add(
            ChangeEnded(
                "step", change.host, change.identity, change.describe(), result, "", change.writes, change.removes
            )
        )

    run.begin()
    assert not reclaims(0, None)
    record(WriteFile(name(0), PATH, ours))
    record(RemoveFile(name(0), f"{PATH}.other"))
    record(WriteFile(name(1), "/etc/motd", f"see {PATH}"))  # mentions the path, but does not write it
    assert (reclaims(0, ours), reclaims(0, None), reclaims(0, others)) == (True, False, False)
    assert reclaims(1, None), "this host has no marker yet"
    record(RemoveFile(name(0), PATH))
    assert reclaims(0, None)


def test_abort_reclaims_a_lock_if_the_surveyed_marker_is_still_there(tmp_path: Path) -> None:
    run = run_with(tmp_path, FREE, FREE)
    run.survey = survey(replace(leaderless(0), marker=recovery_marker()), emptied(1), unreachable(2))
    run.begin()
    assert locks.still_active_test(run, name(0)) == marker_test(recovery_marker().recovery)
    assert locks.still_active_test(run, name(1)) == "true"


def test_lock_whose_holder_has_ended_is_free(tmp_path: Path) -> None:
    refuse_if_locked(run_with(tmp_path, replace(HELD, alive=False), FREE), "")


def test_unfinished_change_of_a_killed_run_is_reported(tmp_path: Path) -> None:
    with pytest.raises(LockedError, match=f"A change started by a killed run is still running on {name(1)}"):
        refuse_if_locked(run_with(tmp_path, FREE, replace(HELD, alive=False, busy=True)), "r1")


def test_verdict_is_journaled_with_its_problem_codes(tmp_path: Path) -> None:
    run = run_with(tmp_path, FREE, FREE)
    problems = tuple(Problem("not-root", name(n), "Not root.") for n in (0, 1))
    run.diagnosis = HostDiagnosis(Verdict.HEALTHY, (), problems=problems, never_written=True)
    run.begin()
    inspection.record_verdict(run)
    [verdict] = [entry.record for entry in run.journal.entries() if isinstance(entry.record, VerdictGiven)]
    assert (verdict.codes, verdict.never_written) == (("not-root",), True)


def test_workers_get_the_platforms_and_make_their_own_surveyors(tmp_path: Path) -> None:
    site = replace(inventory(), ansible_inventory=tmp_path / "hosts")
    run = Run("recovery", site, tmp_path, "r3", "eve@desk", 1, (), platforms=platforms_for(site))
    copy = pickle.loads(pickle.dumps(run))
    for surveyor in (copy.surveyor, copy.client_host_surveyor):
        assert [platform.name for platform in surveyor.platforms] == ["master", "kubernetes", "flannel", "ansible"]
