"""Interrupt a recovery once at each kind of change. A rerun must have the same result as an undisturbed run.

The faults are spread across the rounds. When the recovery gains a kind of change, add a round for it to ROUNDS.
"""

import shutil
import signal
import tarfile
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from lab import Lab, LabError, disks, saved
from lab.writer import Write
from requorum.audit.journal.records import ChangeEnded
from requorum.hosts.changes import sandbox
from requorum.hosts.launchers.facts.service import FENCE
from tests.rehearsal.helpers.hazards import LOST, edited, stale_member_running
from tests.rehearsal.helpers.interruptions import At, cut, kill, paused, signalled
from tests.rehearsal.helpers.killed_runs import assert_no_overlap, assert_reported, entries
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    count_bumps,
    keep,
    left_behind,
    run,
    state,
    written,
)

Labs = Callable[..., Lab]

SURVIVOR = "etcd-0"
POD = b"/registry/pods/default/web"
HOST_DISK_MIB = 1024
REPORTS_DISK_MIB = 64


# Each fault interrupts one run at a point. It returns the reports directory for the rerun, or None for the usual one.
Fault = Callable[[Lab, At], Path | None]


def kill_before(lab: Lab, at: At) -> None:
    kill(lab, before=at)


def kill_after(lab: Lab, at: At) -> None:
    kill(lab, after=at)


def lose_control_node(lab: Lab, at: At) -> None:
    """Kill the run after the change. The rerun has neither its journal nor its fetched copies."""
    reports = lab.record.directory / "lost-reports"
    kill(lab, after=at, reports=reports)
    shutil.rmtree(reports)


def cut_connection(lab: Lab, at: At) -> None:
    assert "Traceback" not in cut(lab, at).output


def reboot_host(lab: Lab, at: At) -> None:
    """Cut the host's power as soon as the change is running there, and boot it again."""
    with paused(lab, at) as first:
        first.resume()
        first.wait_for("begun")
        lab.power_off(at.host)
        lab.boot(at.host)
    assert "Traceback" not in first.done.output, first.done.output


def kill_etcd(lab: Lab, at: At) -> None:
    """Kill the host's etcd during the change. If the change starts one in a sandbox, kill that as soon as it appears."""
    with paused(lab, at) as first:
        first.resume()
        first.wait_for("begun")
        while lab.run(at.host, f"kill -9 $(pgrep -x 'etcd|{sandbox.NAME}')", check=False).returncode != 0:
            assert not first.has_reported("ended"), f"no etcd was running at {at}"
    assert "Traceback" not in first.done.output, first.done.output


def fill_host_disk(lab: Lab, at: At) -> None:
    try:
        with paused(lab, at) as first:
            lab.fill_disk(at.host)
    finally:
        lab.make_room(at.host)
    assert_outcome(first.done, exit=1, outcome="failed", verdict="lost")
    assert first.done.failed_steps == {at.step}, first.done.output


def fill_reports_disk(lab: Lab, at: At) -> Path:
    reports = lab.record.directory / "small-reports"  # The lab unmounts it when it is taken down.
    if not reports.is_mount():
        disks.make(reports, REPORTS_DISK_MIB)
    try:
        with paused(lab, at, reports=reports) as first:
            disks.fill(reports)
    finally:
        disks.make_room(reports)
    assert first.done.exit == 1, first.done.output
    assert "Traceback" not in first.done.output, first.done.output
    return reports


@dataclass(frozen=True)
class Round:
    """One fault at one point, and the verdicts that the rerun may give."""

    at: At
    fault: Fault
    verdicts: tuple[str, ...]
    bumps: bool = True

    @property
    def name(self) -> str:
        return f"{self.at.step}-{self.at.change}-{self.fault.__name__}" + ("" if self.bumps else "-no_bump")


NOT_FORCED = ("lost",)
FORCED = ("unfinished",)
ANY_VERDICT = ("lost", "unfinished", "degraded", "healthy")
"""The run outlives the fault. Depending on the moment at which that hits, the run fails, rolls a join back or finishes."""

