"""Back up configuration and data on the host, and fetch the copies to the control node."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from requorum.etcd.config.editable import checksums, editable_paths, is_single_file
from requorum.etcd.config.model import URL_SETTINGS, EtcdConfig
from requorum.hosts.changes.backup import (
    OTHER_FILES,
    CopyConfiguration,
    CopyTree,
    RemovePartialCopies,
    SaveSnapshot,
    snapshot_provider,
)
from requorum.hosts.changes.fetch import FetchTree
from requorum.hosts.changes.files import RemoveFile, RestoreFile
from requorum.hosts.changes.settings import ReloadSettings
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.host import HostFacts
from requorum.remote.probes.space import SEGMENT
from requorum.run.change import Change

CONFIGURATION = PurePosixPath("/etc/etcd")


class Copy(NamedTuple):
    """A large backup on a host."""

    label: str
    """The end of its archive's name."""
    place: PurePosixPath
    size: int
    """The estimated number of bytes."""


@dataclass(frozen=True)
class BackupPaths:
    """The locations of one recovery's backups."""

    directory: PurePosixPath
    """The backup directory on each host."""
    recovery: str
    """The recovery's id, which ends every backup's name."""
    fetched: Path | None
    """The directory on the control node; None if backups are not fetched."""
    position: str = ""
    """The term and index in the names of an earlier run's copies of data, such as `2.57-`. By default, the surveyed ones."""

    @property
    def configuration(self) -> PurePosixPath:
        """The copy of /etc/etcd and of the other files of the configuration. See `copy_of`."""
        return self.directory / f"etcd-config-{self.recovery}"

    def data(self, facts: HostFacts) -> PurePosixPath:
        """Return the copy of a member's data directory. It is named for the surveyed state, so newer data gets a new copy."""
        return self.directory / f"etcd-data-{self.position or _raft_position(facts)}{self.recovery}"

    def wal(self, facts: HostFacts) -> PurePosixPath:
        """Return the copy of a member's WAL: inside the data copy, or separate if the WAL is outside the data directory."""
        if facts.conf.own_wal_dir:
            return self.directory / f"etcd-wal-{self.position or _raft_position(facts)}{self.recovery}"
        return PurePosixPath(f"{self.data(facts)}{facts.conf.wal_dir.removeprefix(facts.conf.data_dir)}")

    def database(self, facts: HostFacts) -> PurePosixPath:
        """Return the database in the copy of the data directory."""
        return self.data(facts) / "member/snap/db"

    def v2(self, facts: HostFacts) -> PurePosixPath:
        """Return the backup of the v2 store, with its key lists. For a member with quorum there is one per recovery."""
        return self.directory / f"etcd-v2-{self.position or _wal_position(facts)}{self.recovery}"

    def v2_lists(self, facts: HostFacts) -> PurePosixPath:
        """Return where the lists of v2 keys from before the forced start are kept until the v2 backup is made."""
        return self.directory / f"etcd-v2-keys-{self.position or _wal_position(facts)}{self.recovery}"

    @property
    def v2_label(self) -> str:
        """The end of the v2 archive's name. A resumed run has two, because it also backs up the running member."""
        return "v2-before-force" if self.position else "v2"

    @property
    def sandbox(self) -> PurePosixPath:
        """The temporary directory in which a sandbox etcd runs. It is here because this disk's free space is checked."""
        return self.directory / f"etcd-scratch-{self.recovery}"

    def fetched_copy(self, host: str, label: str) -> Path | None:
        """Return the archive on the control node; None if backups are not fetched."""
        return self.fetched / f"{host}-{label}.tar.gz" if self.fetched else None

    @property
    def on_host(self) -> BackupPaths:
        """The same locations, for an operation that is not to fetch its copies."""
        return replace(self, fetched=None)

    @property
    def before_join_rollback(self) -> BackupPaths:
        """The locations for the survivor's data before a second forced start. These copies are not fetched."""
        return BackupPaths(self.directory, f"{self.recovery}-way-back", None)

    def snapshot(self, when: str, facts: HostFacts) -> PurePosixPath:
        """Return the directory of a snapshot. `when` is a label, such as `before` or `after`."""
        return self.directory / f"etcd-snapshot-{when}-{_raft_position(facts)}{self.recovery}"


def _wal_position(facts: HostFacts) -> str:
    """Return the term and index of the last WAL entry as part of a name; empty if the WAL was not read.

    They do not change while quorum is lost, so a resumed recovery finds its copy. If the member has had a leader since, the
    name differs: the old copy is then no backup of the data that will be forced.
    """
    last = facts.data.last if facts.data is not None else None
    return f"{last[0]}.{last[1]}-" if last is not None else ""


def _raft_position(facts: HostFacts) -> str:
    """Return `_wal_position`, or the term and index that a healthy member reports: its WAL is not read."""
    status = facts.api.status
    return _wal_position(facts) or (f"{status.raft_term}.{status.raft_index}-" if status is not None else "")


def fetch_copy(host: str, copy: PurePosixPath, label: str, paths: BackupPaths, size: int = 0) -> list[Change]:
    """Fetch a copy to the control node, so that one backup is stored away from the host."""
    archive = paths.fetched_copy(host, label)
    return [FetchTree(host, str(copy), str(archive), size=size)] if archive else []


def copy_of(path: str, backup: PurePosixPath) -> PurePosixPath:
    """Return where a configuration backup has a file: /etc/etcd is at its top, and any other file has its full path."""
    if _is_in_tree(path):
        return backup / PurePosixPath(path).relative_to(CONFIGURATION)
    return backup / OTHER_FILES / path.lstrip("/")


