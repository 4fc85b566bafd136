"""Only one run at a time changes a cluster's hosts, from whichever control node. A killed run does not block the next."""

import getpass
import os
import pty
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import STDOUT, Popen

from lab import Lab, checksums, wait
from lab.parallel import in_parallel
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import StepBegan
from requorum.plugin.output.confirm import FRESH_SECONDS
from requorum.plugin.output.layout import flatten
from tests.rehearsal.helpers.hazards import LOST, edited, healthy_with_writes, start, stop
from tests.rehearsal.helpers.killed_runs import started
from tests.rehearsal.helpers.runbook_runs import (
    PROJECT,
    Done,
    assert_cluster_complete,
    assert_outcome,
    command,
    environment,
    folders,
    for_saboteur,
    left_behind,
    run,
)
from tests.rehearsal.helpers.sabotage import lost

LOCK = "/run/lock/requorum.lock"
ALL_HOSTS = "etcd-0.example.com, etcd-1.example.com, etcd-2.example.com"
LOCKED_MESSAGE = [f"Another run is in progress on {ALL_HOSTS}: run ", "since 20"]


@contextmanager
def paused_run(lab: Lab, output: Path) -> Iterator[tuple[Popen[bytes], str]]:
    """Yield a run and its name. It has written one marker and is paused (SIGSTOP) before its next change.

    The run is killed on exit.
    """
    before = folders(lab)
    wanted = {"point": "test_write_marker[etcd-1.example.com] change 1", "how": "meet", "meet": str(output.parent)}
    with started(lab, "-p", "saboteur", output=output, beside=for_saboteur(wanted)) as process:
        _wait_while_running((output.parent / "reached").exists, process, output)
        os.killpg(process.pid, signal.SIGSTOP)
        (output.parent / "go").touch()
        (folder,) = folders(lab) - before
        yield process, folder.name


def _wait_while_running(condition: Callable[[], object], process: Popen[bytes], output: Path) -> None:
    def reached() -> bool:
        assert process.poll() is None, output.read_text(encoding="utf-8")
        return bool(condition())

    wait.until(reached, "the first run begins to change hosts", 60, every=0.02)


def assert_refused(done: Done, says: list[str]) -> None:
    assert (done.exit, done.summary["class"]) == (6, "refused"), done.output
    assert "Traceback" not in done.output, done.output
    for phrase in [*says, "REFUSED Nothing was changed."]:
        assert phrase in done.flat, done.output


def test_second_run_on_the_same_control_node_is_refused(lab3: Lab, tmp_path: Path) -> None:
    """Both runs use the same reports directory. The first is paused in its first step."""
    lost(lab3)
    before = folders(lab3)
    with started(lab3, output=tmp_path / "first") as first:

        def began() -> bool:
            new = folders(lab3) - before
            return any(isinstance(e.record, StepBegan) for f in new for e in Journal(f / "journal.jsonl").entries())

        wait.until(began, "the first run has begun a step", 60)
        os.killpg(first.pid, signal.SIGSTOP)
        try:
            unchanged = lab3.checksums()
            second = run(lab3)
            assert checksums.changes(unchanged, lab3.checksums()) == []
        finally:
            os.killpg(first.pid, signal.SIGCONT)
        assert (second.exit, second.summary["class"]) == (6, "refused"), second.output
        (folder,) = folders(lab3) - before - {second.folder}
        phrase = f"Another run is in progress: run {folder.name} by {getpass.getuser()}@"
        assert phrase in second.flat, second.output
        assert f"process {first.pid}" in second.flat, second.output
        assert "Nothing was changed." in second.flat
        assert first.wait(120) == 0, (tmp_path / "first").read_text(encoding="utf-8")


def test_run_on_another_control_node_is_refused(lab3: Lab, tmp_path: Path) -> None:
    """The refusal identifies the first run, which then succeeds. Read-only runs are allowed and take no lock."""
    writes = lost(lab3)
    with paused_run(lab3, tmp_path / "first") as (first, name):
        unchanged = lab3.checksums()
        for arguments in ((), ("--abort",)):
            second = run(lab3, *arguments, reports=tmp_path / "elsewhere")
            assert_refused(second, [*LOCKED_MESSAGE, f"run {name} by ", f"--break-lock {name}"])
        for mode, exit in (("--plan", 0), ("checks/", 1)):  # the checks fail: there is no quorum
            seen = run(lab3, mode, reports=tmp_path / "looking")
            assert seen.exit == exit, seen.output
            assert f"locked {ALL_HOSTS}: run {name}" in seen.flat, seen.output
        assert list((tmp_path / "looking").rglob(".lock")) == []
        assert checksums.changes(unchanged, lab3.checksums()) == []
        os.killpg(first.pid, signal.SIGCONT)
        assert first.wait(120) == 0, (tmp_path / "first").read_text(encoding="utf-8")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_break_lock_takes_over_from_a_hung_run(lab3: Lab, tmp_path: Path) -> None:
    """The first run hangs with its connections open. When it wakes up after the takeover, it changes nothing."""
    writes = lost(lab3)
    with paused_run(lab3, tmp_path / "first") as (first, name):
        wrong = run(lab3, "--break-lock", "20200101T000000Z", reports=tmp_path / "elsewhere")
        assert_refused(wrong, [f"run {name} by "])
        done = run(lab3, "--break-lock", name, reports=tmp_path / "elsewhere")
        says = ["3 of 3 members", f"Unlock: {ALL_HOSTS}. The lock of run {name} by "]
        assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
        unchanged = lab3.checksums()
        os.killpg(first.pid, signal.SIGCONT)
        assert first.wait(120) == 1, (tmp_path / "first").read_text(encoding="utf-8")
        first_output = (tmp_path / "first").read_text(encoding="utf-8")
        lock_lost = f"expected this run to hold the host lock; found run {done.summary['run']} by "
        assert lock_lost in flatten(first_output), first_output
        assert checksums.changes(unchanged, lab3.checksums()) == []
    assert_cluster_complete(lab3, writes)


