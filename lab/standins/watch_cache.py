"""The fake API server's watch cache for one resource, from which lists and watches are served.

It reproduces this behaviour of Kubernetes 1.11 (storage/cacher.go and watch_cache.go):
- one list fills it, and one etcd watch updates it. That watch resumes from the last revision seen. If etcd's revision
  went back, neither the cache nor its clients get events until etcd passes that revision again;
- a watch from resourceVersion=0, or without one, starts with an ADDED event for each cached object;
- a watch from another revision starts with the events since then if they are among the last 100, and otherwise with an
  ERROR, 410 `too old resource version`. A watch from a future revision waits for it;
- a relist ends every watch.
"""

from __future__ import annotations

import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parent))
from etcd_gateway import Etcd, EtcdError, decode  # type: ignore[import-not-found]

CAPACITY = 100
"""The number of events kept, like --default-watch-cache-size."""


@dataclass(frozen=True)
class Event:
    """A change to one key. For DELETED, `value` is the last value it had."""

    type: str
    key: str
    value: str
    revision: int


class ExpiredError(Exception):
    """A watch starts at a revision whose events are no longer cached."""


class Cache:
    """The objects under a prefix, as key → (value, revision), and the latest events."""

    def __init__(self, etcd: Etcd, prefix: str) -> None:
        self._etcd, self._prefix = etcd, prefix
        self._changed = threading.Condition()
        self._events: deque[Event] = deque(maxlen=CAPACITY)
        self._complete = 0  # every event after this revision is kept
        self._lists = 0
        self.objects: dict[str, tuple[str, int]] = {}
        self.revision = 0
        self.filled = False

    def keep(self) -> None:
        """List once, then watch forever. Relist only if etcd reports that the revision was compacted."""
        while True:
            try:
                if not self.filled:
                    self._fill(*self._etcd.below(self._prefix))
                for events in self._etcd.watch(self._prefix, self.revision + 1):
                    self.take(events)
            except EtcdError as error:
                self.filled = self.filled and "compacted" not in str(error)
            time.sleep(0.5)

    def _fill(self, pairs: list[dict[str, Any]], revision: int) -> None:
        with self._changed:
            self.objects = {decode(kv["key"]): entry(kv) for kv in pairs}
            self.revision = self._complete = revision
            self._events.clear()
            self._lists += 1
            self.filled = True
            self._changed.notify_all()

    def take(self, events: list[dict[str, Any]]) -> None:
        """Apply events from etcd."""
        with self._changed:
            for event in events:
                self._take(event)
            self._changed.notify_all()

    def _take(self, event: dict[str, Any]) -> None:
        kv = event["kv"]
        key, revision = decode(kv["key"]), int(kv["mod_revision"])
        self.revision = max(self.revision, revision)
        if event.get("type") != "DELETE":
            kind = "MODIFIED" if key in self.objects else "ADDED"
            self.objects[key] = entry(kv)
        elif key in self.objects:
            kind = "DELETED"
        else:
            return
        value = self.objects.pop(key)[0] if kind == "DELETED" else self.objects[key][0]
        if len(self._events) == CAPACITY:
            self._complete = self._events[0].revision
        self._events.append(Event(kind, key, value, revision))

    def watch(self, after: int, seconds: float) -> Iterator[Event]:
        """Yield the events after a revision for a client's watch, for up to `seconds`. Raises ExpiredError."""
        end = time.monotonic() + seconds
        with self._changed:
            self._changed.wait_for(lambda: self.filled, seconds)
            first = [Event("ADDED", key, *self.objects[key]) for key in sorted(self.objects)] if after == 0 else []
            if 0 < after < self._complete:
                raise ExpiredError(f"too old resource version: {after} ({self._complete})")
            seen, lists = after or self.revision, self._lists
        yield from first
        while time.monotonic() < end:
            with self._changed:
                if self._lists != lists:
                    return
                new = [event for event in self._events if event.revision > seen]
                if not new:
                    self._changed.wait(max(0.0, end - time.monotonic()))
            for event in new:
                yield event
                seen = event.revision


def entry(kv: dict[str, Any]) -> tuple[str, int]:
    """Return the value and revision of a key in a gateway response."""
    return decode(kv.get("value", "")), int(kv["mod_revision"])
