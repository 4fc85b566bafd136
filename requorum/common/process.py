"""Run a program on the control node with a deadline."""

import os
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE, CompletedProcess, Popen


def run_detached(
    argv: Sequence[str],
    seconds: float,
    environment: Mapping[str, str] | None = None,
    *,
    directory: Path | None = None,
    stderr: int = PIPE,
) -> CompletedProcess[bytes]:
    """Run a program in a session of its own, where it cannot prompt.

    Raises OSError if it does not start, and TimeoutExpired after killing it together with its children.
    """
    with Popen(
        argv, stdin=DEVNULL, stdout=PIPE, stderr=stderr, cwd=directory, env=environment, start_new_session=True
    ) as process:
        try:
            out, err = process.communicate(timeout=seconds)
        except BaseException:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            raise
    return CompletedProcess(argv, process.returncode, out, err)
