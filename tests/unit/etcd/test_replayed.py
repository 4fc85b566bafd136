"""Comparing a sandbox etcd's changes with the model. tests/real_etcd/test_trial.py does this with real etcd."""

import base64
import json
from dataclasses import replace

import pytest

from requorum.etcd.storage import replayed
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.replayed import PendingWrites, pending_writes
from tests.unit.etcd.request_writer import compaction, deletion, entries, put, request, revoke
from tests.unit.hosts.facts.samples import Sample

DB = replace(read_image(Sample("3.4.23").db("m0")), revision=10, consistent_index=0, alarms=())


def pending(*requests: bytes) -> PendingWrites | None:
    return pending_writes(DB, entries(*requests), len(requests), "3.4.23")


def item(key: bytes, changed: int, version: int = 0, created: int = 0, lease: int = 0) -> dict[str, object]:
    name = base64.b64encode(key).decode()
    return {"key": name, "mod_revision": changed, "version": version, "create_revision": created, "lease": lease}


def output(revision: int, *events: object) -> str:
    return f"{json.dumps({'header': {'revision': revision}})}\n{json.dumps({'Events': events})}\n"


WRITTEN = {"kv": item(b"a", 11, 2, 5), "prev_kv": item(b"a", 5, 1, 5)}


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (output(11, WRITTEN), ""),
        (output(12, WRITTEN, {"type": 1, "kv": item(b"b", 12), "prev_kv": item(b"b", 3, 1, 3, lease=7)}), ""),
        (output(12, WRITTEN, {"type": 1, "kv": item(b"b", 12), "prev_kv": item(b"b", 3, 1, 3)}), "b is missing"),
        (output(11, WRITTEN, {"kv": item(b"other", 11, 1, 11)}), "other is unexpected"),
        (output(12, WRITTEN, {"kv": item(b"a", 12, 3, 5), "prev_kv": WRITTEN["kv"]}), "the key a has"),
        (output(10), "the revision is 10, 11 was predicted"),
    ],
    ids=["as predicted", "a lease expired", "a key vanished", "another key", "applied twice", "not applied"],
)
def test_differences(answer: str, expected: str) -> None:
    writes = pending(put(b"a"))
    assert writes is not None
    found = "\n".join(writes.differences(answer))
    assert (expected in found, bool(found)) == (True, bool(expected))


@pytest.mark.parametrize("answer", ["", "{}", output(12, WRITTEN), output(12, {"kv": item(b"a", 12, 1, 12)})])
def test_an_incomplete_answer_is_an_error(answer: str) -> None:
    writes = pending(put(b"a"))
    assert writes is not None
    with pytest.raises(ValueError, match="expected"):
        writes.differences(answer)


def test_reads_fit_in_transactions_and_no_value_is_shown() -> None:
    writes = pending(put(b"a", b"secret"), *(deletion(b"%d" % n) for n in range(200)))
    assert writes is not None
    assert [one.count("get ") for one in writes.reads] == [128, 72]
    assert "secret" not in repr(writes)


def test_cases_that_need_the_whole_database(monkeypatch: pytest.MonkeyPatch) -> None:
    assert pending(put(b"a"), compaction(10)) is not None
    assert pending(put(b"a"), compaction(11)) is None
    assert pending(request(1000, b"")) is None, "auth enable"
    assert pending(revoke(-7)) is None
    monkeypatch.setattr(replayed, "MAX_BYTES", 10_000)
    assert pending(put(b"a", bytes(10_000))) is None
