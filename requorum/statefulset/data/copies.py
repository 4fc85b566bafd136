"""Copy volumes to the control node, and judge the copies with the readers of `inspect`."""

import os
import re
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.bolt_pages import has_both_metas
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.descent import Relation, State, relate
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.v2_keys import V2_NODE, V2_WRITE
from requorum.etcd.storage.wal.log import Log
from requorum.offline.backups.plain_copy import reading
from requorum.offline.salvage.inputs import Input
from requorum.offline.salvage.inspection.comparison import share_history
from requorum.offline.salvage.inspection.member import Inspection, find_database_damage, inspect_input, map_wal
from requorum.remote.answers import NOT_UNDERSTOOD, UnexpectedOutputError
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.access.transfer import BLOCK_SIZE, fetch_directories
from requorum.statefulset.facts.objects import Workload
from requorum.statefulset.facts.volume import Listing, Volume, parse_listing

_NEW_DATABASE_BYTES = 64 << 10
_LONGEST_MATCH = 64


@dataclass(frozen=True)
class Directories:
    """A member's directories, and those on the same volumes in which a recovery keeps old and new files."""

    data: str
    wal: str
    """Empty unless the WAL has a directory of its own."""
    own: str
    own_wal: str

    @classmethod
    def of(cls, workload: Workload, member: str, run: str) -> Directories:
        settings = workload.settings(member)
        return cls(
            data=settings.data_dir,
            wal=settings.wal_dir,
            own=f"{workload.data_storage(member).path}/requorum-{run}",
            own_wal=f"{workload.wal_storage(member).path}/requorum-{run}",
        )

    @property
    def arguments(self) -> tuple[str, ...]:
        """The form in which the scripts take them."""
        return self.data, self.wal, self.own, self.own_wal

    @property
    def new_data(self) -> str:
        return f"{self.own}/new"

    @property
    def new_wal(self) -> str:
        return f"{self.own_wal}/new/wal" if self.wal else f"{self.new_data}/member/wal"


def list_volume(shell: PodShell, directories: Directories) -> Listing:
    """Return where a member's files are, and the room beside them. Raises RemoteError."""
    output = shell.run("describe.sh", *directories.arguments)
    try:
        return parse_listing(output)
    except KeyError, ValueError:
        answer = f"The pod has answered {' '.join(output)[:200]!r}."
        raise UnexpectedOutputError(
            shell.member, expected="a description of the volume", found=answer, advice=NOT_UNDERSTOOD
        ) from None


def fetch_volume(shell: PodShell, listing: Listing, into: Path) -> set[str]:
    """Make `into` a data directory with a member's files, and return those that have changed. Raises RemoteError."""
    directories = {"snap": f"{listing.member_dir}/snap", "wal": listing.wal_dir}
    return fetch_directories(shell, directories, into / "member", "Fetch the volume")


