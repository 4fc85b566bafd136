"""Compare a removed member with the survivor: both revisions, and counts of differing keys."""

from __future__ import annotations

import base64
import gzip
import json
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.engine import stale_members
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.stale_members import compare_stale_member
from requorum.etcd.storage.backend import KeyDigest, key_digests
from requorum.facts.host import HostFacts
from requorum.facts.shell import PROBE
from requorum.remote import RemoteError
from tests.unit.builders import data, emptied, name, stopped
from tests.unit.facts.samples import Sample

KEPT = "Its data is kept in a separate directory."
OLD = stopped(1, data(1))
Keys = dict[str, tuple[int, str]]
"""Each key with its modification revision and its value."""


class Host:
    """A host from which one prepared file or error is fetched."""

    def __init__(self, content: bytes = b"", error: RemoteError | None = None) -> None:
        self.content, self.error, self.asked = content, error, list[str]()

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        self.asked.append(script)
        if self.error:
            raise self.error
        to.write_bytes(self.content)
        return ""


def listed(keys: Keys) -> bytes:
    """Return the keys as `etcdctl get -w json` prints them."""
    coded = {key: [base64.b64encode(one.encode()).decode() for one in (key, value)] for key, (_, value) in keys.items()}
    kvs = [{"key": coded[key][0], "mod_revision": keys[key][0], "value": coded[key][1]} for key in keys]
    return json.dumps({"kvs": kvs} if kvs else {}).encode()


def compare(old: HostFacts, survivor: Host, *, now: int, database: bytes = b"") -> str:
    """Return the comparison of a removed member on host 1 with the survivor on host 0, which is at revision `now`."""
    remotes = {name(0): survivor, name(1): Host(gzip.compress(database))}
    run, member = SimpleNamespace(remotes=remotes), SimpleNamespace(name=name(1), surveyed=old)
    forced = SimpleNamespace(name=name(0), revision=lambda: now, log_advice="Check the log.")
    return compare_stale_member(cast("Cluster", SimpleNamespace(survivor=forced, run=run)), cast("EtcdMember", member))


@pytest.fixture
def theirs(monkeypatch: pytest.MonkeyPatch) -> Keys:
    """Return the keys in the removed member's database, which is at revision 50."""
    keys: Keys = {"a": (2, "1"), "b": (3, "2"), f"{PROBE}/etcd-1": (4, "x")}

    def read(*_: object) -> tuple[dict[bytes, KeyDigest], int]:
        return {key.encode(): (at, sha256(value.encode()).digest()) for key, (at, value) in keys.items()}, 50

    monkeypatch.setattr(stale_members, "_digests_on_disk", read)
    return keys


def test_a_member_without_writes_of_its_own_does_not_differ(theirs: Keys) -> None:
    """The survivor has moved on, so it is read at the removed member's revision. Requorum's test keys are ignored."""
    survivor = Host(listed({"a": (2, "1"), "b": (3, "2")}))
    report = compare(OLD, survivor, now=70)
    assert report == "The removed member is at revision 50, the survivor at 70. No key differs at revision 50."
    assert "--rev=50 " in survivor.asked[0]


def test_a_member_that_is_ahead_is_compared_at_the_survivors_revision(theirs: Keys) -> None:
    theirs.update({"only here": (49, "3"), "d": (50, "new")})
    survivor = Host(listed({"a": (2, "1"), "b": (3, "2"), "d": (40, "old"), "only there": (41, "4")}))
    assert compare(OLD, survivor, now=41) == (
        "The removed member is at revision 50, the survivor at 41. 3 keys differ: 1 only on etcd-1.example.com, "
        f"1 only on etcd-0.example.com, 1 with different values. Nothing is merged. {KEPT}"
    )
    assert "--rev=41 " in survivor.asked[0]


def test_different_values_at_the_same_revision_differ(theirs: Keys) -> None:
    report = compare(OLD, Host(listed({"a": (2, "1"), "b": (3, "another")})), now=50)
    assert "0 only on etcd-1.example.com, 0 only on etcd-0.example.com, 1 with different values" in report


def test_the_database_of_a_real_member_is_read() -> None:
    database = Sample("3.4.23").db("m0")
    keys, revision = key_digests(database)
    report = compare(OLD, Host(listed({})), now=7, database=database)
    assert report.startswith(
        f"The removed member is at revision {revision}, the survivor at 7. {len(keys)} keys differ: {len(keys)} only"
    )


def test_a_failed_comparison_is_reported(theirs: Keys) -> None:
    gone = RemoteError(name(0), expected="its keys", found="mvcc: required revision has been compacted", advice="")
    assert compare(OLD, Host(error=gone), now=70) == (
        "The removed member cannot be compared with etcd-0.example.com: "
        f"revision 50 has been compacted on the survivor. {KEPT}"
    )
    assert "cannot be compared with" in compare(OLD, Host(b"no JSON"), now=70)


def test_a_damaged_database_is_reported() -> None:
    report = compare(OLD, Host(), now=70, database=b"nothing of bbolt's" * 1000)
    assert report.startswith("The removed member cannot be compared with etcd-0.example.com: ")


def test_a_member_without_data_has_nothing_to_compare() -> None:
    assert compare(emptied(1), Host(), now=70) == f"The removed member has no readable database. {KEPT}"
    unwritten = stopped(1, data(1, unwritten=True))
    assert compare(unwritten, Host(), now=70).startswith("The removed member contains no data.")
