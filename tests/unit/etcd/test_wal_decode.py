"""The fast decoders give the same results and errors as the general protobuf parser, for any bytes."""

import random
import struct
from collections.abc import Callable
from mmap import mmap

import pytest

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse, varint
from requorum.etcd.storage.wal import decode, segment
from requorum.etcd.storage.wal import log as wal
from requorum.etcd.storage.wal.replay import LOCATION_BITS, Replay
from tests.unit.etcd.wal_writer import FIRST, Writer, number, read_entries
from tests.unit.hosts.facts.samples import VERSIONS, Sample

pytestmark = pytest.mark.slow

NUMBERS = (
    0,
    1,
    0x7F,
    0x80,
    0x3FFF,
    0x4000,
    0x1F_FFFF,
    0x20_0000,
    1 << 28,
    (1 << 32) - 1,
    1 << 35,
    1 << 63,
    (1 << 64) - 1,
)
SIZES = (0, 1, 5, 0x7F, 0x80, 300, 0x3FFF, 0x4000, 70_000)


def slow_record(buffer: bytes) -> object:
    message = parse(buffer)
    return message.number(1), message.number(2), message.bytes(3)


def slow_entry(buffer: bytes) -> object:
    message = parse(buffer)
    return message.number(3), message.number(2), message.number(1), message.bytes(4)


def slow_state(buffer: bytes) -> object:
    message = parse(buffer)
    return message.number(1), message.number(2), message.number(3)


def in_a_segment(buffer: bytes) -> object:
    """Decode a record surrounded by other bytes, which must not affect the result."""
    return decode.read_record(b"\x08\x80\x22" + buffer + b"\x1a\xff" * 9, 3, 3 + len(buffer))


def reference_parse(buffer: bytes) -> object:
    """The reference parser: it reads every number with `varint` and has no fast path."""
    numbers: dict[int, int] = {}
    repeated: dict[int, list[bytes]] = {}
    at = 0
    while at < len(buffer):
        tag, at = varint(buffer, at)
        if tag & 7 == 0:
            numbers[tag >> 3], at = varint(buffer, at)
            continue
        if tag & 7 == 2:
            size, at = varint(buffer, at)
        elif tag & 7 in (1, 5):
            size = 8 if tag & 7 == 1 else 4
        else:
            raise DataError(f"expected a protobuf field, found wire type {tag & 7} before byte {at}")
        if at + size > len(buffer):
            raise DataError(f"expected {size} bytes of a protobuf field at byte {at}, found {len(buffer) - at}")
        repeated.setdefault(tag >> 3, []).append(buffer[at : at + size])
        at += size
    return numbers, repeated


def general_parse(buffer: bytes) -> object:
    message = parse(buffer)
    return message.numbers, message.repeated


PAIRS = ((in_a_segment, slow_record), (decode.read_entry, slow_entry), (decode.read_state, slow_state))


def outcome(read: Callable[[bytes], object], buffer: bytes) -> object:
    try:
        return read(buffer)
    except DataError as error:
        return str(error)


def agree(buffer: bytes) -> None:
    for fast, slow in (*PAIRS, (general_parse, reference_parse)):
        assert outcome(fast, buffer) == outcome(slow, buffer), (fast, buffer[:80].hex(" "))


def overlong(value: int, rng: random.Random) -> bytes:
    """Encode a varint, sometimes with more bytes than necessary or allowed."""
    out = number(value)
    if rng.random() < 0.1:
        out = bytes([*out[:-1], out[-1] | 0x80]) + b"\x80" * rng.randrange(10 - len(out) + 2) + b"\0"
    return out


def random_message(rng: random.Random) -> bytes:
    """Return a random record, entry or hard state, usually with its fields in order."""
    numbers, data = rng.choice(((2, 3), (3, 4), (3, 0)))
    fields = [bytes([tag << 3]) + overlong(rng.choice(NUMBERS), rng) for tag in range(1, numbers + 1)]
    if rng.random() < 0.7:
        fields[0] = bytes([8, rng.randrange(6)])
    elif rng.random() < 0.5:
        del fields[0]
    if data and rng.random() < 0.95:
        body = rng.randbytes(rng.choice(SIZES))
        size = len(body) + (rng.choice((-1, 1, 200)) if rng.random() < 0.05 else 0)
        fields.append(bytes([data << 3 | 2]) + overlong(max(0, size), rng) + body)
    if rng.random() < 0.1:
        fields.insert(rng.randrange(len(fields) + 1), rng.choice((b"\x28\x01", b"\x22\x01x", b"\x10\x05", b"\x1a\0")))
    if rng.random() < 0.1:
        rng.shuffle(fields)
    return b"".join(fields)


def mutated(buffer: bytes, rng: random.Random) -> bytes:
    """Flip a bit or replace a byte near the start, or truncate or extend the buffer."""
    out = bytearray(buffer)
    at = rng.randrange(min(len(out), 24)) if out else 0
    kind = rng.randrange(4)
    if kind == 0 and out:
        out[at] ^= 1 << rng.randrange(8)
    elif kind == 1 and out:
        out[at] = rng.choice((0x08, 0x10, 0x18, 0x1A, 0x22, 0x7F, 0x80, 0xFF))
    elif kind == 2:
        del out[at:]
    else:
        out += rng.randbytes(rng.randrange(1, 9))
    return bytes(out)