class Copies:
    """The copies of some volumes, each in the directory with its pod's name. The methods raise SnapshotError."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._files = ExitStack()
        self._inspections: dict[str, Inspection] = {}

    def input(self, name: str) -> Input:
        member = self.directory / name / "member"
        database = member / "snap/db"
        has_wal = any(member.glob("wal/*.wal"))
        return Input(
            label=name,
            given=member,
            kind="member",
            database=database if database.exists() else None,
            snap_dir=member / "snap",
            wal_dir=member / "wal" if has_wal else None,
        )

    def inspect(self, name: str) -> Volume:
        """Read the copy of a volume as it is now."""
        return self._inspect(self.input(name))

    def inspect_snapshot(self, label: str, snapshot: Snapshot) -> Volume:
        path = Path(snapshot.local_path)
        return self._inspect(Input(label, path, "snapshot", database=path))

    def find_damage(self, snapshot: Path, wal_label: str) -> str:
        """Return what `inspect` finds wrong with the keys in a member's snapshot, given the copy of its WAL."""
        with reading(str(snapshot)), ExitStack() as files:
            return find_database_damage(snapshot, map_wal(self.input(wal_label), files))

    def shares_history(self, label: str, other: str) -> bool | None:
        """Compare two inspected copies. None means that they have nothing to compare."""
        return share_history(self._inspections[label], self._inspections[other])

    def shares_wal(self, label: str, other: str) -> bool | None:
        """Compare the WALs of two inspected copies. None means that they have no committed index in common."""
        pairs = product(self._inspections[label].stretches, self._inspections[other].stretches)
        verdicts = {ours.agrees_with(theirs) for ours, theirs in pairs} - {None}
        return all(verdicts) if verdicts else None

    def log_of(self, label: str) -> Log | None:
        """Return the summary of an inspected copy's WAL; None unless all of it is readable."""
        inspection = self._inspections.get(label)
        return inspection.log if inspection else None

    def is_ahead_of(self, label: str, other: str) -> bool:
        """Return whether an inspected copy is known to have every write of another copy, and later ones."""
        newer = self._inspections[label]
        older = self._inspections[other]
        if not older.database.image or older.database.damage or older.unapplied_writes != 0:
            return False
        if not newer.database.image or not newer.database.summary:  # Its WAL may continue the other database.
            return newer.committed > older.last[1] and share_history(newer, older) is True
        try:
            newer_state = State.of(newer.database.image)
            older_state = State.of(older.database.image)
        except DataError:
            return False
        if newer.stored.lacks(older.reach) or not older.reach.lacks(newer.stored):
            return False
        return relate(newer_state, older_state) is Relation.SAME

    def list_with_v2_data(self) -> list[str]:
        """Return the pods whose copies may have v2 keys or users. As on hosts, a deleted key can still count."""
        names = []
        for member in sorted(self.directory.glob("*/member")):
            has_nodes = any(_has_match(path, V2_NODE) for path in member.glob("snap/*.snap"))
            if has_nodes or any(_has_match(path, V2_WRITE) for path in member.glob("wal/*.wal")):
                names.append(member.parent.name)
        return names

    def close(self) -> None:
        self._files.close()

    def _inspect(self, source: Input) -> Volume:
        inspection = inspect_input(source, self._files, with_usage=True)
        self._inspections[source.label] = inspection
        database = inspection.database
        data = DataDir(inspection.log, database.summary, "", raft=inspection.raft)
        return Volume(
            has_writes=_may_have_writes(inspection),
            damage=tuple(inspection.damage) if inspection.starts != "yes" else (),
            member_id=inspection.member_id,
            cluster_id=inspection.cluster_id,
            revision=inspection.revision or 0,
            key_count=database.usage.keys if database.usage else None,
            unapplied_writes=inspection.unapplied_writes or 0,
            last=inspection.last,
            wal_end=inspection.log.last_index if inspection.log else 0,
            members=data.members,
            is_changing_members=data.members != data.eventual_members,
            size=database.summary.size if database.summary else database.size,
            live_size=database.usage.size if database.usage else 0,
            usage=database.usage,
            alarms=frozenset(alarm.kind for alarm in database.summary.alarms) if database.summary else frozenset(),
            keyless=inspection.keyless,
            last_keyless=inspection.last_keyless,
            committed=inspection.committed,
        )


def _has_match(path: Path, pattern: str) -> bool:
    search = re.compile(pattern.encode()).search
    with path.open("rb") as file:
        for offset in range(0, path.stat().st_size, BLOCK_SIZE):
            if search(os.pread(file.fileno(), BLOCK_SIZE + _LONGEST_MATCH, offset)):
                return True
    return False


def _may_have_writes(inspection: Inspection) -> bool:
    source = inspection.source
    if (inspection.revision or 0) > 1 or inspection.unapplied_writes != 0 or inspection.may_have_lost_keys:
        return True
    if source.wal_dir and inspection.log is None:
        return True
    if inspection.log is None and inspection.keyless and not inspection.keyless.is_empty:
        return True  # Users, roles and leases do not raise the revision.
    if source.database is None or inspection.revision is not None:
        return False
    return not _is_blank(source.database)


def _is_blank(database: Path) -> bool:
    """Return whether a file is what a failed bootstrap leaves: a few pages without a bucket for keys, and then zeros."""
    with database.open("rb") as file:
        head = file.read(_NEW_DATABASE_BYTES)
        if b"key" in head or (any(head) and not has_both_metas(head)):
            return False
        return all(block.count(0) == len(block) for block in iter(partial(file.read, BLOCK_SIZE), b""))
