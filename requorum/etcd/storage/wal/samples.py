"""Compact storage for samples of WAL entries. A gigabyte of WAL can have twenty million entries."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterator, MutableMapping


class Samples(MutableMapping[int, tuple[int, int]]):
    """A mapping from index to term and checksum, sorted by index. Each item takes twenty bytes."""

    def __init__(self) -> None:
        self._indexes, self._terms, self._checksums = array("Q"), array("Q"), array("I")

    def __setitem__(self, index: int, sample: tuple[int, int]) -> None:
        position = bisect_left(self._indexes, index) if self._indexes and index <= self._indexes[-1] else len(self)
        if position == len(self) or self._indexes[position] != index:
            for column in (self._indexes, self._terms, self._checksums):
                column.insert(position, 0)
        self._indexes[position], (self._terms[position], self._checksums[position]) = index, sample

    def __getitem__(self, index: int) -> tuple[int, int]:
        position = self._position(index)
        return self._terms[position], self._checksums[position]

    def __delitem__(self, index: int) -> None:
        position = self._position(index)
        for column in (self._indexes, self._terms, self._checksums):
            del column[position]

    def __iter__(self) -> Iterator[int]:
        return iter(self._indexes)

    def __len__(self) -> int:
        return len(self._indexes)

    def __repr__(self) -> str:
        return f"Samples({len(self)} entries)"

    def _position(self, index: int) -> int:
        """Return the position of an index in the arrays. Raises KeyError if it is absent."""
        position = bisect_left(self._indexes, index)
        if position == len(self) or self._indexes[position] != index:
            raise KeyError(index)
        return position
