"""The directory that `requorum backup` writes, and its reader.

    DIR/<cluster>-<time>/manifest.json          what the backup contains, with the hash of every other file
                         snapshot.db            as `etcdctl snapshot save` wrote it
                         v2.tar.gz              only if the cluster has v2 data
                         <host>-config.tar.gz   one per reachable member
                         journal.jsonl          the changes that made the backup

The directory's name ends in `.part` until every file is verified and on disk. Such a directory is never read as a backup.
A backup in S3 has the same layout. In an encrypted backup, every name except the manifest's ends in `.zst.age`.
"""

import errno
import json
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import IO, Protocol

from requorum.audit.decoding import decode
from requorum.audit.journal.records import Checkpoint
from requorum.common.files import sha256_of
from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST, SNAPSHOT
from requorum.common.parsing.location import Location

KIND = "requorum-backup"
FORMAT = 1
"""Raised only if an older reader would misread the backup. Readers ignore unknown keys."""
ENCRYPTED_FORMAT = 2
"""A reader of format 1 neither restores nor removes such a backup."""
DOUBTED_FORMAT = 3
"""Encrypted or not. A reader of format 2 would ignore the doubt, pass the backup, and remove others in favor of it."""
V2_ARCHIVE = "v2.tar.gz"
JOURNAL = "journal.jsonl"
DEFAULT_DIRECTORY = Path("backups")
PARTIAL = ".part"
MAX_MANIFEST_BYTES = 1 << 20
CLOCK_SLACK = timedelta(minutes=5)
"""How far a backup's time may be in the future, since another machine may have written it."""
_TIME = "%Y-%m-%dT%H:%M:%SZ"


class BackupError(Exception):
    """A directory is not a usable backup. The message says why."""


class DamagedManifestError(BackupError):
    """The manifest is missing or malformed, as opposed to unreadable or of another format."""


@dataclass(frozen=True)
class SavedFile:
    size: int
    sha256: str

    @classmethod
    def of(cls, path: Path) -> SavedFile:
        """Read a file in blocks. Raises OSError."""
        with path.open("rb") as file:
            return cls(path.stat().st_size, sha256_of(file))


@dataclass(frozen=True, order=True)
class PastBump:
    """A revision bump that kept the cluster's ID. The writes after `revision` were lost."""

    cluster_id: str
    revision: int
    amount: int


@dataclass(frozen=True)
class Landmarks:
    """The keys of a snapshot that were created up to a revision."""

    up_to: int
    keys: str
    """The result of `landmarks.describe_key` for each key, separated by spaces."""


@dataclass(frozen=True)
class Write:
    """The last write to a key, without its name or value."""

    key: str
    """The result of `landmarks.describe_key`."""
    revision: int
    version: int


@dataclass(frozen=True)
class LastWrites:
    """The keys of a snapshot that were written last."""

    writes: tuple[Write, ...]
    """In the order of their revisions."""
    last_created: str
    """The result of `landmarks.describe_key` for the youngest key without a lease; empty if there is none."""
    auth_revision: int = 0
    """etcd raises this with each change of a user or a role, and leaves the revision of the keys alone."""

    @property
    def last_creation(self) -> int:
        """The revision at which that key was created."""
        revision = self.last_created.partition(":")[0]
        return int(revision) if revision.isdecimal() else 0


