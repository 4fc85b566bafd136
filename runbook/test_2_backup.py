"""Stage 2: back up. A backup counts only once it has been verified."""

from __future__ import annotations

from dataclasses import replace
from pathlib import PurePosixPath

from requorum.api import (
    ACTS,
    LOST,
    QUORUM,
    ClientHost,
    Cluster,
    EtcdMember,
    Problem,
    Role,
    V2Store,
    action,
    check_copy_complete,
    check_image_version,
    discard_advice,
    fence,
    host_binary_note,
    liveness_probe,
    note,
    note_each,
    operations,
    postcondition,
    precondition,
    record_backup,
    record_snapshot,
    require,
    step,
    verified_revision,
)


@step(20, "Write the recovery marker", on=Role.AFFECTED, when=ACTS, parallel=True, survivor_first=True)
def test_write_marker(etcd: EtcdMember, cluster: Cluster) -> None:
    """The marker records the host's original state, so that any control node can resume or abort the recovery.

    The survivor's comes first. If other markers name a survivor without one, an abort concludes that it was lost.
    """
    facts = etcd.surveyed
    removed = etcd.name in cluster.diagnosis.stale_members  # Step 11 fenced it, and an abort must leave it fenced.
    lost = cluster.run.has_lost_marker(etcd.name)
    check_version = needs_version_check(etcd, cluster)
    with action("write the recovery marker and make etcd's tools available") as executor:
        executor.apply(operations.marker.write_marker(facts, cluster.marker, removed=removed, lost=lost))
        extract_tools = operations.image_tools.extract_tools(facts)
        if facts.has_data or (facts.version_unconfirmed and check_version):
            executor.apply(extract_tools)
        elif error := executor.attempt(extract_tools):
            note(f"etcd and etcdctl could not be extracted from the image, but are not needed now: {error}")
    with postcondition("the host has the recovery marker"):
        assert etcd.marker == operations.marker.marker_for(facts, cluster.marker, removed=removed, lost=lost)
    if check_version:
        with postcondition("the etcd version in the image is suitable"):
            facts, joins = etcd.read_facts("versions"), etcd.name in cluster.diagnosis.joiners
            require(check_image_version(facts, cluster.survivor.surveyed, joins=joins))
            note(host_binary_note(facts) or f"The image {facts.image} contains etcd {facts.machine.etcd_version}.")


@step(21, "Back up the configuration", on=Role.AFFECTED, when=ACTS, parallel=True)
def test_back_up_configuration(etcd: EtcdMember, cluster: Cluster) -> None:
    """Each member has its own settings and certificates. Copy all of them, and fetch the copy to the control node."""
    backup = cluster.backup.configuration
    with copy_action("the configuration") as executor:
        executor.apply(operations.backup.back_up_configuration(etcd.surveyed, cluster.backup))
    with postcondition("the copy is intact and belongs to this member"):
        # Do not compare with the current files: a resumed recovery has edited them since the copy was made.
        require(etcd.check_copy_intact(backup))
        require(check_copy_owner(etcd, backup))
        record_backup(backup, cluster.backup.fetched_copy(etcd.name, "config"), "the configuration as surveyed")


@step(22, "Fence the host that lost its data", on=Role.EMPTIED, when=LOST, parallel=True)
def test_fence_emptied(etcd: EtcdMember) -> None:
    """Whenever a liveness probe kills the survivor, hosts without data could bootstrap an empty cluster."""
    fence(etcd)


@step(23, "Remove the survivor's liveness probe", on=Role.PROBED_SURVIVOR, when=LOST)
def test_remove_survivor_probe(etcd: EtcdMember, cluster: Cluster) -> None:
    """Without quorum the probe kills etcd about once a minute, even during the backup. Step 59 restores it."""
    with precondition("every reachable host without data is fenced", after=22):
        assert not set(cluster.unfenced()) & set(cluster.run.hosts(Role.EMPTIED))
    with action("stop etcd, remove the probe from its manifest, and start it again") as executor:
        executor.apply(operations.etcd.stop(etcd.surveyed))
        executor.apply(liveness_probe.remove_probe(etcd.surveyed))
        if error := executor.attempt(operations.etcd.start_without_quorum(etcd.surveyed)):
            note(f"etcd did not start again, but is not needed before the forced start: {error}")
    with postcondition("the manifest has no liveness probe"):
        assert not etcd.unit.probed


@step(24, "Back up the data", on=Role.AFFECTED, when=LOST, parallel=True)
def test_back_up_data(etcd: EtcdMember, cluster: Cluster, client: ClientHost) -> None:
    """Copy the database and WAL of every member that has them, and fetch the copy to the control node."""
    if etcd.surveyed.has_data:
        note_each([client.snapshot_note()])
    back_up_data(etcd, cluster, may_be_newer=False)


@step(25, "Save a snapshot", on=Role.HEALTHY_SURVIVOR, when=QUORUM)
def test_save_snapshot(etcd: EtcdMember, cluster: Cluster) -> None:
    """The cluster has quorum, so etcd can write the backup itself."""
    with action("save a snapshot and fetch it") as executor:
        executor.apply(operations.backup.save_snapshot(etcd.surveyed, cluster.backup, "before"))
    with postcondition("the snapshot is readable"):
        revision = read_revision(etcd, cluster, cluster.backup.snapshot("before", etcd.surveyed) / "snapshot.db")
        record_snapshot(etcd, cluster, "before", revision)


