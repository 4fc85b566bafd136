"""The kill matrix: inject a fault at each command of a recovery, and verify that a rerun completes it.

Each round breaks the lab, sabotages a run at one point, and repeats the command. The result must be that of an
undisturbed run: the same survivor, every acknowledged write, and no leftovers.
"""

import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import pytest

from lab import Lab, LabError, disks, saved, wait
from lab.inventory import set_bump_revision
from lab.writer import Write
from requorum.hosts.changes import sandbox
from requorum.plugin.output.layout import flatten
from tests.rehearsal.helpers import witnesses
from tests.rehearsal.helpers.runbook_runs import (
    PROJECT,
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    broken_name,
    command,
    count_bumps,
    environment,
    folders,
    for_saboteur,
    keep,
    left_behind,
    run,
    state,
    written,
)

LOST = ("etcd-1", "etcd-2")
POINTS = Path(__file__).with_name("points.txt")
"""The points of an undisturbed recovery, one per line: step ID, `read` or `change`, ordinal, host, and class of change."""
BUMP_POINTS = Path(__file__).with_name("points-with-bump.txt")
"""The same for a recovery that bumps the revision."""
_DIFFERS_WITH_BUMP = re.compile(r"test_force_new_cluster|test_compare_with_backup|test_join.* StartEtcd")
"""The points that look the same in both files, but differ with a bump.

The two steps use the result of step 41.7. A new member starts from a Raft snapshot instead of replaying the WAL.
"""
_POD = b"/registry/pods/default/web"
_KILL_ETCD = f"pkill -9 -x 'etcd|{sandbox.NAME}'"

KILLS = ("before", "after", "elsewhere")
"""The ways to kill the run with SIGKILL.

- before: the change's intent is journaled, but nothing has been sent.
- after: the change is applied, but its result is not journaled.
- elsewhere: like `after`, but the rerun is on another control node, which lacks the journal.
"""
FAULTS = ("cut", "reboot", "etcd-killed")
"""The faults that are injected as soon as the script of a change is running on its host.

- cut: the connection is closed before the result is read.
- reboot: the host loses power and boots.
- etcd-killed: every etcd process on the host is killed, including one in the sandbox.

A short change may have finished by then. `one_round` reports whether it had.
"""
FULL = ("disk-full", "reports-full")
"""The disks that are filled right before a change: that of its host, or that of the run's directory."""
DISK_MIB = 1024
_REPORTS_DISK_MIB = 64

FETCHING = ("test_back_up_configuration", "test_back_up_joiner", "test_finish_fetches")
"""The steps whose last change fetches a file to the control node."""


@dataclass(frozen=True, slots=True)
class Point:
    """One command of a run."""

    step: str
    kind: str
    ordinal: int
    host: str
    change: str = ""
    """The class of the change; empty for a read."""
    bumps: bool = False
    """Whether the run bumps the revision."""

    def __str__(self) -> str:
        return f"{self.step} {self.kind} {self.ordinal}"

    @property
    def function(self) -> str:
        """The step ID without its host."""
        return self.step.partition("[")[0]

    @property
    def counts(self) -> bool:
        """Whether the point is in the matrix: a change, or a step's first read on a host. The final survey is not."""
        return self.step != "end" and (self.kind == "change" or self.ordinal == 1)


def recorded(*, bumps: bool = False) -> list[Point]:
    """Return the recorded points of an undisturbed recovery, without or with a bump."""
    text = (BUMP_POINTS if bumps else POINTS).read_text(encoding="utf-8")
    return [replace(point, bumps=bumps) for point in parse(text)]


def parse(text: str) -> list[Point]:
    """Parse the points that the saboteur records."""
    rows = (line.split() for line in text.splitlines())
    return [Point(step, kind, int(ordinal), host, "".join(change)) for step, kind, ordinal, host, *change in rows]


def points_in_matrix() -> list[Point]:
    """Return the points of a recovery without a bump, and then those that differ with a bump."""
    plain = recorded()
    shared = {(str(one), one.change) for one in plain if not _DIFFERS_WITH_BUMP.match(f"{one} {one.change}")}
    return [*plain, *(one for one in recorded(bumps=True) if (str(one), one.change) not in shared)]


def rounds() -> list[tuple[Point, str]]:
    """Return all rounds: every fault at every change, and a kill before the first read of each step on each host.

    Every change writes to the run's directory in the same way. So that disk is filled only at the first change of each
    step, and in the steps that fetch a file.
    """
    points = points_in_matrix()
    changes = [point for point in points if point.kind == "change"]
    local = [point for point in changes if point.ordinal == 1 or point.step.startswith(FETCHING)]
    return [
        *((point, how) for point in changes for how in (*KILLS, *FAULTS, "disk-full")),
        *((point, "reports-full") for point in local),
        *((point, "before") for point in points if point.kind == "read"),
    ]


