"""The lock on the control node that allows one run per cluster at a time.

A new run needs the lock exclusively, and then shares it with its workers. If the controller is killed, the workers keep
the lock until they have finished their current action.
"""

import fcntl
import os
import socket
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from requorum.remote.errors import AdvisedError

_PROC = Path("/proc")


class LockedError(AdvisedError):
    """Another run is in progress, or the lock cannot be taken."""


@dataclass(frozen=True)
class Lock:
    """The lock for one cluster in one reports directory. The file names the owner and the owner's machine."""

    path: Path
    option: str = "--reports"
    """The option that chooses the directory."""

    def take(self, owner: str, *, seconds: float) -> IO[str]:
        """Take the lock for a new run, and return the open file that holds it. Workers may then share it.

        If the owner is still running, fail at once. If only its workers are left, wait up to `seconds` for them.
        Raises LockedError, also if the file cannot be written.
        """
        try:
            return self._acquire(owner, seconds)
        except OSError as error:
            raise LockedError(
                f"The lock {self.path} cannot be written: {error.strerror or error}.",
                "Free space on the disk (df, df -i), or give your user write access to the file.",
            ) from None

    def _acquire(self, owner: str, seconds: float) -> IO[str]:
        self.path.parent.mkdir(parents=True, exist_ok=True)
        file = self.path.open("a+", encoding="utf-8")
        deadline = time.monotonic() + seconds
        while not try_lock(file, fcntl.LOCK_EX):
            file.seek(0)
            content = file.read().strip()
            process, _, rest = content.partition(" ")
            started, _, holder = rest.partition(" ")
            pid, _, machine = process.partition("@")
            if machine and machine != socket.gethostname():  # that process cannot be checked from here
                raise LockedError(
                    f"Another run is in progress: {holder}, process {pid} on {machine}.",
                    "Wait until it has ended, or stop it there.\n"
                    f"If {machine} is down, choose another directory with {self.option}.",
                )
            if pid.isdigit() and started and start_time(int(pid)) == started:
                raise LockedError(
                    f"Another run is in progress: {holder}, process {pid} on this machine.",
                    f"Wait until it has ended, or stop it with Ctrl-C. If you cannot reach its terminal, run:\nkill {pid}",
                )
            if time.monotonic() > deadline:
                raise LockedError(
                    f"The workers of a killed run ({holder}) did not exit within {seconds:.0f} s.",
                    f"They exit when their current change has finished. To list them, run:\nlslocks -u | grep {self.path}",
                )
            time.sleep(0.1)
        file.truncate(0)
        file.write(f"{os.getpid()}@{socket.gethostname()} {start_time(os.getpid())} {owner}\n")
        file.flush()
        if not try_lock(file, fcntl.LOCK_SH):
            raise LockedError("Another run started at the same moment.", "Try again.")
        return file

    def share(self) -> IO[str]:
        """Hold the lock together with the run's controller. Raises LockedError if a new run has taken it."""
        file = self.path.open("a+", encoding="utf-8")
        if not try_lock(file, fcntl.LOCK_SH):
            raise LockedError("This run has ended, and another one has started.", "Let the other run continue.")
        return file


def try_lock(file: IO[str] | IO[bytes], kind: int) -> bool:
    try:
        fcntl.flock(file, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def start_time(pid: int) -> str:
    """Return when a process started, as one word; empty if it is gone or a zombie, or if that cannot be found out."""
    if not (_PROC / "self/stat").exists():
        return _start_time_from_ps(pid)
    try:
        fields = (_PROC / f"{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()
    except OSError:
        return ""
    return "" if fields[0] == "Z" else fields[19]


def _start_time_from_ps(pid: int) -> str:
    command = ["ps", "-o", "stat=", "-o", "lstart=", "-p", str(pid)]
    environment = {**os.environ, "LC_ALL": "C", "TZ": "UTC0"}
    try:
        result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=10, check=False)
    except OSError, subprocess.TimeoutExpired:
        return ""
    state, _, started = result.stdout.strip().partition(" ")
    return "" if state.startswith("Z") else "-".join(started.split())
