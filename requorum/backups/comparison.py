"""Compare a serving cluster with one backup, by a sample of its keys.

Invariant: only a contradiction counts as a loss. No write, deletion or compaction can cause one.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cache

from requorum.audit.text import plural
from requorum.backups.database_file import FileImage
from requorum.backups.format import Backup
from requorum.backups.key_store import KeyValue
from requorum.backups.landmarks import describe_key, read_landmarks
from requorum.etcd.storage.backend import read_records, revision_of, serve_image
from requorum.etcd.storage.errors import DataError
from requorum.parsing.backup_names import SNAPSHOT
from requorum.remote import RemoteError

Get = Callable[[Sequence[str]], str]
"""Runs `etcdctl get` with these arguments on a member that has quorum, and returns the output. Raises RemoteError."""

_KEYS = 500
_VALUES = 10
"""So many of the first keys are also compared by their values, which can be large."""


class Result(Enum):
    AGREES = auto()
    LACKS = auto()
    NO_EVIDENCE = auto()
    NOT_ASKED = auto()


@dataclass(frozen=True)
class Comparison:
    result: Result
    reason: str = ""
    """Why the result is not `AGREES`, as a sentence."""


@dataclass(frozen=True)
class _Page:
    """The cluster's first keys at some revision."""

    keys: Sequence[KeyValue]
    count: int
    """The number of all keys at that revision."""
    current_revision: int


def compare(backup: Backup, get: Get) -> Comparison:
    """Return whether the cluster continues the history of a backup."""
    try:
        return _compare(backup, get)
    except RemoteError as error:
        return Comparison(Result.NOT_ASKED, f"The keys could not be read on {error.host}: {error.found}")


def _compare(backup: Backup, get: Get) -> Comparison:
    manifest = backup.manifest
    page = _read_page(get, 0, _KEYS)
    if page.current_revision < manifest.revision:
        return Comparison(Result.LACKS, f"The cluster's revision has gone back to {page.current_revision}.")

    revision = manifest.revision
    try:
        page = _read_page(get, revision, _KEYS)
    except RemoteError as error:
        if "compacted" not in error.found:
            raise
        revision = 0
    if revision and page.count != manifest.keys:
        return Comparison(Result.LACKS, f"At that revision, the cluster had {plural(page.count, 'key')}.")

    matches = _match_landmarks(backup, page.keys)
    if backup.is_local and not manifest.is_encrypted:
        with_values: Sequence[KeyValue] = ()
        with suppress(RemoteError):  # The answer may be too large, or a compaction may have run meanwhile.
            with_values = _read_page(get, revision, _VALUES, values=True).keys
        matches += _match_snapshot(backup, page.keys, with_values)
    if not all(matches):
        return Comparison(Result.LACKS, "The cluster has keys from before that revision that differ from the backup's.")
    if matches:
        return Comparison(Result.AGREES)
    if revision:
        return Comparison(Result.NO_EVIDENCE, "Only the number of keys could be compared.")
    return Comparison(Result.NO_EVIDENCE, "Its revision is compacted, and no key that was read could be compared.")


def _read_page(get: Get, revision: int, limit: int, *, values: bool = False) -> _Page:
    """Read the first keys. Revision 0 is the present one. Raises RemoteError."""
    flags = [f"--rev={revision}", f"--limit={limit}", f"--keys-only={str(not values).lower()}", "--write-out=json"]
    output = get(["", "--from-key", *flags])
    try:
        answer = json.loads(output[output.index('{"header"') :].partition("\n")[0])  # etcdctl's warnings are JSON too.
        keys = [
            KeyValue(
                key=base64.b64decode(fields["key"]),
                create_revision=fields["create_revision"],
                mod_revision=fields["mod_revision"],
                version=fields["version"],
                value=base64.b64decode(fields.get("value", "")),
                lease=0,
            )
            for fields in answer.get("kvs", ())
        ]
        return _Page(keys, answer.get("count", 0), answer["header"]["revision"])
    except (ValueError, KeyError):
        raise RemoteError("the member", expected="keys", found="etcdctl's output is not readable.", advice="") from None


def _match_landmarks(backup: Backup, keys: Sequence[KeyValue]) -> list[bool]:
    """Return for each key that is old enough whether the backup has it."""
    landmarks = backup.manifest.landmarks
    if landmarks is None and backup.is_local and not backup.manifest.is_encrypted and not backup.damage(SNAPSHOT):
        with suppress(OSError, DataError):
            landmarks = read_landmarks(backup.snapshot)
    if landmarks is None:
        return []
    known = set(landmarks.keys.split())
    old_keys = [key for key in keys if key.create_revision <= landmarks.up_to]
    return [describe_key(key.key, key.create_revision) in known for key in old_keys]


def _match_snapshot(backup: Backup, keys: Sequence[KeyValue], with_values: Sequence[KeyValue]) -> list[bool]:
    """Return for each key that was last written before the backup whether the snapshot has that write."""
    matches = []
    try:
        with backup.snapshot.open("rb") as file:
            image = FileImage(file)
            read_up_to = cache(lambda revision: serve_image(read_records(revision), image))
            for sample in (keys, with_values):
                for key in sample:
                    if key.mod_revision > backup.manifest.revision:
                        continue
                    records = read_up_to(key.mod_revision)
                    written = [record for _, name, record in records if revision_of(name)[0] == key.mod_revision]
                    if any(_is_record_of(record, key, has_value=sample is with_values) for record in written):
                        matches.append(True)
                    elif not written or len(written) < len(
                        records
                    ):  # Otherwise the transaction began on an unread page.
                        matches.append(False)
    except (OSError, DataError):
        return []
    if not all(matches) and backup.damage(SNAPSHOT):
        return []
    return matches


def _is_record_of(record: bytes, key: KeyValue, *, has_value: bool) -> bool:
    stored = KeyValue.of(record)
    return key == replace(stored, lease=0, value=stored.value if has_value else b"")
