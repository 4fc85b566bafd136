"""Provide a salvage with local files. They are only read.

The user has named every database, so each counts as a member's own: it may be the result even if no WAL continues it.
"""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage import raft_snapshot
from requorum.etcd.storage.backend import Db, read_db, read_record
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.decode import Content
from requorum.etcd.storage.wal.log import NAME
from requorum.etcd.storage.writer import read_snapshot_version
from requorum.etcd.versions import release_of
from requorum.offline.backups.snapshot_file import read_local, unreadable
from requorum.offline.salvage.advice import Advice
from requorum.offline.salvage.bases import Base, Bases, Member
from requorum.offline.salvage.input_files import map_segment
from requorum.offline.salvage.inputs import Input
from requorum.offline.salvage.voters import Voters, read_voters
from requorum.offline.salvage.wals import ClusterLog, Wal, Wals
from requorum.remote.temp_dir import is_temporary


class PathProvider:
    """The files of some inputs. Unless `version` can replay them, the newest patch of their release is assumed."""

    def __init__(self, inputs: Sequence[Input], advice: Advice, version: str = "", preferred: str = "") -> None:
        self._inputs = {
            Member(
                source.label,
                is_copy=source.wal_dir is None,
                is_before_restore=source.is_before_restore,
                is_snapshot=source.kind in ("snapshot", "backup"),
                cluster_version=_read_cluster_version(source),
            ): source
            for source in inputs
        }
        self._cleanup = ExitStack()
        self._summaries = {member: db for member, source in self._inputs.items() if (db := _read_summary(source))}
        self.members: Sequence[Member] = list(self._inputs)
        self.bases: Bases = _PathBases(self._inputs, self._cleanup)
        self.wals: Wals = _PathWals(self._inputs, self._cleanup)
        self.advice, self.preferred = advice, preferred
        release = max((member.cluster_version.rpartition(".")[0] for member in self.members), default="")
        self.version = version if release_of(version) >= release_of(release) else f"{release}.99"

    def find_voters(self, log: ClusterLog) -> list[Voters]:
        if not log.members:  # a snapshot is complete in itself, but a member had a WAL
            is_member = any(given.kind in ("member", "database") for given in self._inputs.values())
            return [Voters(int(is_member), ())]
        databases = [self._summaries[wal.member] for wal in log.members if wal.member in self._summaries]
        snapshots = [state for wal in log.members for state in _read_conf_states(self._inputs[wal.member])]
        return read_voters(log, databases, snapshots)

    def close(self) -> None:
        self._cleanup.close()


class _PathBases(Bases):
    def __init__(self, inputs: Mapping[Member, Input], cleanup: ExitStack) -> None:
        super().__init__(cleanup)
        self._inputs = inputs
        self._paths: dict[str, Path] = {}

    @cached_property
    def own(self) -> list[Base]:
        bases = []
        for member, source in self._inputs.items():
            received = sorted(source.snap_dir.glob("*.snap.db")) if source.snap_dir else []
            for path in filter(None, (source.database, *received)):
                name = "db" if path == source.database and is_temporary(path) else path.name
                label = f"{_label(source, 'snap')}/{name}" if source.kind == "member" else source.label
                base, self._paths[label] = Base(label, owner=member), path
                try:
                    bases.append(base.with_summary(read_local(path, read_db())))
                except DataError as error:
                    bases.append(replace(base, fault=f"The database {label} is damaged: {error}."))
                except OSError as error:
                    raise unreadable(label, error) from None
        return bases

    def has_newest_record(self, member: Member, snapshot: Snapshot) -> bool:
        with suppress(DataError, OSError):
            path, record = self._inputs[member].database, read_local(snapshot.local_path, read_record(b"\xff"))
            return path is not None and record is not None and record == read_local(path, read_record(record[1]))
        return False

    def _own_file(self, base: Base) -> Path:
        return self._paths[base.source]


class _PathWals(Wals):
    def __init__(self, inputs: Mapping[Member, Input], cleanup: ExitStack) -> None:
        super().__init__(list(inputs))
        self._inputs, self._cleanup = inputs, cleanup

    def read(self, since: float = 0, *, with_old: bool = False) -> ClusterLog:
        """Return the whole log, because the voters are read from it."""
        return super().read()

    @cached_property
    def _listed(self) -> list[Wal]:
        wals = []
        for member, source in self._inputs.items():
            if source.wal_dir is None:
                continue
            label, snap = _label(source, "wal"), _label(source, "snap")
            try:
                files = {path.name: path for path in source.wal_dir.iterdir()}
                names = {name: path.stat().st_mtime for name, path in files.items() if NAME.fullmatch(name)}
            except OSError as error:
                raise unreadable(label, error) from None
            if names:
                wals.append(Wal(member, str(source.wal_dir), label, snap, segments=names, others=set(files)))
        return wals

    def _open(self, wal: Wal, count: int) -> Sequence[tuple[str, Content]]:
        try:
            return [(name, map_segment(Path(wal.path, name), self._cleanup)) for name in sorted(wal.segments)[-count:]]
        except OSError as error:
            raise unreadable(wal.label, error) from None


def _label(source: Input, name: str) -> str:
    return source.folders.get(name, f"{source.label}/{name}")


def _read_summary(source: Input) -> Db | None:
    with suppress(DataError, OSError):
        return read_local(source.database, read_db()) if source.database else None
    return None


def _read_cluster_version(source: Input) -> str:
    """Return the version in the database or, failing that, in the newest Raft snapshot that has one."""
    if (db := _read_summary(source)) and db.cluster_version:
        return db.cluster_version
    for path in sorted(source.snap_dir.glob("*.snap"), reverse=True) if source.snap_dir else ():
        with suppress(OSError):
            if version := read_snapshot_version(path.read_bytes()):
                return version
    return ""


def _read_conf_states(source: Input) -> list[raft_snapshot.ConfState]:
    """Return the membership in the newest intact Raft snapshot, if there is one."""
    for path in sorted(source.snap_dir.glob("*.snap"), reverse=True) if source.snap_dir else ():
        with suppress(DataError, OSError):
            content = path.read_bytes()
            return [raft_snapshot.read(path.name, len(content), content, content)]
    return []
