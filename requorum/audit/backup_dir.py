"""The directory that `requorum backup` writes, and its reader.

    DIR/<cluster>-<time>/manifest.json          what the backup contains, with the hash of every other file
                         snapshot.db            as `etcdctl snapshot save` wrote it
                         v2.tar.gz              only if the cluster has v2 data
                         <host>-config.tar.gz   one per reachable member
                         journal.jsonl          the changes that made the backup

The directory's name ends in `.part` until every file is verified and on disk. Such a directory is never read as a backup.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from datetime import datetime, timezone
from pathlib import Path
from typing import IO

from requorum.audit.decoding import decode

KIND = "requorum-backup"
FORMAT = 1
"""Raised only if an older reader would misread the backup. Readers ignore unknown keys."""
MANIFEST = "manifest.json"
SNAPSHOT = "snapshot.db"
V2_ARCHIVE = "v2.tar.gz"
JOURNAL = "journal.jsonl"
DEFAULT_DIRECTORY = Path("backups")
PARTIAL = ".part"
_TIME = "%Y-%m-%dT%H:%M:%SZ"


class BackupError(Exception):
    """A directory is not a usable backup. The message says why."""


class DamagedManifestError(BackupError):
    """The manifest is missing or malformed, as opposed to unreadable or of another format."""


@dataclass(frozen=True)
class SavedFile:
    """A file of a backup."""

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
class Manifest:
    """What a backup contains."""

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
    """Every file of the directory except the manifest, by name."""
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

    @property
    def stamp(self) -> str:
        """The time as in the names of backups and runs. Such texts sort in the order of time."""
        return f"{self.taken_at:%Y%m%dT%H%M%SZ}"

    @property
    def has_v2(self) -> bool:
        """Whether the cluster had v2 data, which the snapshot does not contain."""
        return V2_ARCHIVE in self.files

    def text(self) -> str:
        """Return the content of manifest.json."""
        fields = {"kind": KIND, "format": FORMAT, **asdict(self), "taken_at": self.taken_at.strftime(_TIME)}
        return json.dumps(fields, indent=2) + "\n"


@dataclass(frozen=True)
class Backup:
    """A backup on the control node."""

    directory: Path
    manifest: Manifest

    @property
    def snapshot(self) -> Path:
        """The snapshot file."""
        return self.directory / SNAPSHOT

    def damage(self, *names: str, hashes: bool = True) -> list[str]:
        """Describe each of the files that differs from the manifest. Without names, check all of them.

        Without `hashes`, only the sizes are compared.
        """
        found = []
        for name in names or self.manifest.files:
            path, expected = self.directory / name, self.manifest.files[name]
            try:
                if (size := path.stat().st_size) != expected.size:
                    found.append(f"{path} has {size} bytes, but the manifest lists {expected.size}.")
                elif hashes and SavedFile.of(path) != expected:
                    found.append(f"{path} does not have the SHA-256 that the manifest lists.")
            except OSError as error:
                found.append(f"{path} cannot be read: {error.strerror}.")
        return found


def directory_name(cluster: str, taken_at: datetime) -> str:
    """Return the name of a backup's directory."""
    return f"{cluster}-{taken_at:%Y%m%dT%H%M%SZ}"


def config_archive(host: str) -> str:
    """Return the name of the archive with a host's configuration and certificates."""
    return f"{host}-config.tar.gz"


def parse_manifest(text: str) -> Manifest:
    """Parse manifest.json. Raises BackupError."""
    try:
        fields = json.loads(text)
        if not isinstance(fields, dict) or fields.get("kind") != KIND:
            raise BackupError("was not written by `requorum backup`")
        if fields["format"] != FORMAT:
            raise BackupError(f"has format {fields['format']}, but this version of Requorum reads format {FORMAT}")
        if absent := {"missing", "v2_keys", "v2_error"} - fields.keys():  # their defaults would mean a complete backup
            raise KeyError(min(absent))
        taken_at = datetime.strptime(fields["taken_at"], _TIME).replace(tzinfo=timezone.utc)
        manifest = decode(Manifest, {**fields, "taken_at": taken_at})
        if SNAPSHOT not in manifest.files or any("/" in name or "\0" in name for name in manifest.files):
            raise ValueError(f"expected {SNAPSHOT} and other plain file names, found {sorted(manifest.files)}")
        return manifest
    except KeyError as error:
        raise DamagedManifestError(f"is damaged: the key {error} is missing") from None
    except (ValueError, TypeError, RecursionError) as error:
        raise DamagedManifestError(f"is damaged: {error}") from None


def read_backup(directory: Path) -> Backup:
    """Read a backup's manifest. `Backup.damage` checks the other files. Raises BackupError."""
    if directory.name.endswith(PARTIAL):
        raise BackupError(f"{directory} is an unfinished backup.")
    path = directory / MANIFEST
    try:
        return Backup(directory, parse_manifest(path.read_text(encoding="utf-8", errors="replace")))
    except OSError as error:
        kind = DamagedManifestError if isinstance(error, FileNotFoundError) else BackupError
        raise kind(f"{path} cannot be read: {error.strerror}.") from None
    except BackupError as error:
        raise type(error)(f"{path} {error}.") from None


def list_backups(parent: Path, cluster: str) -> list[Backup]:
    """Return a cluster's backups in a directory, newest first.

    Symlinks, and directories that were renamed or have no readable manifest, are left out.
    Raises OSError if `parent` exists but cannot be listed.
    """
    pattern = re.compile(rf"{re.escape(cluster)}-\d{{8}}T\d{{6}}Z")
    try:
        candidates = [path for path in parent.iterdir() if pattern.fullmatch(path.name) and not path.is_symlink()]
    except FileNotFoundError:
        return []
    backups = []
    for path in sorted(candidates, reverse=True):
        try:
            backup = read_backup(path)
        except BackupError:
            continue
        if directory_name(backup.manifest.cluster, backup.manifest.taken_at) == path.name:
            backups.append(backup)
    return backups


def sha256_of(stream: IO[bytes]) -> str:
    """Return the checksum of the rest of a stream. It is read in blocks, since a backup may not fit in memory."""
    digest = hashlib.sha256()
    while block := stream.read(1 << 20):
        digest.update(block)
    return digest.hexdigest()
