"""Compare a running member with a database on the control node, key by key. Changes nothing.

The member lists its keys in pages, and its host hashes each page. Only a page that differs from the file is fetched.
"""

import base64
import hashlib
import json
import threading
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import islice, pairwise

from requorum.common import progress
from requorum.hosts.changes.backup import DIGEST
from requorum.hosts.facts.bump import ForcedCopy
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state import key_pages
from requorum.hosts.survey.comparisons.hashes import COMPACTED
from requorum.hosts.survey.errors import unexpected_answer
from requorum.offline.backups.key_store import KeyValue, SnapshotStore
from requorum.remote import Remote, UnexpectedOutputError

KEYS_SHOWN = 10
FUTURE = "future revision"
_EXPECTED = "the member's keys"
_KEY_OVERHEAD = 100
_PAGES_PER_COMMAND = 32

_GET = f"""{CTL}{DIGEST}
set -o pipefail
PATIENCE=300s
next_page() {{ IFS= read -rd '' from && IFS= read -rd '' to && IFS= read -rd '' length; }}
get() {{  # prints the keys from $from up to $to
  if [ -n "$to" ]; then ctl get "$@" -w json -- "$from" "$to"; else ctl get "$@" --from-key -w json -- "$from"; fi
}} < /dev/null
"""
"""The bounds are keys, so they are sent on standard input, which the journal does not record."""

Difference = tuple[bytes, KeyValue | None, KeyValue | None]
"""A key, as saved and as served."""


@dataclass(frozen=True, slots=True)
class _Page:
    """The keys from `start` up to, but not including, `end`. An empty bound is no bound."""

    start: bytes
    end: bytes
    length: int
    """The length of the end of etcdctl's output for these keys."""
    digest: str


class SavedKeys:
    """The keys in a database, in pages. These are computed only if a member needs them, and only once."""

    def __init__(self, store: SnapshotStore, bounds: Iterable[bytes] = ()) -> None:
        """`bounds` are those of the member's own pages, which keep a page small even if the member has other keys."""
        self.store, self._bounds = store, bounds
        self.page_bytes = key_pages.page_bytes(store.db.size)
        self._lock = threading.Lock()

    def pages(self) -> list[_Page]:
        """Return pages that cover all possible keys. The first has only those that begin with NUL, and usually none."""
        with self._lock:
            return self._pages

    @cached_property
    def _pages(self) -> list[_Page]:
        # The bounds become arguments of etcdctl, so they cannot contain NUL.
        starts = {b"", b"\x01", *(key.partition(b"\0")[0] for key in (*self._bounds, *self._own_bounds()))}
        pages = []
        with progress.task("Hash the saved keys", total=len(starts), unit="pages") as task:
            for start, end in pairwise([*sorted(starts), b""]):
                text = _as_etcdctl_prints(self.store.between(start, end))
                pages.append(_Page(start, end, len(text), hashlib.sha256(text).hexdigest()))
                task.advance(1)
        return pages

    def _own_bounds(self) -> Iterator[bytes]:
        used = 0
        for key, size in self.store.sizes():
            if used >= self.page_bytes:
                yield key
                used = 0
            used += size + _KEY_OVERHEAD


