"""seal.json: the hash of every file of a run, and the head and length of its journal (docs/reference/formats.md)."""

import hashlib
import json
import os
import stat
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from requorum.audit.decoding import decode
from requorum.audit.integrity.sign import Signer
from requorum.audit.journal.file import SEAL, START, Journal
from requorum.audit.journal.records import BackupVerified, Run
from requorum.common import progress
from requorum.common.fetched import FETCHED, find_directories, list_copies
from requorum.common.files import write_atomically
from requorum.common.parsing.backup_names import NEWEST_COPY, SUMS

JOURNAL, REPORT, SUMMARY, ALLURE = "journal.jsonl", "report.html", "summary.json", "allure-results"
ALLURE_PAGE, SIGNATURE = "allure.html", f"{SEAL}.sig"
"""The names of the files in a run directory."""
DERIVED = (ALLURE, ALLURE_PAGE, REPORT, SUMMARY)
"""What can be rendered from the journal at any time."""
DIRECTORY = "directory"
"""Stands for the hash of a directory."""

_SCHEMA = 1


@dataclass(frozen=True, slots=True)
class Seal:
    """The contents of seal.json. Each field can be checked against the directory, so no edit of it goes unnoticed."""

    cluster: str
    run: str
    journal_head: str
    journal_records: int
    signer: str
    """The fingerprint of the signing key; empty if the seal is unsigned."""
    files: Mapping[str, str]
    """For each relative path, what `describe` returns."""

    @property
    def not_covered(self) -> list[str]:
        """The derived files that did not exist. Rendering them later does not invalidate the seal."""
        return [name for name in DERIVED if name not in self.files]

    def as_bytes(self) -> bytes:
        """Return the one valid serialization."""
        fields = {name: getattr(self, name) for name in (*self.__dataclass_fields__, "not_covered")}
        return json.dumps({"schema": _SCHEMA, **fields}, indent=1, sort_keys=True).encode() + b"\n"


def parse_seal(data: bytes) -> Seal:
    """Return the seal that `data` serializes. Raises ValueError."""
    with suppress(ValueError, RecursionError):
        seal = decode(Seal, json.loads(data))
        if seal.as_bytes() == data:  # this also checks the schema
            return seal
    raise ValueError("it is not a seal as this version of Requorum writes it")


def digest_of(data: bytes) -> str:
    """Return the digest of a seal: what `sha256sum seal.json` prints."""
    return hashlib.sha256(data).hexdigest()


def walk(directory: Path) -> Iterator[str]:
    """Yield the relative path of everything in a directory. Links are not followed. Raises OSError."""
    pending = [""]
    while pending:
        parent = pending.pop()
        with os.scandir(directory / parent) as entries:
            for entry in entries:
                yield parent + entry.name
                if entry.is_dir(follow_symlinks=False):
                    pending.append(f"{parent}{entry.name}/")


def describe(path: Path) -> str:
    """Return the SHA-256 of a regular file, or else what the path is. Only regular files are opened. Raises OSError."""
    status = path.lstat()
    mode = status.st_mode
    if stat.S_ISLNK(mode):
        return f"symbolic link to {os.readlink(path)}"
    if not stat.S_ISREG(mode):
        return DIRECTORY if stat.S_ISDIR(mode) else "special file"
    digest = hashlib.sha256()
    with path.open("rb", buffering=0) as file, progress.task(f"Hash {path.name}", total=status.st_size) as task:
        while block := file.read(1 << 18):
            digest.update(block)
            task.advance(len(block))
    return digest.hexdigest()


def seal_of(directory: Path, signer: str) -> Seal:
    """Return the seal of a directory as it is now. Raises OSError, or JournalError if the journal is damaged.

    It includes the fetched copies. Unless they are encrypted, they are not read: the journal has their hashes, or the hash
    of the checksum file that lists them.
    """
    try:
        copies = list_copies(find_directories(directory))
    except OSError:  # Their disk may fail, which must not cost the seal. The hashes in the journal are still sealed.
        copies = {}
    cluster, run, head, records, known = "", "", START, 0, {}
    for entry in Journal(directory / JOURNAL).entries():
        head, records = entry.hash, entry.number
        if isinstance(entry.record, Run):
            cluster, run = entry.record.cluster, entry.record.run
        elif isinstance(entry.record, BackupVerified) and entry.record.copy:
            known[entry.record.copy] = entry.record.sha256
            known |= _read_listed_hashes(copies.get(entry.record.copy), entry.record)
    files = dict(known)
    for name in walk(directory):
        if name not in (SEAL, SIGNATURE, *known):
            files[name] = describe(directory / name)
    for name in copies.keys() - files.keys() - {f"{FETCHED}/{NEWEST_COPY}"}:
        with suppress(OSError):  # Their disk may fail, which must not cost the seal.
            files[name] = describe(copies[name])
    return Seal(cluster, run, head, records, signer, files)


def _read_listed_hashes(path: Path | None, backup: BackupVerified) -> dict[str, str]:
    """Return the hashes of a backup's files by path, if its record is that of a checksum file which has not changed."""
    checksums = PurePosixPath(backup.copy)
    if checksums.name != SUMS or path is None or not path.is_file() or describe(path) != backup.sha256:
        return {}
    hashes = {}
    for line in path.read_text(encoding="utf-8").splitlines():
        digest, _, name = line.partition("  ")
        hashes[str(checksums.parent / name)] = digest
    return hashes


def write_seal(directory: Path, seal: Seal, signer: Signer | None) -> str:
    """Write the signature and then the seal, and return the digest. Raises OSError or SigningError, leaving neither."""
    data = seal.as_bytes()
    try:
        if signer:
            write_atomically(directory / SIGNATURE, signer.sign(data))
        write_atomically(directory / SEAL, data)
    except OSError:
        for name in (SEAL, SIGNATURE):
            with suppress(OSError):
                (directory / name).unlink()
        raise
    return digest_of(data)
