"""Find the keys of a range without looking at the others."""

from bisect import bisect_left, insort
from collections.abc import Collection

MERGE_AT = 20_000
"""The most new keys that are kept apart. Inserting each into the long list would move megabytes."""


class KeyOrder:
    """A sorted index of `keys`. It must be told of each new key, and notices deleted ones by itself."""

    def __init__(self, keys: Collection[bytes]) -> None:
        self._keys = keys
        self._old = sorted(keys)
        self._new: list[bytes] = []

    def add(self, key: bytes) -> None:
        """Record a key that has just been added to `keys`."""
        insort(self._new, key)
        if len(self._new) > MERGE_AT:
            self._old, self._new = sorted(self._old + self._new), []

    def between(self, first: bytes, end: bytes | None) -> list[bytes]:
        """Return the keys from `first` up to but excluding `end`, in order. None means that there is no upper bound."""
        keys: list[bytes] = []
        for names in (self._old, self._new):
            part = slice(bisect_left(names, first), None if end is None else bisect_left(names, end))
            names[part] = present = [name for name in names[part] if name in self._keys]
            keys += present
        keys.sort()
        # A key that was deleted and created again can be listed twice.
        return [name for at, name in enumerate(keys) if not at or name != keys[at - 1]]


def prefix_end(prefix: bytes) -> bytes:
    """Return the first key after all that have a prefix; empty if there is none."""
    stem = prefix.rstrip(b"\xff")
    return stem and stem[:-1] + bytes([stem[-1] + 1])
