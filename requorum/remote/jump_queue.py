"""Limit concurrent logins to a jump host. All hosts behind it are contacted at the same time."""

import fcntl
import hashlib
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from requorum.common.waiting import wait_out
from requorum.remote.control_lock import try_lock
from requorum.remote.errors import RemoteError

MAX_LOGINS = 5
"""Concurrent logins to one sshd. By default it starts dropping connections at 10 (MaxStartups)."""

_slots: Path | None = None


def share_slots(directory: Path) -> None:
    """Make `shared_slot` count the logins of all processes that name this directory."""
    global _slots
    _slots = directory


@contextmanager
def shared_slot(gateway: str, seconds: float) -> Iterator[None]:
    """Hold one of the login slots that several processes have for a gateway. After `seconds`, go on without one."""
    with ExitStack() as stack:
        with suppress(OSError):  # without the files, there is no limit
            name = hashlib.sha256(gateway.encode(errors="replace")).hexdigest()[:16]
            paths = [_slots / f"login-{name}-{number}" for number in range(MAX_LOGINS)] if _slots else []
            files = [stack.enter_context(path.open("ab")) for path in paths]
            if files:
                wait_out(lambda: not any(try_lock(file, fcntl.LOCK_EX) for file in files), seconds, interval=0.02)
        yield


class JumpQueue:
    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._busy = 0
        self._timeouts = 0

    @contextmanager
    def turn(self, seconds: float) -> Iterator[None]:
        """Wait for a free login slot and hold it. `seconds` is the connection timeout.

        If a login times out, all waiters are released. Otherwise each would wait in turn for the same timeout.
        """
        with self._changed:
            before = self._timeouts
            self._changed.wait_for(lambda: self._busy < MAX_LOGINS or self._timeouts != before)
            self._busy += 1
        began, timed_out = time.monotonic(), False
        try:
            yield
        except RemoteError:
            timed_out = time.monotonic() - began > seconds / 2
            raise
        finally:
            with self._changed:
                self._busy -= 1
                self._timeouts += timed_out
                self._changed.notify_all()
