"""Telling a freshly bootstrapped WAL from one that contains client writes."""

from datetime import UTC, datetime

import pytest

from requorum.etcd.storage.bootstrap import EVERY, BootstrapDetector
from tests.unit.etcd.wal_writer import FIRST, Writer, field, number, read_log
from tests.unit.hosts.facts.samples import VERSIONS, Sample

pytestmark = pytest.mark.slow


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


def detect(*entries: bytes) -> BootstrapDetector:
    writer = Writer()
    writer.entry(1, 1, ADD, kind=1)
    for index, data in enumerate(entries, start=2):
        writer.entry(index, 2, data)
    writer.state(2, 1)
    found = BootstrapDetector()
    read_log([(FIRST, writer.content + bytes(4096))], found.visit)
    return found


def test_bootstrap_entries_are_not_writes() -> None:
    assert not detect(b"", PUBLISH_V2, VERSION_V2, SYNC_V2, READ_V2, VERSION, PUBLISH_V3).wrote


def test_listing_alarms_is_not_a_write() -> None:
    """etcd adds the request to the WAL, and the survey makes such requests."""
    assert not detect(b"", PUBLISH_V2, ALARMS, ALARMS).wrote


@pytest.mark.parametrize("entry", [PUT, PUT_V2, DELETE_V2, LEASE, b"\x07 no message", text(5, b"")])
def test_possible_writes_count_as_writes(entry: bytes) -> None:
    assert detect(b"", PUBLISH_V2, entry).wrote


@pytest.mark.parametrize("version", VERSIONS)
def test_members_of_one_cluster_have_the_same_samples(version: str) -> None:
    sample = Sample(version)
    found = {member: BootstrapDetector() for member in ("m0", "m1", "m2")}
    ends = [read_log(sample.segments(member), found[member].visit).commit for member in found]
    assert all(one.wrote for one in found.values())
    committed = [{i: s for i, s in one.samples.items() if i <= min(ends)} for one in found.values()]
    assert committed[0] == committed[1] == committed[2]
    assert len(committed[0]) >= min(EVERY, min(ends))


@pytest.mark.parametrize("version", VERSIONS)
def test_process_start_is_read_from_request_ids(version: str) -> None:
    """It is the same in every member's WAL. A cluster that was bootstrapped later has a later start."""
    found = []
    for member in ("m0", "m1", "m2"):
        found.append(BootstrapDetector())
        read_log(Sample(version).segments(member), found[-1].visit)
    [start] = {one.last_start for one in found}
    recorded = datetime.fromtimestamp(((1 << 40) + (start >> 8)) / 1000, UTC)  # the 40-bit timestamp wrapped in 2004
    assert recorded.year >= 2026


def test_entries_without_a_request_id_give_no_start() -> None:
    assert detect(b"", b"\x07 no message", text(100, b"\x07")).last_start == 0
    assert detect(PUBLISH_V2, b"", PUT).last_start == 9


def test_different_write_at_the_same_index_has_a_different_sample() -> None:
    assert detect(b"", PUT).samples[3] != detect(b"", LEASE).samples[3]
    assert detect(b"", PUT).samples == detect(b"", PUT).samples


@pytest.mark.parametrize("entry", [PUBLISH_V2, PUBLISH_V3])
def test_start_of_a_member_is_recognized(entry: bytes) -> None:
    assert detect(b"", entry).announced == {7}


def test_client_key_that_looks_like_attributes_is_no_start() -> None:
    v2 = field(1, 9) + text(2, b"PUT") + text(3, b"/1/0/members/7/attributes")
    v3 = text(100, field(1, 9)) + text(4, text(1, b"/0/members/7/attributes") + text(2, PUBLISH_V3))
    assert detect(b"", v2, v3).announced == set()


def test_first_start_is_that_of_the_first_request() -> None:
    assert detect(b"", field(1, 9) + text(2, b"SYNC"), field(1, 5) + text(2, b"SYNC")).first_start == 9
