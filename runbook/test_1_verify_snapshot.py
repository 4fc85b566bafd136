"""Stage 1 of a restore: verify that the hosts' etcd starts on the snapshot."""

from __future__ import annotations

from requorum.api import RESTORE, Cluster, Role, distribute_snapshot, note_each, precondition, require, step


@step(19, "Start the snapshot in a sandbox", on=Role.CONTROL_NODE, when=RESTORE)
def test_try_snapshot(cluster: Cluster) -> None:
    """Copy the snapshot to every host's backup directory, and start it with the hosts' own etcd and restore tool.

    The sandbox has no network. If anything fails, the copies are removed again.
    """
    with precondition("every host has the snapshot, and etcd starts on it"):
        problems, notes = distribute_snapshot(cluster.run)
        require(problems)
    note_each(notes)