def lost(lab: Lab) -> list[Write]:
    """Destroy the data of two hosts, reboot all three, and return the writes. The survivor then accepts no clients."""
    if broken_name(LOST, "destroyed", reboot_survivor=True) not in saved.names(lab):
        lab.restore("whole")
    return broken(lab, LOST, "destroyed", reboot_survivor=True)


def lost_for_matrix(lab: Lab, *, bumps: bool) -> list[Write]:
    """Like `lost`, but every recovery has the same points. `bumps` turns the revision bump on or off.

    The survivor leads during the writes, so its WAL always ends with an entry that is not marked as committed. A slow
    follower may receive the entry and its commit together, and step 41 would then have nothing to do.
    """
    name = "matrix"
    set_bump_revision(lab.inventory_path, bumps)

    def make() -> list[Write]:
        lab.restore("whole")
        lab.lead("etcd-0")
        with closing(lab.client("etcd-0")) as client:
            client.put(_POD, b"a pod")
        writes = written(lab)
        lab.break_hosts(LOST, "destroyed", reboot_survivor=True)
        return writes

    if name not in saved.names(lab):  # As in `broken`, even the first test gets the restored state.
        keep(lab, name, make())
    return state(lab, name, make)


def sabotaged(
    lab: Lab,
    wanted: dict[str, str],
    *arguments: str,
    inventory: Path | None = None,
    reports: Path | None = None,
    timeout: float = 300,
) -> subprocess.CompletedProcess[str]:
    """Run the runbook with the saboteur plugin until it ends. `wanted` is the plugin's configuration."""
    words = command(lab, *arguments, "-p", "saboteur", inventory=inventory, reports=reports)
    execute = partial(
        subprocess.run,
        words,
        cwd=PROJECT,
        env=environment() | for_saboteur(wanted),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=timeout,
        check=False,
    )
    return witnesses.watch(lab, words, execute)


def one_round(lab: Lab, point: Point, how: str, folder: Path, broken_by: Callable[[Lab], list[Write]]) -> str:
    """Break the lab, sabotage a run at `point`, rerun, and assert that the result is that of an undisturbed run.

    Args:
        broken_by: breaks the lab so that etcd-0 must be the survivor, and returns the writes that it has.

    Returns:
        For one of FAULTS, when it hit or that it found no etcd. Otherwise an empty string.
    """
    writes = broken_by(lab)
    reports = _small_disk(lab) if how == "reports-full" else None
    with _injecting(lab, point, how, folder):
        kind = {"elsewhere": "after"}.get(how, how if how in (*KILLS, "cut") else "meet")
        wanted = {"point": str(point), "how": kind, "meet": str(folder), "concurrent": "yes"}
        first = sabotaged(lab, wanted, reports=reports)
    assert "Traceback" not in first.stdout, first.stdout
    assert (folder / "reached").exists(), f"the point was not reached:\n{first.stdout}"
    if how in KILLS:
        assert first.returncode == -9, f"the run was not killed:\n{first.stdout}"
    timing = ""
    if how in FAULTS:
        timing_file = folder / how
        assert timing_file.exists(), f"the script of the change did not begin:\n{first.stdout}"
        timing = timing_file.read_text(encoding="utf-8")
    if how in FULL:
        _assert_full_disk_reported(first, point, point.host if how == "disk-full" else "the control node")
    again = run(lab, reports=folder / "elsewhere" if how == "elsewhere" else reports)
    _assert_rerun_succeeded(first, again, point, how)
    _assert_quorum_was_lost([again.journal, *(one / "journal.jsonl" for one in folders(lab, reports))])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    if point.bumps:
        assert_bumped_once(lab, writes)
    return timing


def _assert_quorum_was_lost(journals: list[Path]) -> None:
    """Assert that a run gave the verdict `lost`. If an emptied host had rejoined, the round would need no forced start."""
    text = "".join(path.read_text(encoding="utf-8", errors="replace") for path in journals)
    assert "lost" in re.findall(r'"kind":"verdict","verdict":"(\w+)"', text), "the lab had not lost its quorum"


def assert_bumped_once(lab: Lab, writes: list[Write]) -> None:
    """Assert that every member's revision has one bump, that the last old revision is compacted, and that no copy is staged."""
    last = max(one.revision or 0 for one in writes)
    for host in lab.hosts:
        with closing(lab.client(host)) as client:
            assert count_bumps(client.revision()) == 1, f"{host.short} is at revision {client.revision()}"
            assert client.read_all(prefix=_POD)[_POD].value == b"a pod"
            with pytest.raises(LabError, match="required revision has been compacted"):
                client.read_all(revision=last)
        staged = [path.name for path in lab.data_directory(host).glob("*-bump.*")]
        assert staged == [], f"{host.short} still has {staged}"


