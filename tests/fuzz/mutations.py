"""Mutate a file, and then usually repair its checksums, so that the reader gets to the changed bytes."""

import random
import struct
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from requorum.etcd.storage.bolt_pages import HEADER, LEAF, page
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import encode, encode_field, parse
from requorum.etcd.storage.wal.segment import CRC, crc32c, encode_record

PAGE = 512
_NUMBERS = (*range(24), *((1 << bits) - less for bits in (7, 16, 24, 31, 32, 40, 63) for less in (0, 1)), (1 << 64) - 1)
_TEXTS = (b"", b"\0", b"\xff", b"-", b"null", b"1e999", b"[]", b"\\ud800", b"\x1b[2J", "²".encode(), b"[" * 1500)


def encode_leaf(number: int, items: list[tuple[bytes, bytes]], flags: int = 0) -> bytes:
    table = data = b""
    for at, (key, value) in enumerate(items):
        table += struct.pack("<IIII", flags, 16 * (len(items) - at) + len(data), len(key), len(value))
        data += key + value
    overflow = (HEADER.size + len(table + data) - 1) // PAGE
    return HEADER.pack(number, LEAF, len(items), overflow) + table + data


def repair_database(data: bytes) -> bytes:
    """Recompute the FNV-1a checksums of both meta pages."""
    out = bytearray(data)
    for at in (16, PAGE + 16):
        if len(out) >= at + 64:
            value = 0xCBF29CE484222325
            for byte in out[at : at + 56]:
                value = (value ^ byte) * 0x100000001B3 % (1 << 64)
            struct.pack_into("<Q", out, at + 56, value)
    return bytes(out)


@dataclass
class Mutator:
    """Each method returns a mutation of one format. `guided` is libFuzzer's own mutator, if it is running."""

    rng: random.Random
    guided: Callable[[bytes, int], bytes] | None = None

    def raw(self, data: bytes) -> bytes:
        rng = self.rng
        if self.guided and data and rng.random() < 0.5:
            return self.guided(data, len(data) + 16)
        at, width = rng.randrange(len(data) + 1), rng.choice((1, 2, 4, 8))
        match rng.randrange(6):
            case 0:
                return data[:at]
            case 1:
                new = rng.choice(_TEXTS)
            case 2:
                new = rng.randbytes(width)
            case 3:
                new = bytes(byte ^ 1 << rng.randrange(8) for byte in data[at : at + 1])
            case _:
                at -= at % width
                new = rng.choice(_NUMBERS).to_bytes(8, "little")[:width]
        return data[:at] + new + data[at + len(new) :]

    def in_place(self, data: bytes) -> bytes:
        """Damage a file as a disk does: nothing moves, but the end may be lost."""
        rng = self.rng
        at = rng.randrange(len(data) + 1) & ~7
        sector = at - at % PAGE
        match rng.randrange(20):
            case 0:
                return data[: rng.choice((at + 1, sector))]
            case 1 | 2:
                at, new = sector, bytes(PAGE)
            case 3:  # another page's content under this page's number
                source = rng.randrange(len(data) // PAGE + 1) * PAGE
                at, new = sector + 8, data[source + 8 : source + PAGE]
            case choice:
                at = sector + at % 64 if choice < 9 else at  # headers and item tables
                new = self.raw(data[at : at + 32])[:32]
        return (data[:at] + new + data[at + len(new) :])[: len(data)]

    def message(self, data: bytes) -> bytes:
        """Change one field at any depth, and keep the lengths around it right."""
        rng, fields = self.rng, list[tuple[int, int | bytes]]()
        with suppress(DataError):
            found = parse(data)
            fields += [*found.numbers.items(), *((tag, one) for tag, all_ in found.repeated.items() for one in all_)]
        if not fields or rng.random() < 0.1:
            return self.raw(data)
        at = rng.randrange(len(fields))
        tag, value = fields[at]
        match rng.randrange(12):
            case 0:
                del fields[at]
            case 1:
                fields.append((rng.choice((tag, tag + 1, rng.randrange(12))), value))
            case 2:
                fields[at] = tag, rng.choice((*_TEXTS, data))
            case _:
                fields[at] = tag, rng.choice(_NUMBERS) if isinstance(value, int) else self.message(value)
        return b"".join(encode_field(*one) for one in sorted(fields, key=lambda one: one[0]))

    def leaf(self, data: bytes) -> bytes:
        """Change one record of a leaf, and write the leaf again with a correct item table."""
        rng, leaves = self.rng, []
        for number in range(2, len(data) // PAGE):
            with suppress(DataError):
                found = page(data[number * PAGE :], number)
                if found.is_leaf and (items := [(key, value) for flags, key, value in found.items() if not flags]):
                    leaves.append((number, items))
        if not leaves:
            return self.in_place(data)
        number, items = rng.choice(leaves)
        key, value = items.pop(rng.randrange(len(items)))
        if (choice := rng.random()) < 0.3:  # the revision is in both the key and the value
            revision = rng.choice(_NUMBERS)
            items.append((revision.to_bytes(8, "big") + key[8:], encode(b"b", revision, revision, 1, b"moved")))
        elif choice < 0.9:
            items.append((key, self.message(value)))
        new = encode_leaf(number, sorted(items))
        new += bytes(-len(new) % PAGE)
        return data[: number * PAGE] + new + data[number * PAGE + len(new) :]

    def database(self, data: bytes) -> bytes:
        data = self.leaf(data) if self.rng.random() < 0.25 else self.in_place(data)
        return repair_database(data) if self.rng.random() < 0.9 else data

    def member(self, data: bytes) -> bytes:
        """Change one file of a member. Its database, WAL and Raft snapshot are the fields of one message."""
        files = split_member(data)
        [at] = self.rng.choices(range(3), (6, 4, 1))
        files[at] = (self.database, self.wal, self.snap)[at](files[at])[:8192]
        return encode(*files)

    def snap(self, data: bytes) -> bytes:
        if self.rng.random() < 0.8:
            with suppress(DataError):
                inner = self.message(parse(data).bytes(2))
                return encode(crc32c(inner), inner)
        return self.message(data)

    def wal(self, data: bytes) -> bytes:
        rng, (records, rest) = self.rng, _split_records(data)
        if not records or rng.random() < 0.2:
            return self.in_place(data)
        at = rng.randrange(len(records))
        kind, content = records[at]
        match rng.randrange(10):
            case 0:
                del records[at : at + rng.choice((1, 3, len(records)))]
            case 1:
                records.insert(at, rng.choice(records))
            case 2:
                records[at] = rng.randrange(7), content
            case _:
                records[at] = kind, self.message(content)
        out, crc = [], 0
        for kind, content in records:
            crc = crc if kind == CRC else crc32c(content, crc)
            out.append(encode_record(kind, content, crc))
        return b"".join(out) + rest


def split_member(data: bytes) -> list[bytes]:
    """Return the database, the WAL and the Raft snapshot in an input."""
    try:
        return list(map(parse(data).bytes, (1, 2, 3)))
    except DataError:
        return [data, b"", b""]


def _split_records(data: bytes) -> tuple[list[tuple[int, bytes]], bytes]:
    """Return the type and data of a segment's leading records, whatever their checksums, and the bytes after them."""
    records, at = [], 0
    with suppress(DataError):
        while 0 < (length := int.from_bytes(data[at : at + 7], "little")) <= len(data) - at - 8:
            record = parse(data[at + 8 : at + 8 + length])
            records.append((record.number(1), record.bytes(3)))
            at += 8 + length + -length % 8
    return records, data[at:]
