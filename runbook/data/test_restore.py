"""Restore a snapshot (--restore): replace the data of every member, and start a new cluster.

These steps take the place of the forced start and the joins. The hosts are checked, fenced and verified as usual.
A restored member is not ready until a quorum runs. So these steps act on all hosts at once, with or without `-n`.
"""

import requorum.internal as internal
from requorum.api import (
    RESTORE,
    Change,
    Cluster,
    EtcdMember,
    Lasting,
    Role,
    action,
    note,
    note_each,
    operations,
    postcondition,
    precondition,
    require,
    step,
    wait_for,
)
from requorum.internal import NOSPACE, wait_until_writable

ALARM_TASKS = {
    NOSPACE: "The snapshot contained the NOSPACE alarm, which is now disarmed. The old cluster had reached its quota, so "
    "run `requorum check`, which shows how to make room if the database is still nearly full.",
    "CORRUPT": "The snapshot contained the CORRUPT alarm, which is now disarmed. The members of the old cluster had "
    "different data, and the snapshot has that of one of them. Check your data.",
}


@step(19, "Start the snapshot in a sandbox", on=Role.CONTROL_NODE, when=RESTORE, stage="1 verify snapshot")
def test_try_snapshot(cluster: Cluster) -> None:
    """Copy the snapshot to every host's backup directory, and start it with the hosts' own etcd and restore tool.

    The sandbox has no network. If anything fails, the copies are removed again.
    """
    with precondition("every host has the snapshot, and etcd starts on it"):
        problems, notes = internal.distribute_snapshot(cluster.run)
        require(problems)
    note_each(notes)


@step(52, "Restore the snapshot on every host", on=Role.CONTROL_NODE, when=RESTORE, stage="5 restore")
def test_stage_snapshot(cluster: Cluster) -> None:
    """The new data is written next to the old data, with a new token. So the cluster and its members get new IDs."""
    restoration = internal.Restoration(cluster)
    with action(
        "run `snapshot restore` into a staging directory on every host",
        otherwise="The old data is untouched. Correct what was found and rerun, or abort.",
    ) as executor:
        arguments = (cluster.recovery, restoration.settings, restoration.snapshot, cluster.backup.directory)

        def stage(etcd: EtcdMember) -> list[Change]:
            facts = etcd.read_facts("versions") if etcd.surveyed.version_unconfirmed else etcd.surveyed
            return operations.restore.stage(facts, *arguments)

        if not restoration.is_started:
            executor.apply_concurrently(restoration.collect(stage))
    with postcondition("every host has the restored database and WAL, unless they are in place already"):
        if not restoration.is_started:
            assert restoration.collect(restoration.missing_staged_files) == []


@step(53, "Replace the data on every host", on=Role.CONTROL_NODE, when=RESTORE)
def test_install_restored_data(cluster: Cluster) -> None:
    """The old data is moved aside, never deleted. The fences stay, so a reboot starts nothing."""
    restoration = internal.Restoration(cluster)
    with precondition("every reachable host is fenced, unless the restored cluster has been started", after=30):
        assert cluster.unfenced() == []
    with action("move the old data aside, move the restored data in, and edit initial-cluster") as executor:

        def install(etcd: EtcdMember) -> list[Change]:
            facts = etcd.read_facts("conf")
            changes = operations.restore.install(facts, cluster.recovery)
            return changes + operations.restore.list_members(facts, restoration.settings)

        if not restoration.is_started:
            executor.apply_concurrently(restoration.collect(install), together=True)
    with postcondition("every host has the restored data in place"):
        if not restoration.is_started:
            assert restoration.collect(restoration.missing_files) == []
        note_each([restoration.old_data_note])


@step(54, "Start the restored cluster", on=Role.CONTROL_NODE, when=RESTORE, destructive=True)
def test_start_restored_cluster(cluster: Cluster) -> None:
    """Clients can write as soon as a quorum runs, so this is the point of no return."""
    restoration = internal.Restoration(cluster)
    settings, size = restoration.settings, restoration.snapshot.size
    otherwise = cluster.survivor.log_advice_with(
        "A member waits for a quorum, so the cause may be on another host. Check the log on each.",
        "Correct the fault, and rerun.",
    )
    with action("remove the fences and start etcd on every host", otherwise=otherwise) as executor:
        executor.apply_concurrently(
            restoration.collect(lambda etcd: operations.restore.start(etcd.surveyed, cluster.recovery, settings, size))
        )
    with postcondition("every member is in the new cluster, and lists the others", otherwise=otherwise):
        wait_for(lambda: restoration.collect(restoration.differences), [], timeout=60)


@step(55, "Disarm the snapshot's alarms", on=Role.CONTROL_NODE, when=RESTORE)
def test_disarm_stored_alarms(cluster: Cluster) -> None:
    """A snapshot contains the alarms of the old cluster. With one of them, the new cluster would refuse writes."""
    with action("disarm any alarm") as executor:
        if alarms := internal.Restoration(cluster).alarms():
            for kind in alarms:
                note(Lasting(ALARM_TASKS.get(kind, f"The alarm {kind} was disarmed.")), "manual-task")
            executor.apply(operations.restore.disarm_alarms(cluster.survivor.surveyed))
    with postcondition("the cluster accepts writes"):
        wait_until_writable(cluster.survivor)
        note("The cluster accepts writes again.", topic="writable")


@step(56, "Compare every member with the snapshot", on=Role.CONTROL_NODE, when=RESTORE)
def test_compare_with_snapshot(cluster: Cluster) -> None:
    """At the snapshot's revision, every member must have the snapshot's keys and values."""
    with postcondition("no key differs from the snapshot"):
        problems, notes = internal.compare_with_snapshot(cluster, cluster.diagnosis.members)
        require(problems)
        note_each(notes)
