"""Work on a host in the background, while later steps run. The step that needs the result waits for it."""

import threading
from collections.abc import Callable
from concurrent.futures import CancelledError, Future
from typing import TypeVar

from requorum.common.threads import start_daemon
from requorum.hosts.recovery.run import Run
from requorum.remote import CommandEnded, Remote

Result = TypeVar("Result")


class Background:
    """The background work of one process. Each piece has its own connection, and no host lock.

    The work may only read, or change a copy. A run can end at any moment without waiting for it.
    """

    def __init__(self, run: Run) -> None:
        self._run = run
        self._is_closed = False
        self._recording = threading.Lock()

    def start(self, host: str, work: Callable[[Remote], Result]) -> Future[Result]:
        """Begin the work. Its commands are journaled under the current step, and none is ever repeated."""
        step = self._run.step
        shared = self._run.remotes[host]
        remote = Remote(shared.host, on_command=lambda ended: self._record(step, ended), repeats_commands=False)
        remote.variables = shared.variables
        remote.etcd_login = shared.etcd_login

        def work_and_disconnect() -> Result:
            try:
                return work(remote)
            finally:
                remote.close()

        return start_daemon(work_and_disconnect, name="requorum-background")

    def close(self) -> None:
        """Make all work end with its current command. Nothing more is journaled."""
        with self._recording:
            self._is_closed = True

    def _record(self, step: str, ended: CommandEnded) -> None:
        with self._recording:
            if self._is_closed:
                raise CancelledError
            self._run.journal.add(ended.as_record(step))
