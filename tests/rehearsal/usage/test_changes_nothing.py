"""Read-only modes and refused runs change no file, process or member, in any state of the cluster."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, checksums
from lab.inventory import set_bump_revision
from requorum.audit.journal.file import Entry
from requorum.audit.journal.records import StepEnded
from tests.rehearsal.helpers.hazards import restarts
from tests.rehearsal.helpers.killed_runs import Point, stopped
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, broken, chance, folders, run

READ_ONLY_MODES = (("--preconditions",), ("--plan",), ("checks/",), ("--collect-only", "-q"))
"""The arguments of each read-only mode."""


def lost_hosts(lab: Lab) -> list[str]:
    """Return two random hosts. All tests get the same ones, so they can share the broken states."""
    return sorted(chance("lost", 3).sample([host.short for host in lab.hosts], 2))


def _healthy(lab: Lab, folder: Path) -> None:
    pass


def _lost(lab: Lab, folder: Path) -> None:
    broken(lab, lost_hosts(lab), "destroyed")


def _survivor_rebooted(lab: Lab, folder: Path) -> None:
    broken(lab, lost_hosts(lab), "destroyed", reboot_survivor=True)


def _restartable(lab: Lab, folder: Path) -> None:
    broken(lab, lost_hosts(lab), "stopped")


def _unproven(lab: Lab, folder: Path) -> None:
    broken(lab, lost_hosts(lab), "dead")


def _forced(lab: Lab, folder: Path) -> None:
    """Kill a run while the survivor is running with --force-new-cluster."""

    def forced(entries: list[Entry]) -> bool:
        ended = (entry.record for entry in entries if isinstance(entry.record, StepEnded))
        return any(r.step.startswith("test_force_new_cluster[") and r.outcome == "passed" for r in ended)

    _lost(lab, folder)
    set_bump_revision(lab.inventory_path, False)
    stopped(lab, "kill-group", forced, output=folder / "killed")


def _unfinished(lab: Lab, folder: Path) -> None:
    """Kill a run just before it starts the first of two hosts as a learner."""
    _lost(lab, folder)
    stopped(lab, "kill-group", Point("test_join", 3).reached, output=folder / "killed")


STATES: dict[str, tuple[Callable[[Lab, Path], None], str]] = {
    "healthy": (_healthy, "healthy"),
    "lost": (_lost, "lost"),
    "survivor rebooted": (_survivor_rebooted, "lost"),
    "restartable": (_restartable, "restartable"),
    "unproven": (_unproven, "unproven"),
    "forced": (_forced, "unfinished"),
    "unfinished": (_unfinished, "unfinished"),
}
"""For each state, the function that creates it and the expected verdict."""


def assert_read_only_result(done: Done, verdict: str, mode: tuple[str, ...]) -> None:
    assert "Traceback" not in done.output, done.output
    assert verdict in done.output, done.output
    if mode[0] == "--collect-only":
        assert done.exit == 0, done.output
        assert done.folder is None
        return
    passes = verdict == "healthy" or (mode[0] != "checks/" and verdict in ("lost", "restartable", "unfinished"))
    refused = 1 if mode[0] == "checks/" else 6
    assert done.exit == (0 if passes else refused), done.output
    assert done.summary["verdict"] == verdict
    assert done.summary["changes_made"] == 0
    assert "Nothing was changed." in done.flat, done.output
    assert done.report.is_file()


@pytest.mark.parametrize("state", STATES)
def test_read_only_modes_change_nothing(lab3: Lab, tmp_path: Path, state: str) -> None:
    prepare, verdict = STATES[state]
    prepare(lab3, tmp_path)
    before = lab3.checksums()
    for mode in READ_ONLY_MODES:
        done = run(lab3, *mode)
        assert checksums.changes(before, lab3.checksums()) == [], mode
        assert_read_only_result(done, verdict, mode)


def test_a_healthy_cluster_is_left_alone(lab3: Lab) -> None:
    before = lab3.checksums()
    done = run(lab3)
    assert checksums.changes(before, lab3.checksums()) == []
    says = ["3 of 3 members are healthy. There is nothing to do. Nothing was changed."]
    assert_outcome(done, exit=0, outcome="healthy", verdict="healthy", says=says)
    assert done.summary["changes_made"] == 0


def test_unreachable_hosts_that_are_not_declared_lost_are_refused(lab3: Lab) -> None:
    _, lost = broken(lab3, lost_hosts(lab3), "dead"), lost_hosts(lab3)
    before = lab3.checksums()
    done = run(lab3)
    assert checksums.changes(before, lab3.checksums()) == []
    advice = [f"rerun with `--lost {lab3.host(one).name}`" for one in lost]
    says = [*advice, "[host-not-declared-lost]", "The member may be running.", "Nothing was changed."]
    assert_outcome(done, exit=6, outcome="refused", verdict="unproven", says=says)


def test_masked_members_are_started_once_they_are_unmasked(lab3: Lab) -> None:
    writes = broken(lab3, lost_hosts(lab3), "masked")
    before, runs = lab3.checksums(), folders(lab3)
    done = run(lab3)
    assert checksums.changes(before, lab3.checksums()) == []
    says = ["[unit-masked]", "systemctl unmask etcd", "Nothing was changed."]
    assert_outcome(done, exit=6, outcome="refused", verdict="restartable", says=says)
    for one in lost_hosts(lab3):
        assert f"{lab3.host(one).name}: etcd.service is masked" in done.flat, done.output
    assert len(folders(lab3) - runs) == 1
    assert "chown" not in done.output, "a masked unit does not show which user should own the data"
    for one in lost_hosts(lab3):  # the advice works
        lab3.run(one, "systemctl unmask etcd")
    restarts(lab3, writes, [])
