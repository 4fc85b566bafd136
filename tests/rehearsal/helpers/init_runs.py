"""Run `requorum init` and the command that it prints."""

import shlex
import subprocess
import sys
from pathlib import Path

from tests.rehearsal.helpers import runbook_runs as runs


def requorum(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(
        [sys.executable, "-m", "requorum", *arguments],
        cwd=directory,
        env=runs.environment() | {"PYTHONPATH": str(runs.PROJECT)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=300,
        check=False,
    )
    print(done.stdout)
    assert "Traceback" not in done.stdout
    return done


def init_and_follow(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    written = requorum(directory, "init", *arguments)
    assert written.returncode == 0, written.stdout
    words = shlex.split(written.stdout.splitlines()[-1])
    return requorum(directory, *words[words.index("-i") - 1 :])
