"""Create keys in a running cluster.

Invariant: etcd itself checks that a key is missing, in the transaction that writes it. No key overtakes an earlier one.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice

from requorum.common import progress
from requorum.etcd.api.client import EtcdClient, Pair
from requorum.run.change import Access, Change, ChangeFailedError

WRITTEN, EXISTS, LEASE_ENDED = "written", "keys that exist now", "keys whose lease has ended"
TOO_LARGE = "keys that exceed the request limit"
ENDING = "objects that Kubernetes is deleting now"
OTHER_SECRET = "Secrets that exist with another UID or, if encrypted, another content"
DELETED = "keys that a client deleted again"
RETIRED = "keys that were written, and then expired or were removed by their controller"
_OPERATIONS, _REQUEST_BYTES = 128, 1 << 20
"""These fit etcd's default limits. A cluster with lower ones rejects the request, which is then halved."""
_TRIP_BATCHES, _TRIP_BYTES = 128, 8 << 20


@dataclass(frozen=True)
class CreateKeys(Change[Access]):
    """Write those of the keys that do not exist, in order."""

    subject: str
    pairs: Sequence[Pair] = field(repr=False, compare=False)
    outcomes: dict[bytes, str] = field(repr=False, compare=False)
    """Receives what has become of each key, even if the change fails later."""
    connect: Callable[[Access], EtcdClient] = field(repr=False, compare=False)

    def describe(self) -> str:
        return f"etcdctl txn: create the missing keys of {self.subject}"

    @property
    def longest_seconds(self) -> float:
        return 0

    def do(self, shell: Access) -> bool:
        client = self.connect(shell)
        pending = self.pairs
        operations = _OPERATIONS
        size = _REQUEST_BYTES
        window = _TRIP_BATCHES
        with progress.task("Write the keys", self.host, total=len(pending), unit="keys") as task:
            while pending := [pair for pair in pending if pair.key not in self.outcomes]:
                task.update(len(self.pairs) - len(pending))
                batches = list(islice(_batches(pending, operations, size), window))
                count, error = client.create(batches)
                self._record((pair.key for batch in batches[:count] for pair in batch), WRITTEN)
                window = min(_TRIP_BATCHES, 2 * count + 1)  # What follows a rejected batch was sent in vain.
                if count == len(batches):
                    continue
                batch = batches[count]
                known = len(self.outcomes)
                keys = [pair.key for pair in batch]
                if "too large" in error or "larger than max" in error:
                    if len(batch) == 1:
                        self._record(keys, TOO_LARGE)
                    else:
                        size = sum(pair.size for pair in batch) // 2
                    continue
                if not error:
                    self._record(keys if len(keys) == 1 else client.find_existing(keys), EXISTS)
                elif "lease not found" in error:
                    ended = client.find_ended_leases({pair.lease for pair in pending}) if keys[1:] else {batch[0].lease}
                    self._record((pair.key for pair in pending if pair.lease in ended), LEASE_ENDED)
                elif "too many operations" not in error or len(batch) == 1:
                    raise ChangeFailedError(error)
                if len(self.outcomes) == known:  # This also isolates a key that keeps coming and going.
                    operations = len(batch) // 2
        return WRITTEN in self.outcomes.values()

    def _record(self, keys: Iterable[bytes], outcome: str) -> None:
        for key in keys:
            self.outcomes.setdefault(key, outcome)


def _batches(pairs: Iterable[Pair], operations: int, size: int) -> Iterator[list[Pair]]:
    """Yield the first batches, until they have enough bytes for one round trip."""
    batch: list[Pair] = []
    used = total = 0
    for pair in pairs:
        if batch and (len(batch) >= operations or used + pair.size > size):
            yield batch
            batch, used, total = [], 0, total + used
            if total >= _TRIP_BYTES:
                return
        batch.append(pair)
        used += pair.size
    yield batch
