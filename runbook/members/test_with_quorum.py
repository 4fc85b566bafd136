"""Replace failed members of a cluster that has quorum. Nothing is forced, and the hosts then join as usual."""

from requorum.api import (
    ANSWERS,
    QUORUM,
    Cluster,
    Host,
    Role,
    action,
    operations,
    postcondition,
    precondition,
    record_backup,
    require,
    step,
    wait_for,
)
from requorum.internal import (
    Roles,
    check_copy_complete,
    copy_data,
    discard_advice,
    has_written_data,
    read_revision,
    record_snapshot,
    role,
    save_snapshot,
)


@role
def serving_survivor(roles: Roles) -> set[str]:
    """Select the survivor if it was healthy in the survey, or serves once the stopped members have started."""
    if roles.diagnosis.is_planned and not roles.diagnosis.removals:
        return set()
    return set(roles.hosts(Role.SURVIVOR if roles.diagnosis.to_start else Role.HEALTHY_SURVIVOR))


@role
def failed_hosts(roles: Roles) -> set[str]:
    """Select the hosts that join as new members, except those whose data is copied only after their fence."""
    hosts = set(roles.hosts(Role.NEW_MEMBERS))
    if roles.diagnosis.is_planned:  # A new host has not failed, and has nothing to copy.
        hosts = {name for name in hosts if has_written_data(roles.reached[name])}
    return hosts - {member.host for member in roles.diagnosis.replaced}


@step(
    14,
    "Compare the healthy members",
    on=Role.CONTROL_NODE,
    when=ANSWERS,
    read_only=True,
    by_hand='etcdctl --endpoints="$ALL" endpoint hashkv || true  # While nobody writes, the hashes must be equal.',
)
def test_same_data(cluster: Cluster) -> None:
    """Quorum does not imply equal data: an emptied member may have rejoined under its old ID (etcd issue 10254)."""
    with precondition(
        "all healthy members have the same hash",
        otherwise="Rerun to compare them again. If they still differ, that run shows how to repair them.",
    ):
        if cluster.diagnosis.other_cluster:  # Its hosts are healthy too, and are known to differ.
            # An interrupted run may have left the survivor stopped.
            healthy = [name for name in cluster.diagnosis.members if cluster.member(name).surveyed.api.is_healthy]
            wait_for(lambda: cluster.differing(healthy), [], timeout=15)
        else:
            wait_for(cluster.differing_members, [], timeout=15)


@step(
    25,
    "Save a snapshot",
    on=Role.HEALTHY_SURVIVOR,
    when=QUORUM,
    by_hand='mkdir -p "$BACKUP" && etcdctl --endpoints="$SURVIVOR" snapshot save "$BACKUP/before.db"',
)
def test_save_snapshot(host: Host, cluster: Cluster) -> None:
    """The cluster has quorum, so etcd can write the backup itself."""
    with action("save a snapshot and have it fetched") as executor:
        save_snapshot(executor, host.etcd, cluster, "before")
    with postcondition("the snapshot is readable"):
        revision = read_revision(host, cluster, cluster.backup.snapshot("before", host.facts) / "snapshot.db")
        record_snapshot(host.etcd, cluster, "before", revision)


@step(
    29,
    "Back up the failed member's data",
    on=failed_hosts,
    when=QUORUM,
    parallel=True,
    by_hand='mkdir -p "$BACKUP" && { [ ! -e "$DATA_DIR" ] || cp -a "$DATA_DIR" "$BACKUP/data"; }',
)
def test_back_up_old_data(host: Host, cluster: Cluster) -> None:
    """Copy what is left on a host that will join as a new member. Step 50 also keeps the original."""
    backup, surveyed = cluster.backup.data(host.facts), cluster.surveyed_revision(host.etcd)
    with action("copy the data directory, if it has data, and have the copy fetched") as executor:
        copy_data(executor, host, cluster)
    with postcondition("the copy contains the WAL and the database, if the member has them"):
        require(check_copy_complete(cluster, host.etcd))
    with postcondition(
        "the copied database is readable and has a plausible revision", otherwise=discard_advice(backup)
    ):
        if surveyed:
            copied = read_revision(host, cluster, cluster.backup.database(host.facts))
            assert copied > 0, f"The copy is at revision {copied}. The survey read {surveyed}."
            record_backup(backup, None, f"revision {copied}")


@step(
    31,
    "Remove the failed members",
    on=serving_survivor,
    when=QUORUM,
    stage="3 remove members",
    by_hand='etcdctl --endpoints="$SURVIVOR" member list  # Remove each failed member with `member remove ID`.',
)
def test_remove_failed(host: Host, cluster: Cluster) -> None:
    """With quorum, members are removed by ID. Without it, the forced start removes them."""
    removals = cluster.diagnosis.removals
    with action("remove the members that will not come back") as executor:
        executor.apply(operations.membership.remove(host.facts, removals))
    with postcondition("none of them is in the member list"):
        assert not {member.id for member in host.etcd.members.members} & {member.id for member in removals}
