"""Who may open a connection to a jump host now: all hosts behind it are reached at the same time."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from requorum.remote.errors import RemoteError

AT_ONCE = 5
"""How many may log in to one sshd at a time: from 10 on it drops some of them (MaxStartups)."""


class Turns:
    """The turns at one jump host."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._busy = 0
        self._silences = 0

    @contextmanager
    def turn(self, seconds: float) -> Iterator[None]:
        """Wait for one, and have it. `seconds` is what a jump host that is silent costs.

        Behind such a one nobody waits any longer: one after the other would find out the same.
        """
        with self._changed:
            before = self._silences
            self._changed.wait_for(lambda: self._busy < AT_ONCE or self._silences != before)
            self._busy += 1
        began, silent = time.monotonic(), False
        try:
            yield
        except RemoteError:
            silent = time.monotonic() - began > seconds / 2
            raise
        finally:
            with self._changed:
                self._busy -= 1
                self._silences += silent
                self._changed.notify_all()
