"""A log that only founds a cluster, and one that holds a write."""

from __future__ import annotations

from datetime import datetime, timezone

import pytest

from requorum.etcd.storage.bootstrap import EVERY, BootstrapDetector
from tests.unit.etcd.wal_writer import FIRST, Writer, field, number, read_log
from tests.unit.facts.samples import VERSIONS, Sample


def text(tag: int, value: bytes) -> bytes:
    return number(tag << 3 | 2) + number(len(value)) + value


ADD = field(1, 1) + field(3, 7)
PUBLISH_V2 = field(1, 9) + text(2, b"PUT") + text(3, b"/0/members/7/attributes") + text(4, b"{}")
PUBLISH_V3 = text(100, field(1, 9)) + text(1301, field(1, 7))
VERSION = text(100, field(1, 9)) + text(1300, b"3.5.0")
PUT = text(100, field(1, 9)) + text(4, text(1, b"key") + text(2, b"value"))
VERSION_V2 = field(1, 9) + text(2, b"PUT") + text(3, b"/0/version") + text(4, b"3.3.0")
SYNC_V2 = field(1, 9) + text(2, b"SYNC")
READ_V2 = field(1, 9) + text(2, b"GET") + text(3, b"/1/app/key")
PUT_V2 = field(1, 9) + text(2, b"PUT") + text(3, b"/1/app/key") + text(4, b"value")
DELETE_V2 = field(1, 9) + text(2, b"DELETE") + text(3, b"/1/app/key")
ALARMS = text(100, field(1, 9)) + text(10, b"")
LEASE = field(1, 9) + text(8, field(1, 60))


def witnessed(*entries: bytes) -> BootstrapDetector:
    writer = Writer()
    writer.entry(1, 1, ADD, kind=1)
    for index, data in enumerate(entries, start=2):
        writer.entry(index, 2, data)
    writer.state(2, 1)
    found = BootstrapDetector()
    read_log([(FIRST, writer.content + bytes(4096))], found.see)
    return found


def test_what_an_emptied_host_writes_at_its_start() -> None:
    assert not witnessed(b"", PUBLISH_V2, VERSION_V2, SYNC_V2, READ_V2, VERSION, PUBLISH_V3).wrote


def test_who_asks_for_alarms_writes_nothing() -> None:
    """Etcd puts the question into the log; a survey asks it."""
    assert not witnessed(b"", PUBLISH_V2, ALARMS, ALARMS).wrote


@pytest.mark.parametrize("entry", [PUT, PUT_V2, DELETE_V2, LEASE, b"\x07 no message", text(5, b"")])
def test_what_may_be_a_write_counts(entry: bytes) -> None:
    assert witnessed(b"", PUBLISH_V2, entry).wrote


@pytest.mark.parametrize("version", VERSIONS)
def test_members_of_one_cluster_hold_the_same_entries(version: str) -> None:
    sample = Sample(version)
    found = {member: BootstrapDetector() for member in ("m0", "m1", "m2")}
    ends = [read_log(sample.segments(member), found[member].see).commit for member in found]
    assert all(one.wrote for one in found.values())
    committed = [{i: s for i, s in one.samples.items() if i <= min(ends)} for one in found.values()]
    assert committed[0] == committed[1] == committed[2]
    assert len(committed[0]) >= min(EVERY, min(ends))


@pytest.mark.parametrize("version", VERSIONS)
def test_when_the_etcds_of_a_log_had_started(version: str) -> None:
    """The same in every member's log; a cluster that is founded later tells a later start."""
    found = []
    for member in ("m0", "m1", "m2"):
        found.append(BootstrapDetector())
        read_log(Sample(version).segments(member), found[-1].see)
    [start] = {one.last_start for one in found}
    recorded = datetime.fromtimestamp(((1 << 40) + (start >> 8)) / 1000, timezone.utc)  # the 40 bits began anew in 2004
    assert recorded.year >= 2026


def test_what_tells_no_start() -> None:
    assert witnessed(b"", b"\x07 no message", text(100, b"\x07")).last_start == 0
    assert witnessed(PUBLISH_V2, b"", PUT).last_start == 9


def test_another_write_under_the_same_number() -> None:
    assert witnessed(b"", PUT).samples[3] != witnessed(b"", LEASE).samples[3]
    assert witnessed(b"", PUT).samples == witnessed(b"", PUT).samples
