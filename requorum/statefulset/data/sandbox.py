"""Replay a WAL with the etcd of the members' own image, in a maintenance pod."""

import os
import signal
from pathlib import Path

from requorum.etcd.storage.backend import read_db
from requorum.offline.backups.snapshot_file import read_local
from requorum.offline.salvage.advice import RECOVERY, Advice
from requorum.offline.salvage.local_etcd import LocalSandbox, sandbox_flags, select_errors
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.access.transfer import fetch_directories, upload


class PodSandbox(LocalSandbox):
    """Prepares the sandbox's data directory on the control node, and runs etcd on a copy of it in the pod."""

    def __init__(self, shell: PodShell, version: str, advice: Advice = RECOVERY) -> None:
        super().__init__("etcd", version, advice)
        self._host = shell.member
        self._shell = shell

    def _run(self, work: Path, seconds: int, sandbox_id: int) -> str:
        directory = f"{self._shell.work_dir}/sandbox"
        self._shell.run('rm -rf "$1"', directory)
        for database in work.glob("member/snap/db"):
            os.truncate(database, read_local(database, read_db()).size)  # etcd allocates 16 MB ahead.
        for path in work.glob("member/*/*"):
            upload(self._shell, path, f"{directory}/{path.relative_to(work)}", "Copy the data to the sandbox")
        flags = sandbox_flags(directory)
        code, *log = self._shell.run("sandbox.sh", directory, str(seconds), *flags, seconds=seconds + 30)
        if int(code) == 128 + signal.SIGKILL:
            raise self._failure(f"etcd was killed. It may have lacked memory, or needed more than {seconds} s.")
        fetch_directories(self._shell, {"snap": f"{directory}/member/snap"}, work / "member", "Fetch the result")
        self._shell.run('rm -rf "$1"', directory)
        return select_errors([f"{line}\n" for line in log])