ROUNDS = [
    Round(At("back_up_configuration", "FetchTree", SURVIVOR), fill_reports_disk, NOT_FORCED),
    Round(At("back_up_data", "CopyTree", SURVIVOR), reboot_host, ANY_VERDICT),
    Round(At("fence", "ReloadUnits", "etcd-1"), kill_before, NOT_FORCED),
    Round(At("list_only_survivor", "EditSettings", SURVIVOR), cut_connection, NOT_FORCED),
    Round(At("commit_wal", "VerifyOnCopy", SURVIVOR), kill_etcd, ANY_VERDICT),
    Round(At("commit_wal", "CommitWal", SURVIVOR), lose_control_node, NOT_FORCED),
    Round(At("force_new_cluster", "WriteFile", SURVIVOR), kill_after, NOT_FORCED),
    Round(At("force_new_cluster", "RemoveStaging", SURVIVOR), kill_before, FORCED),
    Round(At("join", "StartEtcd", "etcd-1"), reboot_host, ANY_VERDICT),
    Round(At("join", "PromoteMember", "etcd-1"), cut_connection, ANY_VERDICT),
    Round(At("join", "AddMember", "etcd-2"), lose_control_node, FORCED),
    Round(At("fresh_snapshot", "SaveSnapshot", SURVIVOR), kill_etcd, ANY_VERDICT),
    Round(At("finish_fetches", "_Fetch", SURVIVOR), kill_before, FORCED),
    # Only without a bump does etcd itself run with --force-new-cluster, which takes a restart to end.
    Round(At("force_new_cluster", "StartEtcd", SURVIVOR), lose_control_node, FORCED, bumps=False),
    Round(At("restart_survivor", "StopEtcd", SURVIVOR), kill_after, FORCED, bumps=False),
    Round(At("force_and_bump_copy", "StageBump", SURVIVOR), fill_host_disk, NOT_FORCED),
]


@dataclass(frozen=True)
class SignalRound:
    """One signal at one point, the exit code that it leads to, and the verdict of the rerun."""

    at: At
    how: str
    exit: int
    verdict: str
    arguments: tuple[str, ...] = ()


SIGNAL_ROUNDS = [
    SignalRound(At("stop_survivor", "StopEtcd", SURVIVOR), "sigterm", 2, "lost"),
    SignalRound(At("move_data_aside", "MoveAside", "etcd-1"), "ctrl-c", 2, "unfinished"),
    SignalRound(At("join", "EnableEtcd", "etcd-1"), "kill-controller", -signal.SIGKILL, "unfinished", ("-n", "3")),
]

MIDDLE_OF_THE_SWAP = At("force_new_cluster", "InstallRestored", SURVIVOR)
LAST_CHANGE = At("remove_marker", "RemoveFile", SURVIVOR)


def lose_quorum(lab: Lab) -> list[Write]:
    """Destroy the data of two hosts, reboot all three, and return the writes.

    The survivor leads during the writes, so its WAL always ends with an entry that is not marked as committed. A slow
    follower may receive the entry and its commit together, and `commit_wal` would then have nothing to do.
    """
    name = "lost-after-leading"

    def make() -> list[Write]:
        lab.restore("whole")
        lab.lead(SURVIVOR)
        with closing(lab.client(SURVIVOR)) as client:
            client.put(POD, b"a pod")
        writes = written(lab)
        lab.break_hosts(LOST, "destroyed", reboot_survivor=True)
        return writes

    if name not in saved.names(lab):  # As in `broken`, even the first test gets the restored state.
        keep(lab, name, make())
    return state(lab, name, make)


def assert_recovered(lab: Lab, writes: list[Write], *, bumps: bool = True) -> None:
    """Assert that the cluster is as an undisturbed run leaves it, and that its revision was bumped at most once."""
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    last_old_revision = max(write.revision or 0 for write in writes)
    for host in lab.hosts:
        assert list(lab.data_directory(host).glob("*-bump.*")) == [], f"{host.short} still has a staged copy"
        with closing(lab.client(host)) as client:
            assert count_bumps(client.revision()) == int(bumps), f"{host.short} is at revision {client.revision()}"
            assert client.read_all(prefix=POD)[POD].value == b"a pod"
            if bumps:
                with pytest.raises(LabError, match="required revision has been compacted"):
                    client.read_all(revision=last_old_revision)


def rerun(lab: Lab, verdicts: tuple[str, ...], *arguments: str, reports: Path | None = None) -> Done:
    """Repeat the command, and assert that it succeeds with one of these verdicts."""
    done = run(lab, *arguments, reports=reports)
    assert done.exit == 0, done.output
    outcome = "healthy" if done.summary["verdict"] == "healthy" else "recovered"
    assert_outcome(done, exit=0, outcome=outcome, verdict=verdicts)
    return done


@pytest.mark.always
def test_connection_is_cut_between_two_changes_of_one_command(labs: Labs) -> None:
    """The survivor's data has been moved aside, and its bumped copy is not yet in place."""
    lab = labs(whole=False)
    writes = lose_quorum(lab)
    data = lab.record.spec.data_dir

    first = cut(lab, MIDDLE_OF_THE_SWAP)

    assert_outcome(first, exit=1, outcome="failed", verdict="lost")
    assert first.failed_steps == {"force_new_cluster"}, first.output
    results = set()
    for entry in entries(first):
        if isinstance(entry.record, ChangeEnded) and entry.record.step.startswith("test_force_new_cluster["):
            results.add(entry.record.result)
    assert results == {"unknown"}, "the changes did not share one command"
    lab.run(SURVIVOR, f"ls {data}/*-before-bump/*/member/snap/db")
    lab.run(SURVIVOR, f"ls {data}/*-bump.*/member/snap/db && [ ! -e {data}/member ]")
    lab.run(SURVIVOR, f"[ -f {FENCE} ] && ! pidof etcd")

    rerun(lab, FORCED)
    assert_recovered(lab, writes)


