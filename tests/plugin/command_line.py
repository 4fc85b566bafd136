"""Run pytest as an operator would: in its own process, with its own arguments, directory, environment and terminal.

Most runs are forked from a server that has imported the library, which saves a second each. `real` starts a new
interpreter.
"""

import contextlib
import multiprocessing
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from multiprocessing.process import BaseProcess
from pathlib import Path

from requorum.plugin.output.layout import flatten

ROOT = Path(__file__).resolve().parents[2]
RUNBOOK, CHECKS = str(ROOT / "runbook"), str(ROOT / "checks")
SECONDS = 120
"""The time limit for one run on a busy machine."""
TRACES = ("Traceback", "INTERNALERROR", ' File "', "Error:")
"""Signs of a traceback, which an operator must never see. pytest's own `ERROR:` is in capitals."""

_SERVER = multiprocessing.get_context("forkserver")
_SERVER.set_forkserver_preload(["tests.plugin.preloaded"])
_QUIET = ("-W", "ignore:Module already imported:pytest.PytestAssertRewriteWarning")
"""Hides the warning about modules that the server has already imported."""


@dataclass(frozen=True)
class Result:
    """The exit code and all output, in order."""

    exit: int
    output: str

    @property
    def flat(self) -> str:
        """The output with its whitespace collapsed."""
        return flatten(self.output)

    def assert_output(self, exit: int, *parts: str) -> None:
        """Assert the exit code, that the output contains each part (ignoring line wrapping), and that it has no traceback."""
        assert self.exit == exit, self.output
        for part in parts:
            assert flatten(part) in self.flat, f"{part!r} is not in\n{self.output}"
        for trace in TRACES:
            assert trace not in self.output, self.output


def steps_in(output: str) -> list[str]:
    """Return the lines of the steps, without their times."""
    return [" ".join(line.split()) for line in re.findall(r"^[\d:]{8}Z (.*?)(?: \([\d.]+ s\))?$", output, re.MULTILINE)]


def environment(**extra: str) -> dict[str, str]:
    """Return the environment without the outer pytest's variables and without colour."""
    dropped = ("PYTEST_", "PY_COLORS", "COLUMNS")
    kept = {key: value for key, value in os.environ.items() if not key.startswith(dropped)}
    return kept | {"NO_COLOR": "1", "PYTHONPATH": str(ROOT)} | extra


def _child(args: tuple[str, ...], folder: str, variables: Mapping[str, str], stdin: str, output: str) -> None:
    """Run pytest. This is called in the forked process."""
    os.setsid()
    signal.signal(signal.SIGHUP, signal.SIG_DFL)  # even if the tests run under nohup
    out = os.open(output, os.O_WRONLY | os.O_APPEND)
    os.dup2(os.open(stdin, os.O_RDWR), 0)
    os.dup2(out, 1)
    os.dup2(out, 2)
    sys.stdin = os.fdopen(0, "r")
    sys.stdout = os.fdopen(1, "w", buffering=1)
    sys.stderr = os.fdopen(2, "w", buffering=1)
    os.environ.clear()
    os.environ.update(variables)
    os.chdir(folder)
    sys.argv = ["pytest", *args]
    # Drop the outer pytest's test directories. Keep the rest of the checkout, which may contain a virtualenv.
    own, tests = variables["PYTHONPATH"].split(":"), str(ROOT / "tests")
    sys.path[:] = [*own, *(path for path in sys.path if path not in own and not path.startswith(tests))]
    import pytest

    code = int(pytest.main([*_QUIET, *args]))
    sys.stdout.flush()
    sys.exit(code)


@dataclass(frozen=True)
class Started:
    """A running pytest whose output goes to a file."""

    process: BaseProcess
    file: Path

    @property
    def output(self) -> str:
        return self.file.read_text(encoding="utf-8", errors="replace")

    def until(self, condition: Callable[[], bool], what: str) -> None:
        """Wait for a condition while the process is running."""
        deadline = time.monotonic() + 20
        while not condition():
            if time.monotonic() > deadline or self.process.exitcode is not None:
                raise TimeoutError(f"timed out waiting for {what}:\n{self.output}")
            time.sleep(0.01)

    def finish(self) -> Result:
        self.process.join(SECONDS)
        if self.process.exitcode is None:
            raise TimeoutError(f"it did not end within {SECONDS} s:\n{self.output}\n{self._abort_with_stacks()}")
        result = Result(self.process.exitcode, self.output)
        self.file.unlink()
        return result

    def _abort_with_stacks(self) -> str:
        """Abort the process and its workers one by one, and return the stacks that pytest's faulthandler prints."""
        before = len(self.output)
        group = subprocess.run(["pgrep", "-g", str(self.process.pid)], stdout=subprocess.PIPE, check=False, text=True)
        pids = [int(pid) for pid in group.stdout.split()]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        for pid in pids:
            os.kill(pid, signal.SIGABRT)
            os.kill(pid, signal.SIGCONT)
            _wait_for_exit(pid)
        self.process.join()
        return self.output[before:]


def _wait_for_exit(pid: int) -> None:
    """Wait up to five seconds until the process is gone, or is a zombie."""
    deadline = time.monotonic() + 5
    with contextlib.suppress(OSError):
        while "State:\tZ" not in Path(f"/proc/{pid}/status").read_text() and time.monotonic() < deadline:
            time.sleep(0.01)


def start(*args: str, folder: Path = ROOT, stdin: str = os.devnull, **variables: str) -> Started:
    """Start `pytest ARGS` in `folder`. `stdin` may be a terminal for the prompt."""
    handle, name = tempfile.mkstemp(prefix="requorum-output-")
    os.close(handle)
    process = _SERVER.Process(target=_child, args=(args, str(folder), environment(**variables), stdin, name))
    process.start()
    return Started(process, Path(name))


def run(*args: str, folder: Path = ROOT, **variables: str) -> Result:
    """Run `pytest ARGS` to its end."""
    return start(*args, folder=folder, **variables).finish()


def real(
    *args: str, python: tuple[str, ...] = (), folder: Path = ROOT, log: Path | None = None, **variables: str
) -> Result:
    """Run pytest in a new interpreter, for behaviour decided before pytest starts. Output goes to a pipe or to `log`."""
    with log.open("w") if log else contextlib.nullcontext(subprocess.PIPE) as output:
        done = subprocess.run(
            [sys.executable, *python, "-m", "pytest", *args], cwd=folder, env=environment(**variables), text=True,
            stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, timeout=SECONDS,
        )  # fmt: skip
    return Result(done.returncode, log.read_text() if log else done.stdout)