@pytest.mark.parametrize("seed", range(4))
def test_decoders_agree_on_valid_and_damaged_messages(seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(1500):
        buffer = random_message(rng)
        agree(buffer)
        for _ in range(3):
            buffer = mutated(buffer, rng)
            agree(buffer)
        agree(rng.randbytes(rng.randrange(40)))


@pytest.mark.parametrize("number_of_bytes", range(20))
def test_decoders_agree_at_the_end_of_a_segment(number_of_bytes: int) -> None:
    """The file ends right after the record."""
    buffer = (b"\x08\x02\x10\xff\xff\xff\xff\x0f\x1a\x08" + b"12345678")[:number_of_bytes]
    if buffer:
        mapped = mmap(-1, len(buffer))
        mapped[:] = buffer
        assert outcome(lambda b: decode.read_record(mapped, 0, len(b)), buffer) == outcome(slow_record, buffer)
    agree(buffer)


def test_real_wal_uses_the_fast_path(monkeypatch: pytest.MonkeyPatch) -> None:
    """Falling back to the general parser would be correct but slow."""
    general: list[bytes] = []
    monkeypatch.setattr(decode, "parse", lambda buffer: general.append(buffer) or parse(buffer))
    for version in VERSIONS:
        general.clear()
        _, read = read_entries(Sample(version).segments("m0"), 0)
        # Exceptions: the first checksum, each term's empty entry, and one record in sixteen whose checksum is shorter.
        assert len(general) < len(read.locations) / 4


@pytest.mark.parametrize("seed", range(6))
def test_decoders_agree_on_a_damaged_wal(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = random.Random(seed)
    writer = Writer()
    for index in range(1, 60):
        writer.entry(index, 1 + index // 20, rng.randbytes(rng.choice((0, 3, 100, 700))))
        writer.state(1 + index // 20, index - 1)
    damaged = []
    for _ in range(60):
        content = bytearray(writer.content + bytes(2048))
        at = rng.randrange(len(writer.content))
        for _ in range(rng.choice((1, 1, 8, 600))):
            content[at % len(content)] = rng.choice((0, rng.randrange(256)))
            at += 1
        damaged.append(bytes(content))
    fast = [log_of(content) for content in damaged]
    monkeypatch.setattr(segment, "read_record", lambda content, at, end: slow_record(content[at:end]))
    monkeypatch.setattr(wal, "read_entry", slow_entry)
    monkeypatch.setattr(wal, "read_state", slow_state)
    monkeypatch.setattr(Replay, "entry", slowly_replayed)
    assert fast == [log_of(content) for content in damaged]


def log_of(content: bytes) -> object:
    seen: list[object] = []
    try:
        log, entries = read_entries([(FIRST, content)], 3, lambda *entry: seen.append(entry))
        return log, list(entries), seen
    except DataError as error:
        return str(error), seen


def slowly_replayed(replay: Replay, index: int, term: int, kind: int, data: bytes, location: int) -> None:
    from requorum.etcd.storage.wal.replay import _Item

    replay._feed(_Item(index, term, kind, data if kind else b"", location))


@pytest.mark.parametrize("seed", range(20))
def test_replay_fast_path_matches_the_general_path(seed: int) -> None:
    """Whether the usual next entry takes the short way, or all of them the long one."""
    rng = random.Random(seed)
    for repetition in range(100):
        before = rng.choice((0, 0, 7))
        two = [Replay(before=before, oldest=before == 0, above=rng.choice((None, 0, 9))) for _ in range(2)]
        two[1]._above = two[0]._above
        states = [
            replayed(replay, random.Random(f"{seed} {repetition}"), step)
            for replay, step in zip(two, STEPS, strict=True)
        ]
        assert states[0] == states[1]


STEPS: tuple[Callable[..., None], ...] = (Replay.entry, slowly_replayed)


def replayed(replay: Replay, rng: random.Random, step: Callable[..., None]) -> list[object]:
    states: list[object] = []
    term = 1
    try:
        for location in range(60):
            what = rng.random()
            term += what > 0.95
            index = max(1, replay.last + 1 - (rng.randrange(5) if rng.random() < 0.1 else 0))
            if what < 0.06:
                replay.snapshot_at(max(1, replay.last + rng.randrange(-9, 4)), term)
            elif what < 0.2:
                replay.commit_to(max(0, replay.last - rng.randrange(3)))
            else:
                step(replay, index, term, int(rng.random() < 0.05), b"x", location << LOCATION_BITS)
            states.append(
                (replay.first, replay.last, replay.last_term, replay.snapshot, replay.stale, replay.locations()[0])
            )
        replay.finish()
    except DataError as error:
        states.append(str(error))
    states += [replay.first, replay.last, replay.last_term, replay.stale, [*replay.changes], [*replay.locations()[1]]]
    states += [replay.term_at(index) for index in range(70)]
    return states


def test_batch_size_does_not_change_the_result(monkeypatch: pytest.MonkeyPatch) -> None:
    writer = Writer()
    for index in range(1, 40):
        writer.entry(index, 1)
    content = writer.content + bytes(100)
    at_once = log_of(content)
    torn = log_of(content[:-103])
    for limit in ("BATCH", "BATCHED"):
        for size in (1, 7, 40):
            with monkeypatch.context() as patch:
                patch.setattr(segment, limit, size)
                assert log_of(content) == at_once
                assert log_of(content[:-103]) == torn


def test_truncated_frame_raises_no_index_error() -> None:
    for size in range(0, 24):
        content = struct.pack("<Q", size) + bytes(b"\x08\x04\x10\0"[:size])
        assert isinstance(log_of(content), tuple)


def test_an_entry_without_a_type_takes_the_fast_path(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(decode, "parse")
    assert decode.read_entry(b"\x10\x82\x01\x18\x09\x22\x03put") == (9, 130, 0, b"put")
