"""Call the command of an installed wheel."""

import subprocess
from pathlib import Path

from tests import installs
from tests.plugin.command_line import SECONDS, Result


def call(venv: Path, directory: Path, line: str, **variables: str) -> Result:
    program, *arguments = line.split()
    done = subprocess.run(
        [venv / "bin" / program, *arguments], cwd=directory, env=installs.environment(**variables), text=True,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=SECONDS,
    )  # fmt: skip
    return Result(done.returncode, done.stdout)
