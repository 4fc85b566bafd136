"""Verify that running members have exactly the snapshot's keys, with their revisions, values and leases. Changes nothing.

A member hashes its own records, and the same hash is computed from the file, so no value has to leave the host. That hash
is missing in etcd 3.2, and differs after some compactions. The member then lists its keys in pages, and the host hashes
each page. Only a page that differs from the file is fetched.
"""

from __future__ import annotations

import base64
import hashlib
import json
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cached_property
from itertools import islice

from requorum.diagnosis.capacity import LOAD_BYTES_PER_SECOND
from requorum.engine.cluster import Cluster
from requorum.engine.snapshot_file import SnapshotError, open_store
from requorum.engine.snapshot_upload import DIGEST
from requorum.engine.survey import UnexpectedOutputError
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.snapshot_store import KeyValue, SnapshotStore, with_bump_record
from requorum.facts.api import hash_command, parse_hash
from requorum.facts.shell import CTL
from requorum.problems import Problem
from requorum.remote import Remote, harmless

PAGE_BYTES = 8 << 20
"""How much of the snapshot one request covers."""
_KEY_OVERHEAD = 100
_KEYS_SHOWN = 10
_COMPACTED, _FUTURE = "revision has been compacted", "future revision"

Findings = tuple[list[Problem], list[str]]


def compare_with_snapshot(cluster: Cluster, hosts: Sequence[str]) -> Findings:
    """Compare the members on these hosts with the run's snapshot, all at once. Clients may already be writing.

    Returns:
        A problem for each member that differs, and notes for the report. Raises RemoteError.
    """
    run, restore = cluster.run, cluster.marker.restore
    if run.snapshot is None:
        raise RuntimeError("this run has no snapshot")
    remotes = {name: run.remotes[name] for name in hosts}
    hashing = {name for name in hosts if run.reached[name].supports_hash}
    try:
        return compare_members(run.snapshot, restore.bump if restore else 0, remotes, hashing)
    except SnapshotError as error:
        return [error.problem], []


def compare_members(snapshot: Snapshot, bump: int, remotes: Mapping[str, Remote], hashing: set[str]) -> Findings:
    """Compare members that were restored with this bump. Those in `hashing` have `endpoint hashkv`.

    Raises SnapshotError and RemoteError.
    """
    with open_store(snapshot) as store, ThreadPoolExecutor(max_workers=max(1, len(remotes))) as pool:
        expected = _Expected(snapshot, store, bump)
        found = list(pool.map(lambda name: _Member(remotes[name], expected).compare(name in hashing), remotes))
    problems = [problem for problems, _ in found for problem in problems]
    notes = [note for _, notes in found for note in notes]
    if not problems and not notes:
        notes = [f"Every member has the snapshot's {snapshot.key_count} keys, with the same values and revisions."]
    return problems, notes


@dataclass(frozen=True, slots=True)
class _Page:
    """The snapshot's keys from `start` up to, but not including, `end`. An empty bound is no bound."""

    start: bytes
    end: bytes
    keys: Sequence[bytes]


class _Expected:
    """What the members must have. The pages are computed only if a member needs them, and only once."""

    def __init__(self, snapshot: Snapshot, store: SnapshotStore, bump: int) -> None:
        self.snapshot, self.store = snapshot, store
        self.revision = snapshot.last_record + bump if bump else snapshot.revision
        """The first revision of the restored cluster. After a bump, no older one can be read."""
        bumped = with_bump_record(snapshot.live_hash, self.revision)
        self.hashes = {bumped} if bump else {snapshot.records_hash, snapshot.live_hash}
        self._lock = threading.Lock()

    def pages(self) -> list[tuple[_Page, int, str]]:
        """Return each page, with the length and SHA-256 of the end of etcdctl's output for it."""
        with self._lock:
            return self._pages

    @cached_property
    def _pages(self) -> list[tuple[_Page, int, str]]:
        texts = ((page, _as_etcdctl_prints(map(self.store.get, page.keys))) for page in _split(self.store.sizes()))
        return [(page, len(text), hashlib.sha256(text).hexdigest()) for page, text in texts]


def _split(sizes: Iterable[tuple[bytes, int]]) -> Iterator[_Page]:
    """Split all possible keys into pages. The first has only those that begin with NUL, and usually none.

    The bounds become arguments of etcdctl, so they cannot contain NUL.
    """
    keys: list[bytes] = []
    start, used = b"", 0
    for key, size in sizes:
        if not start and key[0]:
            yield _Page(start, b"\x01", keys)
            start, keys, used = b"\x01", [], 0
        if used >= PAGE_BYTES and (bound := key.partition(b"\0")[0]) > keys[-1]:
            yield _Page(start, bound, keys)
            start, keys, used = bound, [], 0
        keys.append(key)
        used += size + _KEY_OVERHEAD
    if not start:
        yield _Page(start, b"\x01", keys)
        start, keys = b"\x01", []
    yield _Page(start, b"", keys)


def _as_etcdctl_prints(keys: Iterable[KeyValue]) -> bytes:
    """Return what follows the header in the output of `etcdctl get -w json`. It cannot be the end of any other list."""
    items = [
        b'{"key":"%s","create_revision":%d,"mod_revision":%d,"version":%d%s%s}'
        % (
            base64.b64encode(one.key),
            one.create_revision,
            one.mod_revision,
            one.version,
            b',"value":"%s"' % base64.b64encode(one.value) if one.value else b"",
            b',"lease":%d' % one.lease if one.lease else b"",
        )
        for one in keys
    ]
    return b'},"kvs":[%s],"count":%d}\n' % (b",".join(items), len(items)) if items else b"}}\n"


