"""A WAL is transferred and parsed once, and a cached read always equals a fresh one."""

import os
import random
import tempfile
import time
from dataclasses import replace
from pathlib import Path
from typing import IO

import pytest

from requorum.etcd.storage.data_dir import inspect_data
from requorum.etcd.storage.wal.replay import Replay
from requorum.hosts.facts.state.wal_files import FIRST as STEP
from requorum.hosts.facts.state.wal_files import NO_STAMP, SETTLED_SECONDS, Header
from requorum.hosts.storage import spool, wal_cache
from tests.unit.etcd.wal_writer import FIRST
from tests.unit.hosts.survey.wal_host import DB, Member
from tests.unit.local_shell import stand_in

pytestmark = pytest.mark.always


@pytest.fixture
def member(tmp_path: Path) -> Member:
    return Member(tmp_path)


@pytest.fixture
def parsed(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The indexes of the entries that have been parsed."""
    found: list[int] = []
    entry = Replay.entry

    def record(self: Replay, index: int, term: int, kind: int, data: bytes, location: int) -> None:
        found.append(index)
        entry(self, index, term, kind, data, location)

    monkeypatch.setattr(Replay, "entry", record)
    return found


@pytest.mark.parametrize("has_openssl", [True, False])
def test_only_new_records_are_sent_and_parsed(member: Member, parsed: list[int], has_openssl: bool) -> None:
    member.stands_in = None if has_openssl else stand_in(member.wal.parent / "bin", "openssl", "exit 127")
    first = member.read()
    assert (first.error, member.transferred > 400_000) == ("", True)
    assert (member.read(), member.transferred < 400) == (first, True)
    member.append(3)
    second = member.read()
    assert member.transferred < STEP + 400
    assert parsed == list(range(1, 204))
    assert second == inspect_data([(path.name, path.read_bytes()) for path in member.wal.iterdir()], DB)
    assert first.last == (2, 200)


def test_a_bulk_transfer_is_announced_only_for_the_first_read(member: Member) -> None:
    large = replace(DB, size=2 << 30)
    member.read(large)
    assert member.announced_size == 2 * wal_cache.SEGMENT_BYTES
    member.read(large)
    assert member.announced_size == 0


def test_a_closed_segment_is_not_hashed_and_is_sent_again_if_touched(member: Member) -> None:
    member.stands_in = stand_in(member.wal.parent / "bin", "date", "echo $(($(/bin/date +%s) + 60))")
    first = member.read()
    closed, newest = list(wal_cache._copies.values())[-1].known()
    assert closed.length == 0
    assert newest.length > 0
    assert member.read() == first
    assert member.transferred < 400
    os.utime(member.wal / FIRST, (1, 1))
    assert member.read() == first
    assert member.transferred > (member.wal / FIRST).stat().st_size


@pytest.mark.parametrize("position", [0, 1])
def test_damage_in_place_is_seen_whatever_the_mtime(member: Member, position: int) -> None:
    path = sorted(member.wal.iterdir())[position]
    before = path.stat()
    deadline = time.monotonic() + SETTLED_SECONDS + 20
    while True:  # until the host vouches for the files by their times alone
        assert member.read().error == ""
        if all(one.header.stamp != NO_STAMP for one in list(wal_cache._copies.values())[-1].files.values()):
            break
        assert time.monotonic() < deadline
        time.sleep(0.2)
    member.stands_in = stand_in(member.wal.parent / "bin", "cmp", "exit 2")
    assert member.read().error == "", "an unchanged segment is not read on the host"
    member.stands_in = None
    with path.open("r+b") as file:
        file.seek(50_000)
        file.write(b"damage")
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert "it is damaged" in member.assert_as_if_fresh().error


@pytest.mark.parametrize("seed", range(3))
def test_any_sequence_of_changes_reads_as_if_fresh(member: Member, seed: int) -> None:
    chance = random.Random(seed)
    steps = ["append", "cut", "tear", "roll back", "apply", "snapshot", "stray"] * 2
    chance.shuffle(steps)
    db = DB
    for step in steps:
        if step == "append":
            member.append(chance.randrange(1, 40))
        elif step == "cut":
            member.cut()
        elif step == "tear":
            member.save(torn=(2000).to_bytes(8, "little") + b"\x08\x02\x10")
        elif step == "stray":
            member.save(torn=bytes(200_000) + b"x")
        elif step == "apply":
            db = replace(DB, consistent_index=chance.randrange(member.last))
        elif step == "snapshot":  # confirmed only by the next hard state
            member.writer.snapshot(member.last, 2)
            member.save()
        else:
            before = member.writer.content, member.writer.crc, member.last
            member.append(5)
            member.read(db)
            member.writer.content, member.writer.crc, member.last = before
            member.save()
        assert member.assert_as_if_fresh(db).last == (2, member.last), step


@pytest.mark.skipif(not Path("/proc/self/fd").is_dir(), reason="needs /proc")
@pytest.mark.parametrize("is_intact", [True, False])
def test_a_worker_continues_from_the_copies_of_its_parent(
    member: Member, parsed: list[int], monkeypatch: pytest.MonkeyPatch, is_intact: bool
) -> None:
    first, state = member.read(), wal_cache.export()
    if not is_intact:
        os.pwrite(list(wal_cache._copies.values())[-1].files[FIRST].file.fileno(), b"other", 5000)
    monkeypatch.setattr(wal_cache, "_copies", {})
    monkeypatch.setattr(wal_cache, "_inherited", {})
    wal_cache.inherit(state)
    assert member.read() == first
    assert (member.transferred < 400, len(parsed)) == (is_intact, 200 if is_intact else 400)


def test_a_download_gives_up_its_room_while_it_becomes_segments(
    member: Member, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    temporary = tmp_path / "tmp"
    temporary.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    monkeypatch.setattr(spool, "PART_BYTES", 1)
    update = wal_cache.Segment.update
    still_spooled = []

    def update_and_measure(self: wal_cache.Segment, header: Header, stream: IO[bytes]) -> None:
        update(self, header, stream)
        still_spooled.append(sum(path.stat().st_size for path in temporary.glob("*/*")))

    monkeypatch.setattr(wal_cache.Segment, "update", update_and_measure)
    member.assert_as_if_fresh()
    part = 100_000  # The fake host writes blocks of this size.
    assert member.transferred > 4 * part
    assert still_spooled[0] <= member.transferred - part
    assert still_spooled[1] <= part


def test_a_repeated_download_replaces_the_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spool, "PART_BYTES", 4)
    with spool.Spool(tmp_path) as sent:
        for block in (b"first", b"try"):
            sent.write(block)
        sent.emptied()
        for block in (b"se", b"cond", b"", b"try"):
            sent.write(block)
        assert sent.read() == b"secondtry"
    assert list(tmp_path.iterdir()) == []