@dataclass(frozen=True)
class Manifest:
    cluster: str
    """The inventory's name for the cluster."""
    cluster_id: str
    """In hexadecimal."""
    taken_at: datetime
    """In UTC, by the control node's clock."""
    host: str
    """The host whose member wrote the snapshot."""
    etcd_version: str
    revision: int
    keys: int
    files: Mapping[str, SavedFile]
    """Every file of the directory except the manifest, as it is stored."""
    missing: Mapping[str, str] = field(default_factory=dict)
    """The hosts whose configuration is not in the backup, each with the reason."""
    v2_keys: int | None = None
    """How many v2 keys and directories the cluster had, without hidden and expiring ones; None if it is unknown."""
    v2_error: str = ""
    """Why the v2 data is not in the backup, although there may be some."""
    predecessors: Mapping[str, str] = field(default_factory=dict)
    """The IDs that this cluster had before restores, each with the time of that restore, in the form of `stamp`."""
    bumps: tuple[PastBump, ...] = ()
    """The bumps before this backup. The members record only the last one."""
    recipients: tuple[str, ...] = ()
    """The public keys that the files are encrypted to."""
    plain: Mapping[str, SavedFile] = field(default_factory=dict)
    """The files before compression and encryption, by their plain names. It is empty without `recipients`."""
    consistent_index: int = 0
    """The snapshot's Raft index; 0 if it is not recorded. With `member_ids`, it spares a search the download."""
    member_ids: tuple[str, ...] = ()
    """The snapshot's members, including removed ones, in hexadecimal."""
    statefulset: str = ""
    """The StatefulSet's namespace and name, if it is one. Its pods have the same names in every namespace."""
    lacks: tuple[str, ...] = ()
    """The names of earlier backups whose data the cluster had lost."""
    uncompared: tuple[str, ...] = ()
    """The names of earlier backups with which the cluster could not be compared, because a read failed."""
    given_up: tuple[str, ...] = ()
    """The names of earlier backups with data whose loss was accepted. `--keep` never removes them."""
    landmarks: Landmarks | None = None
    """None if the release that took the backup did not compare the cluster with earlier ones."""
    last_writes: LastWrites | None = None
    """None if the release that took the backup did not record them."""
    continues_since: str = ""
    """The `stamp` of the earliest backup whose history this one is known to continue; empty if there is none."""
    peer_urls: tuple[str, ...] = ()
    """Those of all members. They distinguish two clusters on the same hosts."""
    checkpoint: Checkpoint | None = None
    needs: tuple[str, ...] = ()
    """What a rebuilt Kubernetes control plane needs besides this backup, as texts for the operator."""
    joined: tuple[str, ...] = ()
    """The other histories whose last backup this one continues, as a postponed comparison has shown."""
    doubt: str = ""
    """Why the snapshot may not have the data on which a majority of the voters agrees. It names no key."""

    @property
    def is_encrypted(self) -> bool:
        return bool(self.recipients)

    @property
    def contents(self) -> Mapping[str, SavedFile]:
        """The plain files by their plain names, whether or not the backup is encrypted."""
        return self.plain if self.is_encrypted else self.files

    def stored_name(self, name: str) -> str:
        """Return the key in `files` for a plain name."""
        return name + ENCRYPTED if self.is_encrypted else name

    @property
    def stamp(self) -> str:
        """The time as in the names of backups and runs. Such texts sort in the order of time."""
        return f"{self.taken_at:%Y%m%dT%H%M%SZ}"

    @property
    def history(self) -> str:
        """The name of an unbroken line of backups, each of which continues all the earlier ones."""
        return self.continues_since or self.stamp

    @property
    def has_v2(self) -> bool:
        """Whether the cluster had v2 data, which the snapshot does not contain."""
        return V2_ARCHIVE in self.contents

    @property
    def format(self) -> int:
        """The lowest format whose readers understand this backup."""
        if self.doubt:
            return DOUBTED_FORMAT
        return ENCRYPTED_FORMAT if self.is_encrypted else FORMAT

    def describe_doubt(self) -> str:
        """Return the sentences that report `doubt`; empty if there is none."""
        return self.doubt and f"The data in this backup is not verified, and may be wrong. {self.doubt}"

    def text(self) -> str:
        fields = {"kind": KIND, "format": self.format, **asdict(self), "taken_at": self.taken_at.strftime(_TIME)}
        if not self.is_encrypted:
            del fields["recipients"], fields["plain"]
        if not self.consistent_index:
            del fields["consistent_index"], fields["member_ids"]
        return json.dumps(fields, indent=2) + "\n"


class Folder(Protocol):
    """The files at a location. Methods and streams raise OSError, with `errno.ENOENT` for a missing file."""

    @property
    def location(self) -> Location:
        """Where the files are."""

    def names(self) -> list[str]:
        """Return the names of the files and directories."""

    def size(self, name: str) -> int:
        """Return a file's size without reading it."""

    def open(self, name: str) -> IO[bytes]:
        """Return a file as a stream, which may not be seekable."""


