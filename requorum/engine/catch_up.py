"""Show how much of the database a joining member has received."""

from __future__ import annotations

import shlex
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from requorum import progress
from requorum.audit.journal import JournalError
from requorum.diagnosis.capacity import LARGE_BYTES, database_bytes
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.remote import Remote, RemoteError, harmless

POLL_SECONDS = 2.0


@contextmanager
def showing_catch_up(cluster: Cluster, joiner: EtcdMember) -> Iterator[None]:
    """Report the growth of the joiner's database while it starts and catches up inside this block."""
    total = database_bytes(cluster.survivor.surveyed)
    if cluster.run.mode != "recovery" or total < LARGE_BYTES:
        yield
        return
    with showing_growth(cluster.run.remotes[joiner.name], joiner.surveyed.conf.snap_dir, total):
        yield


@contextmanager
def showing_growth(remote: Remote, snap_dir: str, total: int) -> Iterator[None]:
    """Poll the size of the largest file in `snap_dir`: etcd receives a snapshot under one name, and renames it twice."""
    script = harmless(f"""#: measure the database that is being received
find -H {shlex.quote(snap_dir)} -maxdepth 1 -type f -printf '%s\\n' 2>/dev/null | sort -n | tail -n 1""")
    finished = threading.Event()

    def poll(task: progress.Task) -> None:
        while not finished.wait(POLL_SECONDS):
            with suppress(RemoteError, JournalError, ValueError):  # the step itself reports what is wrong
                task.update(min(total, int(remote.run(script, seconds=10).stdout)))

    with progress.task("Receive the database", remote.name, total) as task:
        thread = threading.Thread(target=poll, args=(task,), name="requorum-catch-up", daemon=True)
        thread.start()
        try:
            yield
        finally:
            finished.set()
        thread.join()  # not after a failure or an interrupt, when the host may be unreachable
