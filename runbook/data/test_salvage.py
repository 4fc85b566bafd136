"""Salvage damaged data, or return to a revision (--to-revision).

etcd has replayed the WAL in a sandbox before the confirmation, and the steps of a restore install the result. The steps here
back up the present data first.
"""

from requorum.api import (
    RESTORE,
    Cluster,
    Host,
    action,
    operations,
    postcondition,
    precondition,
    record_backup,
    require,
    step,
)
from requorum.internal import (
    Roles,
    check_backup_space,
    check_copy_complete,
    copy_data,
    read_revision,
    record_snapshot,
    role,
    save_snapshot,
    stage_of,
)


@role
def holders(roles: Roles) -> set[str]:
    """Select the hosts whose data is backed up: every one that does not serve, and one of those that do."""
    diagnosis = roles.diagnosis
    if diagnosis.restore is None or diagnosis.restore.replayed is None or any(map(stage_of, roles.reached.values())):
        return set()
    hosts = [roles.reached[name] for name in diagnosis.members if name in diagnosis.others]
    serving = [facts.name for facts in hosts if facts.api.is_healthy]
    return {facts.name for facts in hosts if facts.has_data or facts.db_only_revision} - set(serving[1:])


@role
def serving_holder(roles: Roles) -> set[str]:
    """Select the one serving member whose data is backed up."""
    return {name for name in roles.hosts(holders) if roles.reached[name].api.is_healthy}


@role
def failed_holders(roles: Roles) -> set[str]:
    """Select the hosts whose data is backed up, and that do not serve."""
    return set(roles.hosts(holders)) - set(roles.hosts(serving_holder))


@step(
    18.5,
    "Check the room for a backup",
    on=holders,
    when=RESTORE,
    parallel=True,
    stage="1 verify snapshot",
    read_only=True,
)
def test_room_for_present_data(host: Host) -> None:
    """A plain restore only moves the data aside, so the earlier checks have not counted a copy."""
    with precondition("the backup directory has room for the present data"):
        require(check_backup_space(host.facts, may_have_tail=False))


@step(25.5, "Save a snapshot of the present data", on=serving_holder, when=RESTORE)
def test_save_present_data(host: Host, cluster: Cluster) -> None:
    """Restoring this snapshot undoes the return to an earlier revision."""
    with action("save a snapshot and have it fetched") as executor:
        save_snapshot(executor, host.etcd, cluster, "before")
    with postcondition("the snapshot is readable"):
        revision = read_revision(host, cluster, cluster.backup.snapshot("before", host.facts) / "snapshot.db")
        record_snapshot(host.etcd, cluster, "before", revision)


@step(30.3, "Back up the members' files", on=failed_holders, when=RESTORE, parallel=True, stage="3 remove members")
def test_back_up_present_files(host: Host, cluster: Cluster) -> None:
    """The files may be damaged, and keep changing while etcd restarts. So they are copied as they are, after the fence."""
    with action("copy the data directory and have the copy fetched") as executor:
        copy_data(executor, host, cluster)
    with postcondition("the copy contains the WAL and the database, if the member has them"):
        require(check_copy_complete(cluster, host.etcd))
        for copy in operations.backup.data_copies(host.facts, cluster.backup):
            record_backup(copy.place, None, "the files as they were found")
