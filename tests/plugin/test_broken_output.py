"""A standard output that is closed or full, or whose reader has left."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from requorum.audit.journal.file import SEAL
from tests.plugin.command_line import ROOT, SECONDS, environment
from tests.plugin.small_project import ORDER, Project

LOST = "Standard output cannot be written"
broken = pytest.mark.parametrize("redirection", ["", ">/dev/full", ">&-"], ids=["reader left", "full", "closed"])


def run_broken(words: list[str], redirection: str, folder: Path = ROOT) -> subprocess.CompletedProcess[str]:
    """Run a module whose output goes to a pipe without a reader, unless it is redirected."""
    reader, writer = os.pipe()
    os.close(reader)
    command = ["sh", "-c", f'exec "$@" {redirection}', "sh", sys.executable, "-m", *words]
    with os.fdopen(writer, "w") as pipe:
        done = subprocess.run(
            command, cwd=folder, env=environment(), stdout=pipe, stderr=subprocess.PIPE, text=True, timeout=SECONDS
        )
    assert "Traceback" not in done.stderr, done.stderr
    assert "Exception ignored" not in done.stderr, done.stderr
    return done


@broken
def test_a_confirmed_recovery_finishes_and_is_sealed(project: Project, redirection: str) -> None:
    words = ["pytest", "runbook/", "--inventory=inventory.yaml", "--confirm=small", f"--reports={project.reports}"]
    done = run_broken(words, redirection, project.folder)
    assert done.returncode == 0, done.stderr
    assert project.applied == ORDER
    assert len(list(project.reports.glob(f"small/*/{SEAL}"))) == 1
    assert (LOST in done.stderr) == bool(redirection)


@broken
def test_a_command_that_only_prints_fails_unless_its_reader_has_left(redirection: str) -> None:
    done = run_broken(["requorum", "completion", "bash"], redirection)
    assert (done.returncode, LOST in done.stderr) == ((1, True) if redirection else (0, False))


@broken
@pytest.mark.parametrize("words", [["--help"], ["recover", "--", "--collect-only"]], ids=" ".join)
def test_other_commands_keep_their_exit_code(words: list[str], redirection: str) -> None:
    assert run_broken(["requorum", *words], redirection).returncode == 0
