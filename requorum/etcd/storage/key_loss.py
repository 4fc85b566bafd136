"""What it costs to keep one version of the data instead of another. No value of a key is held."""

from bisect import insort
from dataclasses import dataclass, field

_KEYS_NAMED = 5


@dataclass
class KeySample:
    """Counts keys, and remembers the first few in etcd's order."""

    count: int = 0
    first: list[bytes] = field(default_factory=list)

    def add(self, key: bytes) -> None:
        self.count += 1
        insort(self.first, key)
        del self.first[_KEYS_NAMED:]


@dataclass(frozen=True)
class KeyLoss:
    """How the data that would be discarded differs from the data that would be kept."""

    only_discarded: KeySample = field(default_factory=KeySample)
    changed: KeySample = field(default_factory=KeySample)
    only_kept: KeySample = field(default_factory=KeySample)
    """The other side has deleted these keys, or has never had them."""
    kept_count: int | None = None
    """The number of keys; None if they were not read."""
    discarded_count: int | None = None
    doubt: str = ""
    """Why the comparison is incomplete, in a full sentence."""
    deleted: KeySample = field(default_factory=KeySample, compare=False)
    """Those of `only_kept` that the other side is known to have deleted."""

    @property
    def lost_keys(self) -> int:
        """How many keys are known to be lost."""
        return 0 if self.doubt else self.only_discarded.count + self.changed.count + self.deleted.count
