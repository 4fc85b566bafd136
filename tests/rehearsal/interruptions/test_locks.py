"""Only one run at a time changes a cluster's hosts, from whichever control node."""

import os
import pty
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import STDOUT, Popen

from lab import Lab, checksums, wait
from lab.parallel import in_parallel
from lab.writer import Write
from requorum.plugin.output.confirm import FRESH_SECONDS
from tests.rehearsal.helpers.hazards import LOST, edited, healthy_with_writes, start, stop
from tests.rehearsal.helpers.interruptions import At, SabotagedRun, paused
from tests.rehearsal.helpers.runbook_runs import (
    PROJECT,
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    command,
    environment,
    folders,
    left_behind,
    run,
)

EARLY = At("back_up_data", "CopyTree")
"""The run has locked and marked every host, and nothing else is under way."""


def lose_quorum(lab: Lab) -> list[Write]:
    return broken(lab, LOST, "destroyed", reboot_survivor=True)


def name_of(first: SabotagedRun) -> str:
    assert first.folder is not None
    return first.folder.name


def assert_refused(done: Done, value: str) -> None:
    """Assert that a run refused without any change. Such refusals have no code, so `value` identifies the reason."""
    assert (done.exit, done.summary["class"], done.summary["changes_made"]) == (6, "refused", 0), done.output
    assert "Traceback" not in done.output, done.output
    assert done.failed_steps == set(), done.output
    assert value in done.flat, done.output


def test_second_run_is_refused_on_any_control_node(lab3: Lab, tmp_path: Path) -> None:
    """The refusal identifies the first run, which then succeeds. Read-only runs are allowed and take no lock."""
    writes = lose_quorum(lab3)
    with paused(lab3, EARLY) as first:
        unchanged = lab3.checksums()
        assert_refused(run(lab3), f" {first.pid}")
        for arguments in ((), ("--abort",)):
            assert_refused(run(lab3, *arguments, reports=tmp_path / "elsewhere"), f"--break-lock {name_of(first)}")
        plan = run(lab3, "--plan", reports=tmp_path / "looking")
        assert plan.exit == 0, plan.output
        assert name_of(first) in plan.output
        assert list((tmp_path / "looking").rglob(".lock")) == []
        assert checksums.changes(unchanged, lab3.checksums()) == []
    assert_outcome(first.done, exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_break_lock_takes_over_from_a_hung_run(lab3: Lab, tmp_path: Path) -> None:
    """The first run hangs with its connections open. When it wakes up after the takeover, it changes nothing."""
    writes = lose_quorum(lab3)
    with paused(lab3, EARLY) as first:
        second = run(lab3, "--break-lock", name_of(first), reports=tmp_path / "elsewhere")
        assert_outcome(second, exit=0, outcome="recovered", verdict="lost")
        unchanged = lab3.checksums()
    assert first.done.exit == 1, first.done.output
    assert first.done.failed_steps == {EARLY.step}, first.done.output
    assert str(second.summary["run"]) in first.done.output, first.done.output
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
        variables = environment() | {"XDG_STATE_HOME": f"{reports}-state"}  # It must not find this node's earlier runs.
        process = Popen(arguments, cwd=PROJECT, env=variables, stdin=terminal, stdout=stream, stderr=STDOUT)

    def read_output() -> str:
        return output.read_text(encoding="utf-8")

    def is_asking() -> bool:
        assert process.poll() is None, read_output()
        return read_output().endswith(": ")

    def confirm() -> Done:
        os.write(ours, f"{lab.record.spec.name}\n".encode())
        code = process.wait(180)
        (directory,) = folders(lab, reports)
        return Done(code, read_output(), directory, 0)

    try:
        wait.until(is_asking, "the run asks for its confirmation", 60)
        yield confirm
    finally:
        process.kill()
        process.wait()
        os.close(ours)
        os.close(terminal)


def test_run_is_refused_if_another_reconnects_during_its_prompt(lab3: Lab, tmp_path: Path) -> None:
    """The first run loses its connections, so the second finds no lock. The first finishes before the second is confirmed."""
    writes = lose_quorum(lab3)
    with paused(lab3, EARLY) as first:
        in_parallel(lambda host: lab3.run(host, "kill -9 $(pgrep -f '^sshd: root@notty')"), lab3.hosts)
        with run_at_prompt(lab3, tmp_path) as confirm:
            first.resume()
            wait.until(lambda: first.has_ended, "the first run has ended", 180)
            second = confirm()
    assert_outcome(first.done, exit=0, outcome="recovered", verdict="lost")
    assert_refused(second, name_of(first))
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
        time.sleep(FRESH_SECONDS)  # Only a survey that is older than this is repeated.
        assert_refused(confirm(), "healthy")
    assert checksums.changes(unchanged, lab3.checksums()) == []
    assert_cluster_complete(lab3, writes)