def _expected_verdicts(point: Point, how: str) -> tuple[str, ...]:
    """Return the verdicts that the rerun may give."""
    if how not in KILLS:  # The run outlives such a fault. It may fail at any later step, roll back a join, or finish.
        if point.function == "test_restart_survivor":
            return ("unfinished", "healthy")
        return ("lost", "unfinished", "healthy", "degraded")
    if point.function == "test_remove_marker":  # The hosts work concurrently, so the last marker may be gone.
        return ("unfinished", "healthy")
    if _is_forced_when_killed(point, how):
        return ("unfinished",)
    return ("lost",)


def _is_forced_when_killed(point: Point, how: str) -> bool:
    """Return whether the survivor has had its forced start or, with a bump, the swap of its data has begun."""
    points = recorded(bumps=point.bumps)
    change = "MoveAside" if point.bumps else "StartEtcd"
    force = next(one for one in points if one.function == "test_force_new_cluster" and one.change == change)
    if point.function != force.function:
        order = [one.function for one in points]
        return order.index(point.function) > order.index(force.function)
    applied = point.ordinal - 1 if how == "before" else point.ordinal
    return applied >= force.ordinal


def _assert_rerun_succeeded(first: subprocess.CompletedProcess[str], again: Done, point: Point, how: str) -> None:
    details = f"the rerun exited with {again.exit}; the sabotaged run:\n{first.stdout}\nthe rerun:\n{again.output}"
    assert again.exit == 0, details
    verdict = str(again.summary["verdict"])
    assert verdict in _expected_verdicts(point, how), details
    assert_outcome(again, exit=0, outcome="healthy" if verdict == "healthy" else "recovered", verdict=verdict)
    is_at_restart = point.function == "test_restart_survivor"
    # If the fault has left etcd-0 stopped or still starting, the rerun works through another voter.
    was_untouched = how == "before" and (point.kind == "read" or point.ordinal == 1)
    if verdict != "healthy" and (was_untouched or not is_at_restart):
        assert again.summary["survivor"] == "etcd-0.example.com", details


def _assert_full_disk_reported(first: subprocess.CompletedProcess[str], point: Point, where: str) -> None:
    """Assert that a failed run reports which disk is full, what it changed and what to do.

    A run that did not need the space may succeed. A failed bump removes its copy, which may free the disk again.
    """
    if first.returncode == 0:
        return
    verb = "(is|was)" if point.change == "StageBump" else "is"
    for phrase in (f"on {re.escape(where)} {verb} full", "changed:", "First free disk space on"):
        assert re.search(phrase, flatten(first.stdout)), f"expected {phrase!r} in:\n{first.stdout}"


@contextmanager
def _injecting(lab: Lab, point: Point, how: str, folder: Path) -> Iterator[None]:
    """Inject the fault while the run waits at its point. A filled disk is freed after the run has ended."""
    reports_disk = _small_disk(lab) if how == "reports-full" else None

    def meet() -> None:
        wait.until((folder / "reached").exists, f"the run reaches {point}", within=120, every=0.02)
        if how == "disk-full":
            lab.fill_disk(point.host)
        elif reports_disk is not None:
            disks.fill(reports_disk)
        (folder / "go").touch()
        if how in FAULTS:
            _inject_during_change(lab, point, how, folder)

    if how not in ("reboot", "etcd-killed", *FULL):
        yield
        return
    try:
        with ThreadPoolExecutor(max_workers=1) as pool:
            done = pool.submit(meet)
            yield
        done.result()
    finally:
        if how == "disk-full":
            lab.make_room(point.host)
        elif reports_disk is not None:
            disks.make_room(reports_disk)


def _inject_during_change(lab: Lab, point: Point, how: str, folder: Path) -> None:
    """Power off the host or kill its etcd once the change's script is running, and record when that happened.

    An etcd that the change itself starts is killed as soon as it appears.
    """
    wait.until((folder / "begun").exists, f"the script of {point} runs", within=60, every=0.001)
    ended, hit, began = folder / "ended", False, time.time()
    while not hit:
        last, began = ended.exists(), time.time()
        if how == "reboot":
            lab.power_off(point.host)
        hit = how == "reboot" or lab.run(point.host, _KILL_ETCD, check=False).returncode == 0
        if last:
            break
    timing = _describe_timing(ended, began, time.time()) if hit else "no etcd was there"
    (folder / how).write_text(timing, encoding="utf-8")
    if how == "reboot":
        lab.boot(point.host)


def _describe_timing(ended: Path, began: float, hit: float) -> str:
    """Describe when a fault hit, relative to the arrival of the change's result. The fault itself may end the change."""
    at = ended.stat().st_mtime if ended.exists() else hit
    if at < began:
        return "right after the change"
    return "while the change ran" if at >= hit else "as the change ended"


def _small_disk(lab: Lab) -> Path:
    """Return a reports directory on a disk of its own, without reports of earlier rounds. It is removed with the lab."""
    directory = lab.record.directory / "small-reports"
    if not directory.is_mount():
        disks.make(directory, _REPORTS_DISK_MIB)
    shutil.rmtree(directory / lab.record.spec.name, ignore_errors=True)
    return directory