@step(27, "Back up the CA", on=Role.CA_HOSTS, when=ACTS)
def test_back_up_ca(etcd: EtcdMember, cluster: Cluster) -> None:
    """The CA may be on a member that is otherwise left alone. Issuing certificates changes the CA's database."""
    backup = cluster.backup.configuration
    with copy_action("the configuration") as executor:
        executor.apply(operations.backup.back_up_configuration(etcd.surveyed, cluster.backup))
    with postcondition("the copy is intact"):
        require(etcd.check_copy_intact(backup))
        record_backup(backup, cluster.backup.fetched_copy(etcd.name, "config"), "the configuration and CA as surveyed")


@step(28, "Back up the v2 data", on=Role.V2_SURVIVOR, when=ACTS)
def test_back_up_v2(etcd: EtcdMember, cluster: Cluster, v2: V2Store) -> None:
    """A snapshot does not contain keys written through the v2 API, so they are saved with `etcdctl backup`."""
    note_each(v2.notes())
    with action(
        "back up the v2 store, list the keys of each copy in a sandbox etcd, and fetch them",
        otherwise="If the disk is full, free space or set another `backup.directory`.\n"
        "If the sandbox etcd crashed, this member cannot start on its data either. "
        "Choose another member with `etcd.survivor`, or restore a snapshot.\nThen rerun.",
    ) as executor:
        # Without quorum, a member that has restarted since the survey no longer serves v2 requests.
        facts = replace(etcd.surveyed, v2=etcd.read_facts("v2").v2) if v2.is_quorum_lost else etcd.surveyed
        executor.apply(operations.backup.back_up_v2(facts, cluster.backup, running=not v2.is_quorum_lost))
    with postcondition("the copied data has every v2 key that the member serves"):
        require(v2.check_backup(etcd))
        record_backup(
            v2.backup_directory(etcd), cluster.backup.fetched_copy(etcd.name, "v2"), v2.describe_contents(etcd)
        )
        note_each(v2.skipped_parts(etcd))


@step(29, "Back up the failed member's data", on=Role.NEW_MEMBERS, when=QUORUM, parallel=True)
def test_back_up_old_data(etcd: EtcdMember, cluster: Cluster) -> None:
    """Copy what is left on a host that will join as a new member. Step 50 also keeps the original."""
    back_up_data(etcd, cluster, may_be_newer=True)


def needs_version_check(etcd: EtcdMember, cluster: Cluster) -> bool:
    """Return whether etcd will be started here although the survey could not confirm its version or the survivor's."""
    unconfirmed, diagnosis = etcd.surveyed.version_unconfirmed, cluster.diagnosis
    if etcd.name == diagnosis.survivor:
        return unconfirmed
    return etcd.name in diagnosis.joiners and (unconfirmed or cluster.survivor.surveyed.version_unconfirmed)


def copy_action(what: str) -> action:
    """Return the action of a step that copies something on the host and fetches the copy."""
    return action(
        f"copy {what} and fetch the copy",
        otherwise="Check the free space on the host and on the control node:\ndf -h\n"
        "Free space or set another `backup.directory`. If only the download fails, set `backup.fetch: false`. "
        "Then rerun.",
    )


def check_copy_owner(etcd: EtcdMember, backup: PurePosixPath) -> list[Problem]:
    """Return a problem if the copied configuration is another member's."""
    owner = etcd.conf_in(backup).name
    if owner == etcd.surveyed.conf.name:
        return []
    remedy = f"If several hosts share the backup directory, give each its own (`backup.directory`).\n{discard_advice(backup)}"
    return [Problem("backup-of-other-member", etcd.name, f"{backup} contains the configuration of {owner}.", remedy)]


def back_up_data(etcd: EtcdMember, cluster: Cluster, *, may_be_newer: bool) -> None:
    """Copy and verify the data directory. `may_be_newer` accepts a copy with a higher revision than the survey saw."""
    facts, surveyed = etcd.surveyed, cluster.surveyed_revision(etcd)
    backup = cluster.backup.data(facts)
    with copy_action("the data directory, if it has data,") as executor:
        executor.apply(operations.backup.back_up_data(facts, cluster.backup))
    with postcondition("the copy contains the WAL and the database, if the member has them"):
        require(check_copy_complete(cluster, etcd))
    with postcondition(
        "the copied database is readable and has a plausible revision", otherwise=discard_advice(backup)
    ):
        copied = read_revision(etcd, cluster, cluster.backup.database(facts)) if surveyed else 0
        # An interrupted run's copy may be older: a clean stop has since applied WAL entries, which the copy also has.
        assert copied >= min(1, surveyed), f"The copy is at revision {copied}. The survey read {surveyed}."
        assert may_be_newer or copied <= surveyed, f"The copy is at revision {copied}. The survey read {surveyed}."
        if copied:
            record_backup(backup, cluster.backup.fetched_copy(etcd.name, "data"), f"revision {copied}")


def read_revision(etcd: EtcdMember, cluster: Cluster, database: PurePosixPath) -> int:
    """Return the revision of a copied database, and add a note if etcd's own tool could not read it."""
    revision, remark = verified_revision(cluster, etcd, database)
    note_each([remark])
    return revision
