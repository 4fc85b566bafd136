"""The oracle reads what etcd wrote, and stops where the valid WAL ends."""

from pathlib import Path

import pytest

from requorum.etcd.storage.requests import Put, read_request
from tests.real_etcd.tail_oracle import begins_with_first_entry, keys_in_log
from tests.unit.etcd.request_writer import a_put, request
from tests.unit.etcd.wal_writer import FIRST, Writer, read_entries
from tests.unit.hosts.facts.samples import VERSIONS, Sample

LATE = rb"/late/\d+"


@pytest.mark.parametrize("version", VERSIONS)
def test_the_oracle_agrees_with_requorum_on_recorded_wals(version: str, tmp_path: Path) -> None:
    segments = Sample(version).segments("m0")
    for name, content in segments:
        (tmp_path / name).write_bytes(content)
    _, entries = read_entries(segments, 0)
    requests = [read_request(entry.data) for entry in entries if not entry.type]
    wanted = {one.key.decode() for one in requests if isinstance(one, Put) and one.key.startswith(b"/late/")}
    assert len(wanted) > 10
    assert keys_in_log(tmp_path, LATE) == wanted


def written(*entries: tuple[int, int, bytes]) -> bytes:
    """Return a segment of puts, each given as index, term and key."""
    writer = Writer()
    for index, term, key in entries:
        writer.entry(index, term, request(4, a_put(key)))
    return writer.content


def test_entries_overwritten_by_a_later_leader_are_excluded(tmp_path: Path) -> None:
    log = written((1, 1, b"/late/1"), (2, 1, b"/late/2"), (3, 1, b"/late/3"), (2, 2, b"/late/4"))
    (tmp_path / FIRST).write_bytes(log)
    assert keys_in_log(tmp_path, LATE) == {"/late/1", "/late/4"}


@pytest.mark.parametrize("less", [9, 30])
def test_the_oracle_stops_at_a_torn_record(tmp_path: Path, less: int) -> None:
    log = written((1, 1, b"/late/1"), (2, 1, b"/late/2"))
    for torn in (log[:-less], log[:-less].ljust(len(log) + 4096, b"\0")):
        (tmp_path / FIRST).write_bytes(torn)
        assert keys_in_log(tmp_path, LATE) == {"/late/1"}


def test_a_key_must_match_over_its_full_length(tmp_path: Path) -> None:
    """Keys that do not match the pattern are ignored."""
    (tmp_path / FIRST).write_bytes(written((1, 1, b"/late/1"), (2, 1, b"/later/2"), (3, 1, b"w1-2")))
    assert keys_in_log(tmp_path, LATE) == {"/late/1"}
    assert keys_in_log(tmp_path) == {"w1-2"}


def test_a_wal_without_its_first_segment_is_rejected(tmp_path: Path) -> None:
    (tmp_path / f"{1:016x}-{5:016x}.wal").write_bytes(written((5, 1, b"/late/1")))
    assert not begins_with_first_entry(tmp_path)
    with pytest.raises(AssertionError, match="does not begin with its first entry"):
        keys_in_log(tmp_path, LATE)