@pytest.mark.always
def test_every_kind_of_change_has_a_round(labs: Labs) -> None:
    """The run is undisturbed up to its last kind of change, so it shows them all. It is then killed there."""
    lab = labs(whole=False)
    writes = lose_quorum(lab)
    points = [MIDDLE_OF_THE_SWAP, LAST_CHANGE]
    points += [planned.at for planned in ROUNDS if planned.bumps]
    points += [planned.at for planned in SIGNAL_ROUNDS]

    with paused(lab, LAST_CHANGE) as first:
        assert first.kinds_of_change == {at.change for at in points}
        first.kill()

    rerun(lab, FORCED)
    assert_recovered(lab, writes)


@pytest.mark.parametrize("planned", SIGNAL_ROUNDS, ids=lambda planned: f"{planned.at.change}-{planned.how}")
def test_rerun_resumes_after_a_signal(labs: Labs, planned: SignalRound) -> None:
    """The rerun starts at once, and its report includes the interrupted run."""
    lab = labs(whole=False)
    writes = lose_quorum(lab)

    first = signalled(lab, planned.how, planned.at, *planned.arguments)
    again = rerun(lab, (planned.verdict,), *planned.arguments)

    assert first.exit == planned.exit, first.output
    assert "Traceback" not in first.output, first.output
    assert_no_overlap(first, again)
    assert_reported(first)
    assert first.folder is not None
    assert again.summary["earlier_runs"] == [first.folder.name]
    assert (again.report.parent / "earlier-runs" / first.folder.name / "journal.jsonl").is_file()
    assert again.summary["point_of_no_return"] == "passed"
    assert_recovered(lab, writes)


def test_confirmed_run_outlives_its_terminal(labs: Labs) -> None:
    lab = labs(whole=False)
    writes = lose_quorum(lab)
    done = signalled(lab, "hang-up", At("force_new_cluster"))
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert_recovered(lab, writes)


def test_run_is_killed_during_the_background_fetch(labs: Labs, tmp_path: Path) -> None:
    """The rerun fetches the copy of the survivor's data that the killed run was fetching.

    By default only the final snapshot is fetched, so late that `finish_fetches` may get to it before the background does.
    """
    lab = labs(whole=False)
    writes = lose_quorum(lab)
    inventory = edited(lab, tmp_path / "inventory.yaml", ("fetch: true", "fetch: all"))
    archive = f"{lab.host(SURVIVOR).name}-data.tar.gz"

    first = signalled(lab, "kill-group", At("background_fetch"), inventory=inventory)
    assert first.exit == -signal.SIGKILL, first.output
    assert not (first.copies / archive).exists()

    again = run(lab, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="unfinished")
    with tarfile.open(again.copies / archive) as fetched:
        assert any(name.endswith("member/snap/db") for name in fetched.getnames())
    assert_recovered(lab, writes)


def test_point_that_is_never_reached_fails_the_test(lab3: Lab) -> None:
    with pytest.raises(AssertionError, match=r"ended without reaching At\(step='fence'"):
        kill(lab3, before=At("fence"))


def as_parameter(planned: Round) -> object:
    marks = [] if planned.bumps else [pytest.mark.bump_revision(False)]
    return pytest.param(planned, id=planned.name, marks=marks)


@pytest.mark.parametrize("planned", [as_parameter(planned) for planned in ROUNDS])
def test_rerun_recovers_after_a_fault(labs: Labs, planned: Round) -> None:
    lab = labs(whole=False, disk_mib=HOST_DISK_MIB if planned.fault is fill_host_disk else 0)
    writes = lose_quorum(lab)
    reports = planned.fault(lab, planned.at)
    rerun(lab, planned.verdicts, reports=reports)
    assert_recovered(lab, writes, bumps=planned.bumps)


def test_member_with_more_data_still_survives_after_a_kill(labs: Labs) -> None:
    """etcd-0 has the most data and is stopped, while etcd-4 is behind and running. The killed run has fenced etcd-4.

    A rerun that judged by what the first run has left could choose the wrong one.
    """
    lab = labs(members=5)
    writes = stale_member_running(lab)
    kill(lab, after=At("fence", "StopEtcd", "etcd-4"))
    done = rerun(lab, NOT_FORCED)
    assert done.summary["survivor"] == lab.host(SURVIVOR).name
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