_GET = f"""{CTL}{DIGEST}
set -o pipefail
PATIENCE=300s
next_page() {{ IFS= read -rd '' from && IFS= read -rd '' to && IFS= read -rd '' length; }}
get() {{  # prints the keys from $from up to $to
  if [ -n "$to" ]; then ctl get "$@" -w json -- "$from" "$to"; else ctl get "$@" --from-key -w json -- "$from"; fi
}} < /dev/null
"""
"""The bounds are keys, so they are sent on standard input, which the journal does not record."""


@dataclass(frozen=True)
class _Member:
    remote: Remote
    expected: _Expected

    def compare(self, has_hashkv: bool) -> Findings:
        revision = self.expected.revision
        if has_hashkv and self._has_same_hash():
            return [], []
        try:
            return self._problems(list(islice(self._differences(revision), _KEYS_SHOWN + 1))), []
        except UnexpectedOutputError as error:
            if _FUTURE in error.found:
                return self._problems([f"every key: the member has not reached revision {revision}"]), []
            if _COMPACTED not in error.found:
                raise
        return self._compare_current()

    def _has_same_hash(self) -> bool:
        result = self.remote.run(harmless(hash_command(self.expected.revision, of_keys=False)), seconds=150)
        try:
            return result.exit == 0 and parse_hash(result.stdout).value in self.expected.hashes
        except ValueError:
            return False

    def _differences(self, revision: int) -> Iterator[str]:
        for key, saved, served in self._differing_keys(revision):
            yield _describe(key, saved, served)

    def _compare_current(self) -> Findings:
        """Compare what has not been written since the restore, because a client has compacted the history."""
        differences: list[str] = []
        changed, first = 0, self.expected.revision
        for key, saved, served in self._differing_keys(0):
            if served is None or served.mod_revision > first:
                changed += saved is not None
            elif len(differences) <= _KEYS_SHOWN:
                differences.append(_describe(key, saved, served))
        note = (
            f"A client has compacted revision {first}, so {self.remote.name} was compared as it is now. "
            f"{changed} of the snapshot's {self.expected.snapshot.key_count} keys were not compared, "
            "because they have been rewritten or are gone."
        )
        return self._problems(differences), [note]

    def _differing_keys(self, revision: int) -> Iterator[tuple[bytes, KeyValue | None, KeyValue | None]]:
        """Yield each key that differs at a revision (0 for the current one), as saved and as served."""
        (first, _, _), *pages = self.expected.pages()
        bounds = b"".join(b"%s\0%s\0%d\0" % (page.start, page.end, length) for page, length, _ in pages)
        script = f'while next_page; do get --rev={revision} | tail -c "$length" | digest || exit 1; done'
        found = self._run(script, bounds, self.expected.snapshot.size).split()
        if len(found) != len(pages):
            raise self._unexpected(f"{len(found)} hashes for {len(pages)} pages")
        differing = (page for (page, _, digest), served in zip(pages, found, strict=True) if served != digest)
        for page in (first, *differing):
            served_keys = self._fetch(page, revision)
            saved_keys = {key: self.expected.store.get(key) for key in page.keys}
            for key in sorted(saved_keys.keys() | served_keys.keys()):
                if saved_keys.get(key) != served_keys.get(key):
                    yield key, saved_keys.get(key), served_keys.get(key)

    def _fetch(self, page: _Page, revision: int) -> dict[bytes, KeyValue]:
        # etcdctl accepts an empty first key only with --from-key, so a limit ends the first page.
        end, limit = (page.end, 0) if page.start else (b"", len(page.keys) + 1)
        script = f"next_page && get --rev={revision} --limit={limit}"
        output = self._run(script, b"%s\0%s\0\0" % (page.start, end), PAGE_BYTES)
        try:
            served = [
                KeyValue(
                    base64.b64decode(one["key"]),
                    one["create_revision"],
                    one["mod_revision"],
                    one["version"],
                    base64.b64decode(one.get("value", "")),
                    one.get("lease", 0),
                )
                for one in json.loads(output).get("kvs", ())
            ]
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise self._unexpected(f"{len(output)} characters of other output ({type(error).__name__})") from None
        return {one.key: one for one in served if not page.end or one.key < page.end}

    def _run(self, script: str, stdin: bytes, size: int) -> str:
        result = self.remote.run(_GET + script, stdin=stdin, seconds=330 + 5 * size // LOAD_BYTES_PER_SECOND)
        if result.exit != 0:
            raise self._unexpected(result.stderr.strip().rpartition("\n")[2] or f"exit code {result.exit}")
        return result.stdout

    def _unexpected(self, found: str) -> UnexpectedOutputError:
        advice = "Check etcd's service log, then rerun."
        return UnexpectedOutputError(self.remote.name, expected="the member's keys", found=found, advice=advice)

    def _problems(self, differences: Sequence[str]) -> list[Problem]:
        if not differences:
            return []
        lines = [*differences[:_KEYS_SHOWN], *["and more"] * (len(differences) > _KEYS_SHOWN)]
        summary = "\n".join([f"The member's keys differ from the snapshot {self.expected.snapshot.label}:", *lines])
        remedy = "Keep clients away from this member. Check its disk (dmesg), and that etcd uses the configured data directory."
        return [Problem("member-differs-from-snapshot", self.remote.name, summary, remedy)]


def _describe(key: bytes, saved: KeyValue | None, served: KeyValue | None) -> str:
    """Describe a difference without showing a value."""
    name = key.decode(errors="backslashreplace")
    if saved is None or served is None:
        return f"{name}: {'missing' if saved else 'not in the snapshot'}"
    if saved.mod_revision != served.mod_revision:
        return f"{name}: revision {served.mod_revision} instead of {saved.mod_revision}"
    return f"{name}: another {'value' if saved.value != served.value else 'version or lease'}"
