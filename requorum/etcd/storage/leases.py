"""Tell from Kubernetes's leases when the newest committed entries of a WAL were written.

The controller manager and the scheduler renew theirs every two seconds. Each renewal contains its own time.
"""

from collections import deque
from dataclasses import dataclass, field

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.kubernetes_objects import PROTOBUF
from requorum.etcd.storage.protobuf import parse

_KEY = b"/leases/kube-system/kube-"
_MAX_BYTES = 4096
"""A larger entry is no renewal, and is not searched."""
_TXN, _SUCCESS, _PUT, _PUT_KEY, _VALUE = 6, 2, 2, 1, 2  # in etcd's requests
_RAW, _SPEC, _RENEW_TIME, _SECONDS = 2, 2, 4, 1  # in runtime.Unknown, Lease, LeaseSpec and MicroTime


@dataclass(slots=True)
class Renewals:
    """Collect the last renewals of a WAL. Call `visit` for every entry."""

    _entries: deque[tuple[int, int, bytes]] = field(default_factory=lambda: deque(maxlen=32))

    def visit(self, index: int, term: int, data: bytes) -> None:
        if len(data) <= _MAX_BYTES and _KEY in data:
            self._entries.append((index, term, data))

    def find_last(self, last_term: int, commit: int) -> int | None:
        """Return the Unix time in the last committed renewal, by its writer's clock; None if there is none."""
        for index, term, data in reversed(self._entries):
            # A deposed leader may append a fresh renewal that is never committed, or that a later term overwrites.
            if term == last_term and index <= commit and (seconds := _read_renew_time(data)):
                return seconds
        return None


def _read_renew_time(request: bytes) -> int:
    """Return the `renewTime` that a request stores; 0 if it stores anything else, such as an encrypted value."""
    try:
        put = parse(parse(parse(parse(request).bytes(_TXN)).bytes(_SUCCESS)).bytes(_PUT))
        value = put.bytes(_VALUE)
        if _KEY not in put.bytes(_PUT_KEY) or not value.startswith(PROTOBUF):
            return 0
        lease = parse(parse(value[len(PROTOBUF) :]).bytes(_RAW))
        return parse(parse(lease.bytes(_SPEC)).bytes(_RENEW_TIME)).number(_SECONDS)
    except DataError:
        return 0
