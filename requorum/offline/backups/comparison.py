"""Compare a serving cluster with one backup.

Invariants: only a contradiction counts as a loss, and no write, deletion or compaction can cause one. The absence of a
contradiction is no agreement, because a cluster that was taken back to older data has the same old keys.
"""

import base64
import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cache

from requorum.common.parsing.backup_names import SNAPSHOT
from requorum.common.text import plural
from requorum.etcd.storage.backend import read_records, revision_of, serve_image
from requorum.etcd.storage.errors import DataError
from requorum.offline.backups.database_file import FileImage
from requorum.offline.backups.format import Backup, LastWrites
from requorum.offline.backups.key_store import KeyValue
from requorum.offline.backups.landmarks import describe_key, read_landmarks
from requorum.offline.backups.last_writes import find_traces, has_missed_write, read_last_writes
from requorum.remote import RemoteError

Get = Callable[[Sequence[str]], str]
"""Runs `etcdctl get` with these arguments on a member that has quorum, and returns the output. Raises RemoteError."""

_KEYS = 500
_VALUES = 10
"""So many of the first keys are also compared by their values, which can be large."""
_PAGE_KEYS = 2000
_DIFFERENT_KEYS = "The cluster has keys from before that revision that differ from the backup's."


class Log(Enum):
    """How the cluster's Raft log relates to the one from which the backup was taken."""

    UNBROKEN = auto()
    """It is the same: a member has run ever since, or a recorded recovery has kept all of the backup's writes."""
    POSSIBLE = auto()
    """It may be the same. But every member has been stopped since, and may have got an older copy of its data."""
    OTHER = auto()
    """It is another log, or nothing is known about it."""


class Result(Enum):
    AGREES = auto()
    LACKS = auto()
    COMMON_ORIGIN = auto()
    """Old keys match, and nothing is known about the later ones."""
    NO_EVIDENCE = auto()
    NOT_ASKED = auto()


@dataclass(frozen=True)
class Comparison:
    result: Result
    reason: str = ""
    """Why `is_same_history` is false, in full sentences."""
    is_same_history: bool = False
    """Whatever the backup has and the cluster lacks, clients have changed or deleted. The keys alone cannot show that."""


@dataclass(frozen=True)
class _Page:
    """Some of the cluster's keys at some revision."""

    keys: Sequence[KeyValue]
    count: int
    """The number of these and all further keys."""
    current_revision: int


def compare(backup: Backup, get: Get, log: Log) -> Comparison:
    """Return whether the cluster continues the history of a backup."""
    try:
        return _compare(backup, get, log)
    except RemoteError as error:
        return Comparison(Result.NOT_ASKED, f"The keys could not be read on {error.host}: {error.found}")


def _compare(backup: Backup, get: Get, log: Log) -> Comparison:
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
    if _is_readable(backup):
        matches += _match_snapshot(backup, page.keys, _read_values(get, revision, _VALUES))
    if not all(matches):
        return Comparison(Result.LACKS, _DIFFERENT_KEYS)
    if log is Log.UNBROKEN:
        return Comparison(Result.AGREES, is_same_history=True)
    if comparison := _compare_last_writes(backup, get, log, revision, page):
        return comparison

    if log is Log.POSSIBLE:
        doubt = "Every member has been restarted since, and may have got an older copy of its data."
    else:
        doubt = "The cluster does not seem to have the same Raft log, so it may have been restored by hand."
    if matches:
        return Comparison(Result.COMMON_ORIGIN, f"Old keys match, but the backup's last writes were not found. {doubt}")
    return Comparison(Result.NO_EVIDENCE, f"No key that was read could be compared. {doubt}")


