"""A long WAL arrives without its applied writes, and is judged exactly as the complete one is."""

import random
import shutil
from dataclasses import replace

import pytest

from requorum.hosts.storage import wal_cache
from tests.unit.etcd.request_writer import a_put, framed, numbered
from tests.unit.etcd.wal_writer import Writer
from tests.unit.hosts.survey.wal_host import DB, Member
from tests.unit.local_shell import stand_in

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not shutil.which("perl"), reason="needs Perl")]


def put(key, value):
    """Return a request with its fields in etcd's order, which is what the host recognizes."""
    return framed(4, a_put(key, value)) + framed(100, numbered(1, 7))


def applied_up_to(index):
    return replace(DB, consistent_index=index, size=wal_cache.ABRIDGED_BYTES)


def assert_as_if_complete(member, abridged):
    """Only the search for Kubernetes's keys knows that it has not seen every write."""
    wal_cache._copies.clear()
    complete = member.read(replace(abridged.db, size=DB.size))
    assert abridged == replace(complete, db=abridged.db)


@pytest.fixture
def member(tmp_path, monkeypatch):
    monkeypatch.setattr(wal_cache, "_copies", {})
    monkeypatch.setattr("tests.unit.hosts.survey.wal_host.put", put)
    return Member(tmp_path)


def test_only_samples_and_unapplied_entries_are_sent(member):
    member.append(200)
    db = applied_up_to(member.last - 3)
    abridged = member.read(db)
    sent = member.transferred
    assert_as_if_complete(member, abridged)
    assert (abridged.error, abridged.unapplied_writes) == ("", 3)
    assert sent < member.transferred / 4


@pytest.mark.parametrize("seed", range(4))
def test_a_wal_with_a_past_reads_the_same(member, seed):
    chance = random.Random(seed)
    term = 2
    for _ in range(300):
        event = chance.random()
        if event < 0.03:  # A new leader overwrites the last entries.
            term += 1
            member.last -= chance.randrange(2)
            member.writer.state(term, member.last - 1)
        if event > 0.98:
            member.writer.snapshot(member.last, term) if event > 0.99 else member.writer.state(term, member.last)
            member.writer.state(term, member.last)
        member.last += 1
        member.writer.entry(member.last, term, b"" if event < 0.06 else put(b"/k", chance.randbytes(int(900 * event))))
        if chance.random() < 0.6:
            member.writer.state(term, member.last - 1)
    member.save(torn=b"\x40" + bytes(7) + b"\x08\x02" if seed % 2 else b"")
    db = applied_up_to(member.last - seed)
    assert_as_if_complete(member, member.read(db))


@pytest.mark.parametrize("seed", range(12))
def test_any_changed_byte_has_the_same_effect(member, seed):
    chance = random.Random(seed)
    path = chance.choice(sorted(member.wal.iterdir()))
    content = bytearray(path.read_bytes())
    request = content.index(b"v" * 2000, chance.randrange(150_000))
    # Every other seed hits the frame, the checksum or the index of a record.
    content[request + (chance.randrange(-44, 0) if seed % 2 else 100)] ^= 1 << chance.randrange(8)
    path.write_bytes(content)
    db = applied_up_to(member.last)
    abridged = member.read(db)
    assert_as_if_complete(member, abridged)
    assert abridged.error or seed % 2


def test_equal_damage_in_two_records_does_not_cancel_out(member):
    path = member.wal / member.segment
    content = bytearray(path.read_bytes())
    for key in (b"140", b"141"):
        content[content.index(put(key, b"v" * 2000)) + 50] ^= 1
    path.write_bytes(content)
    assert "checksum" in member.read(applied_up_to(member.last)).error


def test_a_later_read_sends_only_the_end_and_sees_new_damage(member):
    db = applied_up_to(member.last)
    member.read(db)
    member.append(2)
    assert member.read(db).last == (2, member.last)
    assert member.transferred < 70_000
    member.writer.content = member.writer.content.replace(b"150", b"15x", 1)
    member.save()
    assert "checksum" in member.read(db).error


def test_a_reader_that_needs_more_gets_it(member):
    member.read(applied_up_to(member.last))
    older = applied_up_to(120)
    assert member.read(older).unapplied_writes == member.last - 120
    with wal_cache.segments(member, str(member.wal), 2) as (segments, _):
        assert [bytes(content) for _, content in segments] == [p.read_bytes() for p in sorted(member.wal.iterdir())]


def test_a_user_key_between_the_samples_is_found(member):
    for path in member.wal.iterdir():
        path.unlink()
    member.writer, member.segment = Writer(), f"{0:016x}-{0:016x}.wal"
    for index in range(1, 100):
        member.writer.entry(index, 2, put(b"/mine" if index == 70 else b"/registry/events/a/b", b"v"))
    member.writer.state(2, 99)
    member.save()
    assert member.read(applied_up_to(99)).user_keys == ("/mine",)


def test_a_host_without_perl_sends_everything(member, tmp_path):
    member.stands_in = stand_in(tmp_path / "bin", "perl", "exit 127")
    db = applied_up_to(member.last)
    assert_as_if_complete(member, member.read(db))
