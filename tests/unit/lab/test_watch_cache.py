"""The fake API server's watch cache, tested without etcd."""

import json
import threading
import time
from collections.abc import Iterator
from io import BufferedReader, BytesIO
from typing import Any

import pytest

from lab.standins.etcd_gateway import encode, values
from lab.standins.watch_cache import CAPACITY, Cache, Event, ExpiredError

BELOW = "/kubernetes.io/configmaps/"


def put(name: str, revision: int) -> dict[str, Any]:
    key = encode(f"{BELOW}default/{name}")
    return {"kv": {"key": key, "value": encode(f"{name} {revision}"), "mod_revision": str(revision)}}


def delete(name: str, revision: int) -> dict[str, Any]:
    return {**put(name, revision), "type": "DELETE"}


class FakeEtcd:
    """An etcd with fixed contents whose watch never returns. Tests pass events to the cache directly."""

    def __init__(self, *held: str, revision: int) -> None:
        self._held, self._revision = held, revision
        self.watched_from: list[int] = []

    def below(self, prefix: str) -> tuple[list[dict[str, Any]], int]:
        return [put(name, self._revision)["kv"] for name in self._held], self._revision

    def watch(self, prefix: str, start: int) -> Iterator[list[dict[str, Any]]]:
        self.watched_from.append(start)
        threading.Event().wait()
        yield []


@pytest.fixture
def cache() -> Cache:
    """A cache that contains `old`, at revision 7."""
    etcd = FakeEtcd("old", revision=7)
    cache = Cache(etcd, BELOW)
    threading.Thread(target=cache.keep, daemon=True).start()
    deadline = time.monotonic() + 5
    while not etcd.watched_from and time.monotonic() < deadline:
        time.sleep(0.01)
    assert etcd.watched_from == [8]
    return cache


def summarize(events: Iterator[Event]) -> list[tuple[str, str, int]]:
    return [(event.type, event.key.rpartition("/")[2], event.revision) for event in events]


def test_a_watch_from_zero_starts_with_the_cached_objects(cache: Cache) -> None:
    seen = cache.watch(0, 2)
    first = next(seen)
    assert first == Event("ADDED", f"{BELOW}default/old", "old 7", 7)
    cache.take([put("new", 9), put("old", 10)])
    cache.take([delete("new", 11), delete("unknown", 12)])
    assert summarize(seen) == [("ADDED", "new", 9), ("MODIFIED", "old", 10), ("DELETED", "new", 11)]


def test_a_watch_from_a_revision_returns_later_events(cache: Cache) -> None:
    cache.take([put("one", 9), put("two", 10)])
    assert summarize(cache.watch(9, 0.1)) == [("ADDED", "two", 10)]
    assert summarize(cache.watch(7, 0.1)) == [("ADDED", "one", 9), ("ADDED", "two", 10)]
    assert summarize(cache.watch(99, 0.1)) == []  # a future revision
    with pytest.raises(ExpiredError, match=r"too old resource version: 6 \(7\)"):
        next(cache.watch(6, 0.1))


def test_events_beyond_the_capacity_are_dropped(cache: Cache) -> None:
    cache.take([put("one", revision) for revision in range(8, 8 + CAPACITY + 1)])
    assert len(summarize(cache.watch(8, 0.1))) == CAPACITY
    with pytest.raises(ExpiredError, match=r"too old resource version: 7 \(8\)"):
        next(cache.watch(7, 0.1))


def test_a_relist_ends_every_watch(cache: Cache) -> None:
    began, seen = time.monotonic(), cache.watch(0, 30)
    next(seen)
    threading.Timer(0.1, cache._fill, ([put("fresh", 3)["kv"]], 3)).start()
    assert summarize(seen) == []
    assert time.monotonic() - began < 10
    assert summarize(cache.watch(0, 0.1)) == [("ADDED", "fresh", 3)]


CREATED = '{"result":{"header":{"revision":"1","raft_term":"2"},"created":true}}'
HAPPENED = '{"result":{"header":{"revision":"2"},"events":[{"kv":{"key":"Zm9v","mod_revision":"2","value":"YmFy"}}]}}'


@pytest.mark.parametrize("between", ["\n", ""])  # etcd 3.3 and later; 3.2
@pytest.mark.parametrize("size", [1, 7, 1000])
def test_an_etcd_stream_is_parsed_value_by_value(between: str, size: int) -> None:
    parts = BufferedReader(BytesIO((CREATED + between + HAPPENED + between).encode()), size)
    assert list(values(parts)) == [json.loads(CREATED), json.loads(HAPPENED)]
