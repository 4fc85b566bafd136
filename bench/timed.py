"""Run a command and measure how long it takes."""

from __future__ import annotations

import os
import resource
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from lab.errors import LabError

PROJECT = Path(__file__).resolve().parents[1]
PATIENCE = 300.0
"""The timeout of one command in seconds. Recovering a lab takes less than thirty."""


@dataclass(frozen=True, slots=True)
class Timed:
    """A successful command's wall time, CPU time on this machine (both in seconds) and output."""

    seconds: float
    cpu: float
    output: str


def timed(command: Sequence[str], *, exits: int = 0, folder: Path = PROJECT) -> Timed:
    """Run `command` in `folder`.

    Raises LabError, with the end of the output, if the exit code is not `exits`. Also raises it on a timeout.
    """
    # Imitate an operator's shell: drop the variables of any parent pytest, and let Python cache bytecode.
    others = ("PYTEST_", "REQUORUM_RUN", "PYTHONDONTWRITEBYTECODE", "PYTHONUNBUFFERED")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(others)}
    began, used = time.monotonic(), _cpu_of_children()
    try:
        done = subprocess.run(
            list(command),
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            timeout=PATIENCE,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise LabError(f"timed out after {PATIENCE:g} s: {' '.join(command)}") from error
    seconds = time.monotonic() - began
    if done.returncode != exits:
        output = "\n".join((done.stdout + done.stderr).splitlines()[-40:])
        raise LabError(f"exit code {done.returncode}, {exits} was expected: {' '.join(command)}\n{output}")
    return Timed(seconds, _cpu_of_children() - used, done.stdout)


def _cpu_of_children() -> float:
    """Return the CPU seconds used by all exited children of this process."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
