"""Keys that were written through etcd's v2 API, such as Flannel's."""

from __future__ import annotations

from dataclasses import replace

from requorum.api import (
    FROM_SURVIVOR,
    Cluster,
    Host,
    Role,
    V2Store,
    action,
    note_each,
    operations,
    postcondition,
    record_backup,
    require,
    step,
)


@step(28, "Back up the v2 data", on=Role.V2_SURVIVOR, when=FROM_SURVIVOR)
def test_back_up_v2(host: Host, cluster: Cluster, v2: V2Store) -> None:
    """A snapshot does not contain keys written through the v2 API, so they are saved with `etcdctl backup`."""
    note_each(v2.notes())
    with action(
        "back up the v2 store, list the keys of each copy in a sandbox etcd, and fetch them",
        otherwise="If the disk is full, free space or set another `backup.directory`.\n"
        "If the sandbox etcd crashed, this member cannot start on its data either. "
        "Choose another member with `etcd.survivor`, or restore a snapshot.\nThen rerun.",
    ) as executor:
        # Without quorum, a member that has restarted since the survey no longer serves v2 requests.
        facts = replace(host.facts, v2=host.etcd.read_facts("v2").v2) if v2.is_quorum_lost else host.facts
        executor.apply(operations.backup.back_up_v2(facts, cluster.backup, running=not v2.is_quorum_lost))
    with postcondition("the copied data has every v2 key that the member serves"):
        require(v2.check_backup(host.etcd))
        record_backup(
            v2.backup_directory(host.etcd),
            cluster.backup.fetched_copy(host.name, "v2"),
            v2.describe_contents(host.etcd),
        )
        note_each(v2.skipped_parts(host.etcd))