def _compare_last_writes(backup: Backup, get: Get, log: Log, revision: int, first: _Page) -> Comparison | None:
    """Return what the backup's last writes show, if anything. `first` was read at `revision`."""
    last = _find_last_writes(backup)
    if last is None:
        return None
    traces = find_traces(last, backup.manifest.revision, _list_keys(get, revision, first))
    if traces.has_foreign_write:
        return Comparison(Result.LACKS, _DIFFERENT_KEYS)
    if traces.last_write and _is_readable(backup):
        # A client that repeats its work after a restore writes the same keys at the same revisions.
        with_value = _read_values(get, revision, 1, start=_as_argument(traces.last_write.key))
        if not all(_match_snapshot(backup, (), with_value)):
            return Comparison(Result.LACKS, _DIFFERENT_KEYS)

    has_all_writes = traces.last_write is not None or not last.writes
    has_all_creations = traces.shared_up_to >= last.last_creation and not traces.has_outdated_key
    if log is Log.POSSIBLE and has_all_writes:
        return Comparison(Result.AGREES, is_same_history=True)
    if log is Log.POSSIBLE and has_all_creations:
        return _compare_updates(backup, _list_keys(get, revision, first))
    if has_all_writes:
        reason = "The cluster has its keys, but seems to have been restored. Users, leases and v2 data may differ."
        return Comparison(Result.AGREES, reason)
    return None


def _compare_updates(backup: Backup, keys: Iterator[KeyValue]) -> Comparison:
    """Compare every key with the snapshot. A copy from after the last creation may still lack later updates."""
    if _is_readable(backup) and not backup.damage(SNAPSHOT):
        with suppress(OSError, DataError):
            if has_missed_write(backup.snapshot, backup.manifest.revision, keys):
                return Comparison(Result.LACKS, _DIFFERENT_KEYS)
            return Comparison(Result.AGREES, is_same_history=True)
    reason = "Every member has been restarted since, and the snapshot cannot be read here to compare its last updates."
    return Comparison(Result.AGREES, reason)


def _is_readable(backup: Backup) -> bool:
    return backup.is_local and not backup.manifest.is_encrypted


def _find_last_writes(backup: Backup) -> LastWrites | None:
    if backup.manifest.last_writes is None and _is_readable(backup) and not backup.damage(SNAPSHOT):
        with suppress(OSError, DataError):
            return read_last_writes(backup.snapshot)
    return backup.manifest.last_writes


def _list_keys(get: Get, revision: int, page: _Page) -> Iterator[KeyValue]:
    """Yield the keys of a page and all later ones, some of them twice. Raises RemoteError.

    The listing ends early if a whole page of keys cannot be passed to etcdctl. The rest then yields no evidence.
    """
    yield from page.keys
    start = ""
    while page.keys and page.count > len(page.keys):
        following = _as_argument(page.keys[-1].key)
        if following <= start:
            return
        start = following
        page = _read_page(get, revision, _PAGE_KEYS, start=start)
        yield from page.keys


def _as_argument(key: bytes) -> str:
    """Return the longest start of a key that is plain text, and does not look like a flag."""
    return re.split(rb"^-|[^ -~]", key, maxsplit=1)[0].decode()


def _read_values(get: Get, revision: int, limit: int, start: str = "") -> Sequence[KeyValue]:
    try:
        return _read_page(get, revision, limit, values=True, start=start).keys
    except RemoteError:  # The answer may be too large, or a compaction may have run meanwhile.
        return ()


def _read_page(get: Get, revision: int, limit: int, *, values: bool = False, start: str = "") -> _Page:
    """Read the first keys from `start` on. Revision 0 is the present one. Raises RemoteError."""
    flags = [f"--rev={revision}", f"--limit={limit}", f"--keys-only={str(not values).lower()}", "--write-out=json"]
    output = get([start, "--from-key", *flags])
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
    except ValueError, KeyError:
        raise RemoteError("the member", expected="keys", found="etcdctl's output is not readable.", advice="") from None


def _match_landmarks(backup: Backup, keys: Sequence[KeyValue]) -> list[bool]:
    """Return for each key that is old enough whether the backup has it."""
    landmarks = backup.manifest.landmarks
    if landmarks is None and _is_readable(backup) and not backup.damage(SNAPSHOT):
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
                    elif not written or len(written) < len(records):  # Or else the write began on an unread page.
                        matches.append(False)
    except OSError, DataError:
        return []
    if not all(matches) and backup.damage(SNAPSHOT):
        return []
    return matches


def _is_record_of(record: bytes, key: KeyValue, *, has_value: bool) -> bool:
    stored = KeyValue.of(record)
    return key == replace(stored, lease=0, value=stored.value if has_value else b"")