@contextmanager
def run_at_prompt(lab: Lab, folder: Path) -> Iterator[Callable[[], Done]]:
    """Start a run as if on another control node, and wait for its confirmation prompt.

    Yield a function that types the cluster's name and returns the finished run.
    """
    inventory = edited(lab, folder / "run_at_prompt.yaml", ("confirm: false", "confirm: true"))
    reports, output = folder / "elsewhere", folder / "run_at_prompt"
    ours, terminal = pty.openpty()
    with output.open("wb") as stream:
        arguments = command(lab, inventory=inventory, reports=reports)
        process = Popen(arguments, cwd=PROJECT, env=environment(), stdin=terminal, stdout=stream, stderr=STDOUT)

    def read_output() -> str:
        return output.read_text(encoding="utf-8")

    def confirm() -> Done:
        os.write(ours, f"{lab.record.spec.name}\n".encode())
        code = process.wait(180)
        (directory,) = folders(lab, reports)
        return Done(code, read_output(), directory, 0)

    try:
        _wait_while_running(lambda: "Type the cluster's name" in read_output(), process, output)
        yield confirm
    finally:
        process.kill()
        process.wait()
        os.close(ours)
        os.close(terminal)


def test_run_is_refused_if_another_reconnects_during_its_prompt(lab3: Lab, tmp_path: Path) -> None:
    """The first run loses its connections, so the second finds no lock. The first finishes before the second is confirmed."""
    writes = lost(lab3)
    with paused_run(lab3, tmp_path / "first") as (first, name):
        in_parallel(lambda host: lab3.run(host, "pkill -9 -f '^sshd: root@notty'; true"), lab3.hosts)
        with run_at_prompt(lab3, tmp_path) as confirm:
            os.killpg(first.pid, signal.SIGCONT)
            assert first.wait(120) == 0, (tmp_path / "first").read_text(encoding="utf-8")
            assert_refused(confirm(), ["has changed since the survey", f"It belongs to run {name} by "])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_run_is_refused_if_members_return_during_its_prompt(lab3: Lab, tmp_path: Path) -> None:
    """The members get their data back before the operator confirms. Fencing them then would take a healthy cluster down."""
    writes = healthy_with_writes(lab3)
    data, aside = lab3.record.spec.data_dir, "/srv/aside"
    stop(lab3, LOST)
    in_parallel(lambda host: lab3.run(host, f"mkdir {aside} && mv {data}/* {aside}/"), LOST)
    with run_at_prompt(lab3, tmp_path) as confirm:
        in_parallel(lambda host: lab3.run(host, f"mv {aside}/* {data}/"), LOST)
        start(lab3, LOST)
        lab3.wait_healthy()
        unchanged = lab3.checksums()
        time.sleep(FRESH_SECONDS)
        says = ["The cluster has changed since you confirmed. The verdict is now healthy."]
        assert_refused(confirm(), [*says, "Run the same command again. It will survey the hosts and ask again."])
    assert checksums.changes(unchanged, lab3.checksums()) == []
    assert_cluster_complete(lab3, writes)


def test_killed_run_does_not_block_the_next(lab3: Lab, tmp_path: Path) -> None:
    """The run is killed with SIGKILL, and repeated at once on another control node."""
    writes = lost(lab3)
    with paused_run(lab3, tmp_path / "first") as (first, _):
        os.killpg(first.pid, signal.SIGKILL)
        done = run(lab3, reports=tmp_path / "elsewhere")
    assert done.exit == 0, done.output
    assert_cluster_complete(lab3, writes)


def test_read_only_runs_take_no_lock(lab3: Lab, tmp_path: Path) -> None:
    """They lock neither the hosts nor the control node."""
    lost(lab3)
    for argument in ("checks/", "--plan", "--preconditions"):
        assert run(lab3, argument, reports=tmp_path).summary["verdict"] == "lost"
    assert list(tmp_path.rglob(".lock")) == []
    for host in lab3.hosts:
        lab3.run(host, f"[ ! -e {LOCK} ]")