def _is_in_tree(path: str) -> bool:
    return PurePosixPath(path).is_relative_to(CONFIGURATION) and "/../" not in path


def back_up_configuration(
    facts: HostFacts, paths: BackupPaths, more: Iterable[str] = (), withheld: Sequence[str] = ()
) -> list[Change]:
    """Copy /etc/etcd, every file with settings, and the certificates and keys that they refer to, with owners and modes.

    The files in `more` are copied too, if they exist. Those in `withheld` are left out.
    """
    conf, baseline = facts.conf, facts.baseline
    created = [path for path, checksum in baseline.files if not checksum] if baseline else []
    settings = () if is_single_file(conf) else sorted(conf.texts.keys() - created)
    if not facts.advisor.edits_settings:  # Only a recovery saves the observed settings on the host.
        more = (*more, *settings, *facts.advisor.definition_files(facts))
        settings = ()
    required = tuple(path for path in settings if not _is_in_tree(path))
    extra = {path for path in (*more, *facts.unit.forces) if path.startswith("/")} - set(required)
    return back_up_files(facts.name, paths, {*conf.referenced_files, *extra}, withheld, required)


def back_up_files(
    host: str, paths: BackupPaths, files: Iterable[str], withheld: Sequence[str], required: tuple[str, ...] = ()
) -> list[Change]:
    """Copy /etc/etcd, the `required` files outside it, and those of `files` that exist. Then fetch the copy."""
    optional = tuple(sorted(path for path in files if not _is_in_tree(path)))
    tree = (host, str(CONFIGURATION), str(paths.configuration))
    copy = CopyTree(*tree)
    if required or optional or withheld:
        copy = CopyConfiguration(*tree, required=required, optional=optional, withheld=tuple(withheld))
    return [copy, *fetch_copy(host, paths.configuration, "config", paths)]


def restore_configuration(facts: HostFacts, paths: BackupPaths, saved: EtcdConfig) -> list[Change]:
    """Restore each edited file from the backup, and remove the created ones. `saved` is the backup's content, as just read.

    systemd is reloaded even if the files are the original ones: an earlier abort may have been killed before that.
    """
    conf, baseline = facts.conf, facts.baseline
    current, original = checksums(conf), checksums(saved)
    changes: list[Change] = []
    for path, checksum in (baseline.checksums if baseline else original).items():
        if not checksum:
            changes.append(RemoveFile(facts.name, path))
        elif original[path] != current[path]:
            copy = str(copy_of(path, paths.configuration))
            changes.append(RestoreFile(facts.name, path, copy, original[path], current[path]))
    addresses = (saved.settings[name].path for name in URL_SETTINGS if name in saved.settings)  # edited on a moved host
    if any(map(conf.source.needs_reload, (*editable_paths(saved), *addresses))):
        changes.append(ReloadSettings(facts.name, facts.unit.runtime.unit))
    return changes


def data_copies(facts: HostFacts, paths: BackupPaths) -> list[Copy]:
    """Return the copies that `back_up_data` makes: of the data directory, and of a WAL outside it. Either may be gone."""
    if not facts.has_data:
        return [Copy("data", paths.data(facts), facts.machine.data_used)] if facts.db_only_revision else []
    database = database_bytes(facts)
    wal = max(0, facts.machine.data_used - database - 2 * SEGMENT)  # etcd preallocates this segment and the next
    if facts.conf.own_wal_dir:
        data = [Copy("data", paths.data(facts), database)] if facts.machine.data_exists else []
        return [*data, Copy("wal", paths.wal(facts), wal)]
    return [Copy("data", paths.data(facts), database + wal)]


def back_up_data(facts: HostFacts, paths: BackupPaths) -> list[Change]:
    """Copy a member's database and WAL, if it has any."""
    data = facts.on_disk
    is_readable = data is not None and data.db is not None and not data.error
    can_hash = facts.api.status is not None and facts.supports_hash
    changes: list[Change] = []
    for label, place, size in data_copies(facts, paths):
        source = facts.conf.own_wal_dir if label == "wal" else facts.conf.data_dir
        has_database = is_readable and label == "data"
        copy = CopyTree(
            facts.name, source, str(place), size=size, saves_status=has_database, saves_hash=has_database and can_hash
        )
        changes += [copy, *fetch_copy(facts.name, place, label, paths, size)]
    return changes


def remove_partial_copies(facts: HostFacts) -> list[Change]:
    """Remove the current recovery's incomplete copies when it ends. Complete copies stay.

    Use `Executor.attempt`, just before the marker is removed: a read-only backup disk must not keep the marker in paths.
    """
    if facts.marker is None:
        return []
    pattern = re.compile(rf"/etcd-[^/]+-{re.escape(facts.marker.recovery)}(-way-back)?(\.part|/[^/]+)?$")
    partial = tuple(path for path in facts.machine.partial_copies if pattern.search(path))
    return [RemovePartialCopies(facts.name, partial)] if partial else []


def snapshot_copy(facts: HostFacts, paths: BackupPaths, when: str) -> Copy:
    """Return the copy that `save_snapshot` makes."""
    return Copy(f"snapshot-{when}", paths.snapshot(when, facts), database_bytes(facts))


def save_snapshot(facts: HostFacts, paths: BackupPaths, when: str) -> list[Change]:
    """Have etcd save a snapshot. A platform on the host may supply its own way of doing that."""
    label, place, size = snapshot_copy(facts, paths, when)
    provider = snapshot_provider(facts)
    save = provider.save_snapshot(facts, str(place)) if provider else SaveSnapshot(facts.name, str(place))
    if isinstance(save, SaveSnapshot):
        save = replace(save, size=size, saves_status=True)
    return [save, *fetch_copy(facts.name, place, label, paths, size)]