@dataclass(frozen=True)
class KeyComparison:
    """One member and the saved keys. Every method raises UnexpectedOutputError if etcd does not list its keys."""

    remote: Remote
    saved: SavedKeys
    source: str
    """What the messages call the database, such as "snapshot"."""
    copy: ForcedCopy | None = None
    """The writes that the member has in addition to the saved keys. They are no differences."""

    def describe(self, revision: int) -> tuple[list[str], int | None]:
        """Describe the first keys that differ at a revision.

        If the revision has been compacted, only the keys that were not written since are compared. The second result is
        then the number of saved keys that were left out, and otherwise None.
        """
        left_out = None
        try:
            differing = list(islice(self.differences(revision), KEYS_SHOWN + 1))
        except UnexpectedOutputError as error:
            if FUTURE in error.found:
                return [f"every key: the member has not reached revision {revision}"], None
            if COMPACTED not in error.found:
                raise
            differing, left_out = [], 0
            for key, saved, served in self.differences(0):
                if served is None or served.mod_revision > revision:
                    left_out += saved is not None
                elif len(differing) <= KEYS_SHOWN:
                    differing.append((key, saved, served))
        return [*map(self._describe, differing[:KEYS_SHOWN]), *["and more"] * (len(differing) > KEYS_SHOWN)], left_out

    def differences(self, revision: int) -> Iterator[Difference]:
        """Yield each key that differs at a revision (0 for the current one)."""
        first, *pages = self.saved.pages()
        yield from self._differences_in(first, revision)
        script = f'while next_page; do get --rev={revision} | tail -c "$length" | digest || exit 1; done'
        with progress.task("Compare the keys", self.remote.name, len(pages), unit="pages") as task:
            for at in range(0, len(pages), _PAGES_PER_COMMAND):
                batch = pages[at : at + _PAGES_PER_COMMAND]
                bounds = [(page.start, page.end, page.length) for page in batch]
                digests = _run(self.remote, script, bounds, self.saved.page_bytes).split()
                if len(digests) != len(batch):
                    raise unexpected_answer(self.remote, _EXPECTED, f"{len(digests)} hashes for {len(batch)} pages")
                for page, digest in zip(batch, digests, strict=True):
                    if digest != page.digest:
                        yield from self._differences_in(page, revision)
                    task.advance(1)

    def _differences_in(self, page: _Page, revision: int) -> Iterator[Difference]:
        saved = {record.key: record for record in self.saved.store.between(page.start, page.end)}
        # etcdctl accepts an empty first key only with --from-key, so a limit ends the first page.
        end, limit = (page.end, 0) if page.start else (b"", len(saved) + 1)
        listed = _list_keys(self.remote, (page.start, end), revision, limit, self.saved.page_bytes)
        served = {record.key: record for record in listed if not page.end or record.key < page.end}
        for key in sorted(saved.keys() | served.keys()):
            if saved.get(key) != served.get(key) and not self._was_written(key, saved.get(key), served.get(key)):
                yield key, saved.get(key), served.get(key)

    def _was_written(self, key: bytes, saved: KeyValue | None, served: KeyValue | None) -> bool:
        copy = self.copy
        if copy is None or (served is not None and served.mod_revision <= copy.base):
            return False
        may_have_expired = served is None and saved is not None and saved.lease != 0 and copy.saved > copy.served
        return key in copy.written or not copy.lists_writes or may_have_expired

    def _describe(self, difference: Difference) -> str:
        """Describe a difference without showing a value."""
        key, saved, served = difference
        name = key.decode(errors="backslashreplace")
        if saved is None or served is None:
            return f"{name}: {'missing' if saved else f'not in the {self.source}'}"
        if saved.mod_revision != served.mod_revision:
            return f"{name}: revision {served.mod_revision} instead of {saved.mod_revision}"
        return f"{name}: another {'value' if saved.value != served.value else 'version or lease'}"


def served_keys(remote: Remote, bounds: Iterable[bytes], revision: int) -> Iterator[KeyValue]:
    """Yield every key of a member at a revision, in the pages that begin at `bounds`. Raises UnexpectedOutputError."""
    size, limit = key_pages.LARGEST_PAGE, 1
    while True:  # Only a limit can end the page of the keys that begin with NUL.
        first = [record for record in _list_keys(remote, (b"", b""), revision, limit, size) if record.key < b"\x01"]
        if len(first) < limit:
            break
        limit *= 8
    yield from first
    starts = {b"\x01", *(key.partition(b"\0")[0] for key in bounds)} - {b""}
    for page in pairwise([*sorted(starts), b""]):
        yield from _list_keys(remote, page, revision, 0, size)


def _list_keys(
    remote: Remote, bounds: tuple[bytes, bytes], revision: int, limit: int, page_bytes: int
) -> list[KeyValue]:
    output = _run(remote, f"next_page && get --rev={revision} --limit={limit}", [(*bounds, 0)], page_bytes)
    try:
        return [
            KeyValue(
                base64.b64decode(record["key"]),
                record["create_revision"],
                record["mod_revision"],
                record["version"],
                base64.b64decode(record.get("value", "")),
                record.get("lease", 0),
            )
            for record in json.loads(output).get("kvs", ())
        ]
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise unexpected_answer(
            remote, _EXPECTED, f"{len(output)} characters of other output ({type(error).__name__})"
        ) from None


def _run(remote: Remote, script: str, pages: list[tuple[bytes, bytes, int]], page_bytes: int) -> str:
    stdin = b"".join(b"%s\0%s\0%d\0" % page for page in pages)
    seconds = progress.seconds_for(5 * len(pages) * page_bytes, base=330)
    result = remote.run(_GET + script, stdin=stdin, seconds=seconds)
    if result.exit != 0:
        raise unexpected_answer(remote, _EXPECTED, result.stderr.strip() or f"exit code {result.exit}")
    return result.stdout


def _as_etcdctl_prints(keys: Iterable[KeyValue]) -> bytes:
    """Return what follows the header in the output of `etcdctl get -w json`. It cannot be the end of any other list."""
    items = [
        b'{"key":"%s","create_revision":%d,"mod_revision":%d,"version":%d%s%s}'
        % (
            base64.b64encode(record.key),
            record.create_revision,
            record.mod_revision,
            record.version,
            b',"value":"%s"' % base64.b64encode(record.value) if record.value else b"",
            b',"lease":%d' % record.lease if record.lease else b"",
        )
        for record in keys
    ]
    return b'},"kvs":[%s],"count":%d}\n' % (b",".join(items), len(items)) if items else b"}}\n"
