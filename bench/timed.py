"""Run a command and measure its time and memory."""

import os
import shlex
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from bench import cpu, memory
from bench.memory import Samples
from lab import cgroups
from lab.errors import LabError

PROJECT = Path(__file__).resolve().parents[1]
PATIENCE = 3600.0
"""The timeout of one command in seconds."""


@dataclass(frozen=True, slots=True)
class Timed:
    """What a successful command took on this machine, together with every process that it started."""

    began: float
    """The Unix time of its start."""
    seconds: float
    cpu: float
    memory: Samples
    output: str


def timed(command: Sequence[str], *, exits: int = 0, folder: Path = PROJECT) -> Timed:
    """Run `command` in `folder`. Processes that it leaves behind, such as shared SSH connections, are ended.

    Raises LabError, with the end of the output, if the exit code is not `exits`. Also raises it on a timeout.
    """
    # Imitate an operator's shell: drop the variables of any parent pytest, and let Python cache bytecode.
    others = ("PYTEST_", "REQUORUM_RUN", "PYTHONDONTWRITEBYTECODE", "PYTHONUNBUFFERED")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(others)}
    environment.pop("REQUORUM_FETCH_DIR", None)
    if "--reports" in command:  # What a run fetches is then removed with its reports, and not left in the checkout.
        environment["REQUORUM_FETCH_DIR"] = command[command.index("--reports") + 1]
    with _own_group() as (group, directory), memory.of_group(group) as samples:
        enter = f'echo 0 > {shlex.quote(str(directory / "cgroup.procs"))} && exec "$@"'
        began, clock = time.time(), time.monotonic()
        try:
            done = subprocess.run(
                ["sh", "-c", enter, "sh", *command],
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
        seconds = time.monotonic() - clock
        cpu_seconds = cpu.read_microseconds(directory) / 1e6
    if done.returncode != exits:
        output = "\n".join((done.stdout + done.stderr).splitlines()[-40:])
        raise LabError(f"exit code {done.returncode}, {exits} was expected: {' '.join(command)}\n{output}")
    return Timed(began, seconds, cpu_seconds, samples, done.stdout)


@contextmanager
def _own_group() -> Iterator[tuple[str, Path]]:
    """Yield a new control group and its v2 directory. Unlike a process tree, it also contains detached processes."""
    group = f"{cgroups.TOP}/bench-{os.getpid()}"
    directory = cgroups.create(group)[0]
    try:
        yield group, directory
    finally:
        cgroups.kill(group)
        cgroups.remove(group)
