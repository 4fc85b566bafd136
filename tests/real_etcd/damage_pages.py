"""Find the pages that a bbolt file uses, in order to aim damage. This shares no code with Requorum's readers."""

import struct
from collections.abc import Iterator
from dataclasses import dataclass

PAGE = 4096
_HEADER = _ELEMENT = 16
_BRANCH, _BUCKET, _NOT_STORED = 1, 1, 2**64 - 1


@dataclass(frozen=True)
class Pages:
    """The page numbers of an intact database, including overflow pages."""

    count: int
    tree: list[int]
    freelist: list[int]

    @classmethod
    def read(cls, database: bytes) -> Pages:
        metas = [struct.unpack_from("<5Q", database, number * PAGE + 32) for number in (0, 1)]
        root, _, freelist, count, _ = max(metas, key=lambda meta: meta[-1])
        return cls(count, list(_walk(database, root)), [] if freelist == _NOT_STORED else _span(database, freelist))

    @property
    def in_use(self) -> list[int]:
        return [0, 1, *self.freelist, *self.tree]


def read_page(database: bytes, number: int) -> bytes:
    return database[number * PAGE : (number + 1) * PAGE].ljust(PAGE, b"\0")


def replace_pages(database: bytes, pages: dict[int, bytes]) -> bytes:
    changed = bytearray(database.ljust((max(pages, default=0) + 1) * PAGE, b"\0"))
    for number, content in pages.items():
        changed[number * PAGE : (number + 1) * PAGE] = content
    return bytes(changed)


def _span(database: bytes, number: int) -> list[int]:
    (overflow,) = struct.unpack_from("<I", database, number * PAGE + 12)
    return list(range(number, number + overflow + 1))


def _walk(database: bytes, number: int) -> Iterator[int]:
    yield from _span(database, number)
    flags, count = struct.unpack_from("<HH", database, number * PAGE + 8)
    for index in range(count):
        at = number * PAGE + _HEADER + index * _ELEMENT
        if flags == _BRANCH:
            yield from _walk(database, struct.unpack_from("<Q", database, at + 8)[0])
            continue
        kind, offset, key_size = struct.unpack_from("<III", database, at)
        if kind == _BUCKET and (root := struct.unpack_from("<Q", database, at + offset + key_size)[0]):
            yield from _walk(database, root)
