"""Save the recovery's final snapshot while the last member joins, so that its fetch overlaps the steps that follow.

Nothing depends on this attempt. The step that saves the snapshot finds it complete, or saves it then.
"""

import threading
from collections.abc import Sequence
from contextlib import suppress
from contextvars import copy_context

from requorum.audit.journal.file import JournalError
from requorum.audit.journal.records import Noted, Planned
from requorum.audit.plan_comparison import FRESH_SNAPSHOT
from requorum.hosts.changes.backup import SaveSnapshot, SaveSnapshotAlongside
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.backup import save_snapshot, snapshot_copy
from requorum.hosts.recovery.backups.fetch import fetch_later
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.offline.local_disk import measure_locally
from requorum.remote.probes.disk import Room
from requorum.run.executor import OrphanedError
from requorum.run.verdict import Verdict

SMALLEST_BYTES = 32 << 20
"""A smaller database is saved and fetched in about a second."""
_COPIES = 3
"""If the join fails, the disks need room for this snapshot and for the two that the next run may save."""


class EarlySnapshot:
    """The snapshot that a join may start. Leaving the block waits for it, because a restart of etcd would cut it off.

    Example:
        with EarlySnapshot(cluster) as snapshot, action("join") as executor:
            snapshot.start_if_last(host.name)
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._thread: threading.Thread | None = None

    def __enter__(self) -> EarlySnapshot:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if self._thread is None:
            return
        try:
            if not isinstance(error, (KeyboardInterrupt, SystemExit)):
                self._thread.join()
        finally:
            if self._thread.is_alive():  # It must not write to the journal after the run's last record.
                self._cluster.run.journal.refuse_other_threads()

    def start_if_last(self, joiner: str) -> None:
        """Start saving, if this is the last join after a forced start and the database is large."""
        cluster = self._cluster
        if cluster.diagnosis.verdict is not Verdict.LOST or cluster.run.mode != "recovery":
            return
        run, survivor = cluster.run, cluster.survivor.surveyed
        if not cluster.is_compared_next(joiner) or not is_worthwhile(survivor, measure_locally(run.folder)):
            return
        [save] = save_snapshot(survivor, cluster.backup.on_host, "after")
        planned = next(entry.record for entry in run.journal.entries() if isinstance(entry.record, Planned))
        # A platform's own method needs its API server, which may not be ready yet.
        if type(save) is SaveSnapshot and is_order_free([step.step for step in planned.steps], run.step):
            change = SaveSnapshotAlongside(save.host, save.to, size=save.size, saves_status=save.saves_status)
            self._thread = threading.Thread(target=copy_context().run, args=(self._save, change), daemon=True)
            self._thread.start()
            # Otherwise it would queue behind `member add`, and miss the seconds for which etcd refuses that.
            while self._thread.is_alive() and not change.has_begun.wait(0.05):
                continue

    def _save(self, change: SaveSnapshot) -> None:
        cluster, run = self._cluster, self._cluster.run
        executor = run.executor(run.step)
        with suppress(JournalError, OrphanedError):  # The join meets these too, and reports them.
            if error := executor.attempt([change]):
                text = f"The snapshot could not be saved during the join, so it is saved later: {error}"
                run.journal.add(Noted(run.step, change.host, text, ""))
            elif run.inventory.backup.fetch != "before":
                copy = snapshot_copy(cluster.survivor.surveyed, cluster.backup, "after")
                fetch_later(executor, run, change.host, [copy])


def is_worthwhile(survivor: HostFacts, control_node: Room) -> bool:
    """Return whether the database is large, and an early snapshot cannot take the space that a rerun needs."""
    size = database_bytes(survivor)
    needed = survivor.machine.data_used + _COPIES * size
    has_space = survivor.machine.backup_room.has_space_for(needed) and control_node.has_space_for(needed)
    return size >= SMALLEST_BYTES and has_space


def is_order_free(steps: Sequence[str], current: str) -> bool:
    """Return whether a later step saves the snapshot, with no site step in between whose writes it should contain."""
    for step in steps[steps.index(current) :]:
        if step.startswith(FRESH_SNAPSHOT):
            return True
        if "::" in step:  # Only the ID of a site step includes its file.
            break
    return False
