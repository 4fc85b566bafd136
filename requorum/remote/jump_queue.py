"""Limit concurrent logins to a jump host. All hosts behind it are contacted at the same time."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from requorum.remote.errors import RemoteError

MAX_LOGINS = 5
"""Concurrent logins to one sshd. By default it starts dropping connections at 10 (MaxStartups)."""


class JumpQueue:
    """The queue of logins to one jump host."""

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
