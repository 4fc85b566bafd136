"""Create, change and delete keys on every member while a cluster is being broken.

No key is written twice here, so its state afterwards shows whether that write was kept.
"""

import base64
import itertools
import os
import re
import threading
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from lab import wait, writer
from lab.client import Client, KeyValue
from lab.errors import LabError
from lab.past import history
from lab.witness.loss import CHANGED, DELETED, MISSING, AbsentWrite
from lab.witness.scene import Scene

_PREFIX = f"{history.WITNESS_PREFIX}changes/".encode()
_KEY_LENGTH = len(_PREFIX) + 6
_DELETION = re.compile(
    re.escape(bytes([0x2A, _KEY_LENGTH + 2, 0x0A, _KEY_LENGTH])) + b"(" + re.escape(_PREFIX) + rb"\d{6})"
)
"""A DeleteRangeRequest of one such key, as a WAL entry has it."""
_PREPARED_KEYS = 1024
_KEYS_PER_TRANSACTION = 128
_TIMEOUT = 2
_LARGE_TIMEOUT = 20
_INTERVAL = 0.2


@dataclass(frozen=True, slots=True)
class Change:
    """One write. `before` and `after` are the key's values, and None means that it does not exist."""

    key: bytes
    before: bytes | None
    after: bytes | None
    acknowledged_at: float | None = None

    @property
    def trace(self) -> bytes:
        """What `read_traces` finds in the files of a member that has this write."""
        return self.key if self.after is None else self.after.rstrip(b"\0")

    def is_kept(self, keys: dict[bytes, KeyValue]) -> bool:
        """Return whether the key is as the write has left it."""
        return _value_of(self.key, keys) == self.after

    def is_absent(self, keys: dict[bytes, KeyValue]) -> bool:
        """Return whether the key is as it was before the write."""
        return _value_of(self.key, keys) == self.before

    def as_absent(self) -> AbsentWrite:
        """Return the write as `judge_loss` takes it."""
        counted_as = CHANGED
        if self.before is None:
            counted_as = MISSING
        elif self.after is None:
            counted_as = DELETED
        return AbsentWrite(self.key.decode(), counted_as, self.acknowledged_at)


class Changes:
    """The keys that one witness has prepared, and every write that it has tried on them or beside them."""

    def __init__(self, scene: Scene) -> None:
        """Write the keys that are to be changed or deleted. Raises LabError unless the first member serves."""
        self.tried: list[Change] = []
        self._scene = scene
        self._numbers = itertools.count()
        self._lock = threading.Lock()
        self.untouched = [(self._new_key(), self._new_value()) for _ in range(_PREPARED_KEYS)]
        """The prepared keys that no write has been tried on, with their values."""
        with closing(self._connect(scene.list_members()[0], _LARGE_TIMEOUT)) as client:
            for start in range(0, _PREPARED_KEYS, _KEYS_PER_TRANSACTION):
                client.put_all(self.untouched[start : start + _KEYS_PER_TRANSACTION])

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Write to each member for as long as the block runs."""
        finished = threading.Event()
        members = self._scene.list_members()
        with ThreadPoolExecutor(max_workers=len(members)) as pool:
            threads = [pool.submit(self._keep_writing, member, finished) for member in members]
            try:
                yield
            finally:
                finished.set()
            for thread in threads:
                thread.result()

    def go_on_for(self, seconds: float) -> None:
        """Wait for a write that is acknowledged at least this long from now. Raises LabError if there is none."""
        due = time.monotonic() + seconds

        def is_acknowledged() -> bool:
            return any((change.acknowledged_at or 0) >= due for change in self.tried[-10:])

        wait.until(is_acknowledged, f"the cluster acknowledges a write after {seconds:g} s", seconds + 30)

    def write_large_value(self, member: str, size: int) -> None:
        """Create a key with a value of this many bytes, which holds up a member that is slow to receive it."""
        with closing(self._connect(member, _LARGE_TIMEOUT)) as client:
            self._send(client, Change(self._new_key(), None, self._new_value().ljust(size, b"\0")))

    def _keep_writing(self, member: str, finished: threading.Event) -> None:
        kinds = itertools.cycle((MISSING, CHANGED, DELETED))
        while not finished.wait(_INTERVAL):
            # A login needs quorum. So few writes fail, each of which would widen the range of the true counts.
            with suppress(LabError), closing(self._connect(member, _TIMEOUT)) as client:
                while not finished.wait(_INTERVAL):
                    self._send(client, self._choose(next(kinds)))

    def _connect(self, member: str, timeout: float) -> Client:
        client = self._scene.connect(member, history.WITNESS, timeout)
        try:
            client.try_log_in(history.WITNESS)
        except LabError:
            client.close()
            raise
        return client

    def _choose(self, kind: str) -> Change:
        with self._lock:
            if kind == MISSING or not self.untouched:
                return Change(self._new_key(), None, self._new_value())
            key, value = self.untouched.pop()
        return Change(key, value, self._new_value() if kind == CHANGED else None)

    def _send(self, client: Client, change: Change) -> None:
        try:
            if change.after is None:
                client.call("/kv/deleterange", key=base64.b64encode(change.key).decode())
            else:
                client.put(change.key, change.after)
            change = replace(change, acknowledged_at=time.monotonic())
        finally:
            self.tried.append(change)

    def _new_key(self) -> bytes:
        return b"%s%06d" % (_PREFIX, next(self._numbers))

    def _new_value(self) -> bytes:
        return f"value {next(self._numbers)} {os.urandom(8).hex()}".encode()


def read_traces(paths: Iterable[Path]) -> set[bytes]:
    """Return the `trace` of each write in these WAL segments and databases. Each is unique, so nothing is parsed."""
    traces: set[bytes] = set()
    for path in paths:
        content = path.read_bytes()
        traces.update(writer.VALUE.findall(content), _DELETION.findall(content))
    return traces


def _value_of(key: bytes, keys: dict[bytes, KeyValue]) -> bytes | None:
    return keys[key].value if key in keys else None
