"""Copy, restore and exchange the files on the members' volumes."""

import os
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Literal

from requorum.common.files import sha256_of
from requorum.common.shell import sh
from requorum.etcd.bump import restore_flags
from requorum.etcd.storage.errors import DataError
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.output import OutputError
from requorum.run.change import ChangeFailedError
from requorum.run.raft_index import StagedData, raise_index
from requorum.statefulset.access.session import Session
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.access.transfer import restore_snapshot, writing_locally
from requorum.statefulset.changes.base import ClusterChange, Transfer
from requorum.statefulset.changes.pods import require_stopped
from requorum.statefulset.data.copies import Directories, fetch_volume, list_volume
from requorum.statefulset.facts.marker import Rebuild, Restored

CHECKSUMS = "SHA256SUMS"
FileVerb = Literal["move-aside", "install", "withdraw", "put-back"]


@dataclass(frozen=True)
class MoveFiles(ClusterChange):
    """Run a verb of `files.sh`."""

    verb: FileVerb
    directories: Directories

    def describe(self) -> str:
        data = self.directories.data
        own = self.directories.own
        return {
            "move-aside": f"move etcd's files from {data} to {own}/old",
            "install": f"move the new files from {own}/new to {data}",
            "withdraw": f"move any restored files from {data} back to {own}/new",
            "put-back": f"move any files from {own}/old back to {data}, and remove {own}/new",
        }[self.verb]

    def apply(self, session: Session) -> None:
        shell = session.maintenance_shell(self.workload, self.host)
        require_stopped(session, self.host)
        shell.run("files.sh", self.verb, *self.directories.arguments)


@dataclass(frozen=True)
class FetchVolume(Transfer):
    directories: Directories
    to: Path
    earlier: Path = field(repr=False)
    """The copy from the diagnosis. Its unchanged blocks are not sent again."""

    def describe(self) -> str:
        return f"copy etcd's files from {self.directories.data} to {self.to}"

    def apply(self, session: Session) -> None:
        shell = session.maintenance_shell(self.workload, self.host)
        with writing_locally(self.to):
            self.to.parent.mkdir(mode=0o700, exist_ok=True)
            if self.earlier.exists():
                shutil.move(self.earlier, self.to)
            fetch_volume(shell, list_volume(shell, self.directories), self.to)
            paths = sorted(self.to.glob("member/*/*"))
            with ThreadPoolExecutor() as pool, (self.to / CHECKSUMS).open("w") as checksums:
                for path, checksum in zip(paths, pool.map(_sync_and_hash, paths), strict=True):
                    checksums.write(f"{checksum}  {path.relative_to(self.to)}\n")


def _sync_and_hash(path: Path) -> str:
    with path.open("rb") as file:
        os.fsync(file.fileno())
        return sha256_of(file)


@dataclass(frozen=True)
class FetchSnapshot(Transfer):
    to: Path

    def describe(self) -> str:
        return f"save a snapshot of the running cluster as {self.to}"

    def apply(self, session: Session) -> None:
        with writing_locally(self.to.parent):
            copy = Path(session.fetch_snapshot(self.workload, self.host, self.to.parent).local_path)
            with copy.open("rb") as file:
                os.fsync(file.fileno())
            copy.rename(self.to)
            copy.parent.rmdir()
        session.temporary.dismiss()


@dataclass(frozen=True)
class MakeSnapshot(Transfer):
    """Make the snapshot of a rebuild, and record in the marker what each member will have."""

    rebuild: Rebuild
    to: Path
    make: Callable[[PodShell], Restored] = field(repr=False)
    not_planned = ("rebuild",)

    def describe(self) -> str:
        return f"write {self.to}, and try it with the etcd in this pod"

    def apply(self, session: Session) -> None:
        try:
            restored = self.make(session.maintenance_shell(self.workload, self.host))
        except SnapshotError as error:
            raise ChangeFailedError(str(error.problem)) from None
        except OutputError as error:
            raise ChangeFailedError(str(error)) from None
        session.write_marker(replace(session.marker(), rebuild=replace(self.rebuild, restored=restored)))


@dataclass(frozen=True)
class StageSnapshot(Transfer):
    """Restore the snapshot beside a member's old data."""

    rebuild: Rebuild
    directories: Directories
    snapshot: Path
    not_planned = ("rebuild",)

    def describe(self) -> str:
        return sh(t"etcdutl snapshot restore {self.snapshot:raw} {self._flags:words}")

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"flags": self._flags}

    @property
    def _flags(self) -> list[str]:
        members = [self.workload.settings(name) for name in self.rebuild.pods]
        cluster = ",".join(f"{member.name}={url}" for member in members for url in member.peer_urls)
        own = self.workload.settings(self.host)
        return [
            f"--name={own.name}",
            f"--data-dir={self.directories.new_data}",
            f"--wal-dir={self.directories.new_wal}",
            f"--initial-advertise-peer-urls={','.join(own.peer_urls)}",
            f"--initial-cluster={cluster}",
            f"--initial-cluster-token={self.rebuild.token}",
        ]

    def apply(self, session: Session) -> None:
        rebuild = session.marker().rebuild
        if rebuild is None or rebuild.restored is None:
            raise ChangeFailedError("The marker does not describe the snapshot.")
        shell = session.maintenance_shell(self.workload, self.host)
        shell.run("files.sh", "clear", *self.directories.arguments)
        bump = 0 if rebuild.restored.is_bumped_in_file else rebuild.restored.bump
        restore_snapshot(shell, self.snapshot, [*self._flags, *restore_flags(bump)])
        if rebuild.restored.first_index:
            snap_dir = f"{self.directories.new_data}/member/snap"
            staged = StagedData(snap_dir, self.directories.new_wal, shell.read_output)
            try:
                raise_index(staged, rebuild.restored.first_index)
            except DataError as error:
                raise ChangeFailedError(f"The restored data cannot be edited: {error}.") from None