@dataclass(frozen=True)
class LocalFolder:
    location: Path

    def names(self) -> list[str]:
        return sorted(path.name for path in self.location.iterdir())

    def size(self, name: str) -> int:
        return (self.location / name).stat().st_size

    def open(self, name: str) -> IO[bytes]:
        return (self.location / name).open("rb")


@dataclass(frozen=True)
class Backup:
    """A backup in any store. Its methods take the stored names of files, and do not decrypt."""

    folder: Folder
    manifest: Manifest

    @property
    def location(self) -> Location:
        return self.folder.location

    @property
    def name(self) -> str:
        return self.location.name

    @property
    def is_local(self) -> bool:
        return isinstance(self.location, Path)

    @property
    def directory(self) -> Path:
        """The directory of a local backup. Raises BackupError for any other."""
        if not isinstance(self.location, Path):
            raise BackupError(f"{self.location} is not on the control node.")
        return self.location

    @property
    def snapshot(self) -> Path:
        """The snapshot file of a local, unencrypted backup."""
        return self.directory / SNAPSHOT

    @property
    def is_in_future(self) -> bool:
        return is_dated_in_future(self.name)

    def has_whole_snapshot(self) -> bool:
        """Return whether the snapshot has the manifest's size. Raises OSError."""
        return not self.damage(self.manifest.stored_name(SNAPSHOT), hashes=False, raises=True)

    def damage(self, *names: str, hashes: bool = True, raises: bool = False) -> list[str]:
        """Describe each of the files that differs from the manifest. Without names, check all of them.

        Without `hashes`, only the sizes are compared. With `raises`, any OSError except that of a missing file is
        raised, because an unreachable store says nothing about the backup.
        """
        faults = []
        for name in names or self.manifest.files:
            path, expected = self.location / name, self.manifest.files[name]
            try:
                if (size := self.folder.size(name)) != expected.size:
                    faults.append(f"{path} has {size} bytes, but the manifest lists {expected.size}.")
                elif hashes:
                    with self.folder.open(name) as stream:
                        if sha256_of(stream) != expected.sha256:
                            faults.append(f"{path} does not have the SHA-256 that the manifest lists.")
            except OSError as error:
                if raises and error.errno != errno.ENOENT:
                    raise
                faults.append(f"{path} cannot be read: {error.strerror}.")
        return faults


def directory_name(cluster: str, taken_at: datetime) -> str:
    return f"{cluster}-{taken_at:%Y%m%dT%H%M%SZ}"


def is_backup_name(name: str, cluster: str) -> bool:
    """Return whether a name has the form that `directory_name` gives a cluster's backups."""
    return bool(re.fullmatch(rf"{re.escape(cluster)}-\d{{8}}T\d{{6}}Z", name))


def is_dated_in_future(name: str) -> bool:
    """Return whether the name of a backup has a time that has not come yet, so that its real age is unknown."""
    cluster = name.rpartition("-")[0]
    return name > directory_name(cluster, datetime.now(UTC) + CLOCK_SLACK)


def config_archive(host: str) -> str:
    return f"{host}-config.tar.gz"


def parse_manifest(text: str) -> Manifest:
    """Parse manifest.json. Raises BackupError."""
    try:
        fields = json.loads(text)
        if not isinstance(fields, dict) or fields.get("kind") != KIND:
            raise BackupError("was not written by `requorum backup`")
        if fields["format"] not in (FORMAT, ENCRYPTED_FORMAT, DOUBTED_FORMAT):
            raise BackupError(
                f"has format {fields['format']}, but this version of Requorum reads formats up to {DOUBTED_FORMAT}"
            )
        if absent := {"missing", "v2_keys", "v2_error"} - fields.keys():  # their defaults would mean a complete backup
            raise KeyError(min(absent))
        taken_at = datetime.strptime(fields["taken_at"], _TIME).replace(tzinfo=UTC)
        manifest = decode(Manifest, {**fields, "taken_at": taken_at})
        if SNAPSHOT not in manifest.contents or any("/" in name or "\0" in name for name in manifest.files):
            raise ValueError(f"expected {SNAPSHOT} and other plain file names, found {sorted(manifest.files)}")
        if manifest.format != fields["format"]:
            raise ValueError(f"`recipients` or `doubt` does not agree with format {fields['format']}")
        if set(map(manifest.stored_name, manifest.contents)) != set(manifest.files):
            raise ValueError("`files` and `plain` do not list the same files")
        if not all(re.fullmatch("[0-9a-f]{1,16}", member_id) for member_id in manifest.member_ids):
            raise ValueError("`member_ids` are not hexadecimal")
        return manifest
    except KeyError as error:
        raise DamagedManifestError(f"is damaged: the key {error} is missing") from None
    except (ValueError, TypeError, RecursionError) as error:
        raise DamagedManifestError(f"is damaged: {error}") from None


def read_backup(place: Path | Folder) -> Backup:
    """Read a backup's manifest. `Backup.damage` checks the other files.

    Raises BackupError. If the manifest cannot be read, its `__cause__` is the OSError.
    """
    folder = LocalFolder(place) if isinstance(place, Path) else place
    if folder.location.name.endswith(PARTIAL):
        raise BackupError(f"{folder.location} is an unfinished backup.")
    path = folder.location / MANIFEST
    try:
        with folder.open(MANIFEST) as stream:
            content = stream.read(MAX_MANIFEST_BYTES + 1)
        if len(content) > MAX_MANIFEST_BYTES:
            raise DamagedManifestError(f"is damaged: it has more than {MAX_MANIFEST_BYTES} bytes")
        return Backup(folder, parse_manifest(content.decode(errors="replace")))
    except OSError as error:
        kind = DamagedManifestError if error.errno == errno.ENOENT else BackupError
        raise kind(f"{path} cannot be read: {error.strerror}.") from error
    except BackupError as error:
        raise type(error)(f"{path} {error}.") from None


def read_listed(folder: Folder) -> Backup | None:
    """Return the backup in a folder that has the name of one; None if it has no manifest, or was renamed.

    Raises OSError if it has a manifest that cannot be read or understood.
    """
    try:
        backup = read_backup(folder)
    except BackupError as error:
        cause = error.__cause__
        path = str(folder.location / MANIFEST)
        if not isinstance(cause, OSError):
            reason = str(error).removeprefix(path).removesuffix(".")
            raise OSError(errno.EBADMSG, f"it{reason}", path) from None
        if cause.errno in (errno.ENOENT, errno.ENOTDIR):
            return None
        # S3 may deny access to an object that does not exist, such as the manifest of an unfinished backup.
        if cause.errno == errno.EACCES and _lacks_manifest(folder):
            return None
        cause.filename = cause.filename or path
        raise cause from None
    return backup if directory_name(backup.manifest.cluster, backup.manifest.taken_at) == backup.name else None


def _lacks_manifest(folder: Folder) -> bool:
    try:
        return MANIFEST not in folder.names()
    except OSError:
        return False


def read_newest(
    folders: Iterable[Folder],
    limit: int | None,
    unread: dict[str, OSError] | None,
    map_reads: Callable[[Callable[[Folder], Backup | None], list[Folder]], Iterable[Backup | None]] = map,
) -> list[Backup]:
    """Return what `Store.backups` does, given the folders that have the names of a cluster's backups."""
    errors: dict[str, OSError] = {}

    def read(folder: Folder) -> Backup | None:
        try:
            return read_listed(folder)
        except OSError as error:
            errors[folder.location.name] = error
            return None

    remaining = sorted(folders, key=lambda folder: folder.location.name, reverse=True)
    backups: list[Backup] = []
    counted: list[str] = []
    while remaining and len(counted) != limit:
        count = len(remaining) if limit is None else limit - len(counted)
        backups += filter(None, map_reads(read, remaining[:count]))
        del remaining[:count]
        counted = [backup.name for backup in backups if not backup.is_in_future]
    if unread is not None:
        unread.update(errors)
    elif errors and max(errors) > max(counted, default=""):
        raise errors[max(errors)]
    return backups


def list_backups(
    parent: Path, cluster: str, limit: int | None = None, unread: dict[str, OSError] | None = None
) -> list[Backup]:
    """Return a cluster's backups in a directory, as `Store.backups` does. Symlinks are left out.

    Raises OSError also if `parent` exists but cannot be listed.
    """
    try:
        paths = [path for path in parent.iterdir() if is_backup_name(path.name, cluster) and not path.is_symlink()]
    except FileNotFoundError:
        return []
    return read_newest(map(LocalFolder, paths), limit, unread)
