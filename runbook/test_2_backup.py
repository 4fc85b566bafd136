"""Stage 2: back up. A backup counts only once it has been verified."""

from __future__ import annotations

from dataclasses import replace
from pathlib import PurePosixPath

from requorum.api import (
    ACTS,
    LOST,
    QUORUM,
    RESTORE,
    Cluster,
    Host,
    Problem,
    Role,
    V2Store,
    action,
    check_copy_complete,
    check_image_version,
    discard_advice,
    fetch_later,
    host_binary_note,
    liveness_probe,
    note,
    note_each,
    operations,
    paths,
    postcondition,
    precondition,
    record_backup,
    record_snapshot,
    require,
    save_snapshot,
    step,
    verified_revision,
    wait_until,
)


@step(20, "Write the recovery marker", on=Role.AFFECTED, when=ACTS, parallel=True, survivor_first=True)
def test_write_marker(host: Host, cluster: Cluster) -> None:
    """The marker records the host's original state, so that any control node can resume or abort the recovery.

    The survivor's comes first. If other markers name a survivor without one, an abort concludes that it was lost.
    """
    facts = host.facts
    removed = host.name in cluster.diagnosis.stale_members  # Step 11 fenced it, and an abort must leave it fenced.
    lost = cluster.run.has_lost_marker(host.name)
    foreign = host.name in cluster.diagnosis.stopped_after_abort
    check_version = needs_version_check(host, cluster)
    with action("write the recovery marker and make etcd's tools available") as executor:
        executor.apply(
            operations.marker.write_marker(facts, cluster.marker, removed=removed, lost=lost, foreign=foreign)
        )
        extract_tools = operations.image_tools.extract_tools(facts)
        if facts.has_data or cluster.diagnosis.restore or (facts.version_unconfirmed and check_version):
            executor.apply(extract_tools)
        elif error := executor.attempt(extract_tools):
            note(f"etcd and etcdctl could not be extracted from the image, but are not needed now: {error}")
    with postcondition("the host has the recovery marker"):
        marker = operations.marker.marker_for(facts, cluster.marker, removed=removed, lost=lost, foreign=foreign)
        assert host.file(paths.RECOVERY_MARKER).content_string == marker.text()
    if check_version:
        with postcondition("the etcd version in the image is suitable"):
            facts = host.etcd.read_facts("versions")
            joins = host.name in (*cluster.diagnosis.joiners, *cluster.run.hosts(Role.RESTORED))
            require(check_image_version(facts, cluster.survivor.surveyed, joins=joins))
            note(host_binary_note(facts) or f"The image {facts.image} contains etcd {facts.machine.etcd_version}.")


@step(21, "Back up the configuration", on=Role.AFFECTED, when=ACTS, parallel=True)
def test_back_up_configuration(host: Host, cluster: Cluster) -> None:
    """Each member has its own settings and certificates. Copy all of them, and fetch the copy to the control node."""
    backup = cluster.backup.configuration
    with copy_action("the configuration") as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))
        if error := executor.attempt(operations.pod_log.save(host.facts, cluster.backup, "before")):
            note(f"The pod's log could not be saved: {error}")
    with postcondition("the copy is intact and belongs to this member"):
        # Do not compare with the current files: a resumed recovery has edited them since the copy was made.
        require(check_copy_intact(host, backup))
        require(check_copy_owner(host, backup))
        record_backup(backup, cluster.backup.fetched_copy(host.name, "config"), "the configuration as surveyed")


@step(22, "Fence the host that lost its data", on=Role.EMPTIED, when=ACTS, parallel=True)
def test_fence_emptied(host: Host, cluster: Cluster) -> None:
    """Whenever a liveness probe kills the survivor, hosts without data could bootstrap an empty cluster.

    If they have done so, that cluster is stopped here, before its data is copied. A running survivor is stopped first,
    because a leader that stops starts an election, in which the survivor would take part.
    """
    with action("fence the host and stop etcd") as executor:
        if cluster.diagnosis.is_survivor_exposed:
            executor.apply(operations.etcd.stop(cluster.survivor.surveyed))
        executor.apply(operations.fence.fence_host(host.facts))
    with postcondition("etcd is stopped, its ports are closed, and the fence is active"):
        wait_until(host.etcd.is_fenced, timeout=30)
    with postcondition("the fence is on disk, so it outlasts a reboot"):
        fence = host.file(host.facts.unit.runtime.fence)
        assert fence.is_file, f"{fence.path} is missing."


@step(23, "Remove the survivor's liveness probe", on=Role.PROBED_SURVIVOR, when=LOST)
def test_remove_survivor_probe(host: Host, cluster: Cluster) -> None:
    """Without quorum the probe kills etcd about once a minute, even during the backup. Step 59 restores it."""
    with precondition("every reachable host without data is fenced", after=22):
        assert not set(cluster.unfenced()) & set(cluster.run.hosts(Role.EMPTIED))
    with action("stop etcd, remove the probe from its manifest, and start it again") as executor:
        executor.apply(operations.etcd.stop(host.facts))
        executor.apply(liveness_probe.remove_probe(host.facts))
        if error := executor.attempt(operations.etcd.start_without_quorum(host.facts)):
            note(f"etcd did not start again, but is not needed before the forced start: {error}")
    with postcondition("the manifest has no liveness probe"):
        assert not host.etcd.unit.probed
    with postcondition("the original manifest is saved"):
        assert host.file(paths.SAVED_MANIFEST).is_file, f"{paths.SAVED_MANIFEST} is missing."


@step(23.5, "Stop the survivor before a probe kills it", on=Role.FAILING_SURVIVOR, when=LOST)
def test_stop_failing_survivor(host: Host, cluster: Cluster) -> None:
    """kubeadm's startup probe kills an etcd that has found no quorum after four minutes, even during the backup."""
    with precondition("every reachable host without data is fenced", after=22):
        assert not set(cluster.unfenced()) & set(cluster.run.hosts(Role.EMPTIED))
    with action("stop etcd, which is not needed before the forced start") as executor:
        executor.apply(operations.etcd.stop(host.facts))
    with postcondition("etcd is stopped, and its manifest is moved out"):
        wait_until(host.etcd.is_fenced, timeout=30)


@step(24, "Back up the data", on=Role.AFFECTED, when=LOST, parallel=True)
def test_back_up_data(host: Host, cluster: Cluster) -> None:
    """Copy the database and WAL of every member that has them. The copy is fetched once etcd accepts writes."""
    if host.facts.has_data:
        note_each([host.client.snapshot_note()])
    # Another cluster has taken writes until step 22. A survivor that served together with it has received them.
    back_up_data(host, cluster, may_be_newer=host.facts.api.is_healthy or host.name in cluster.diagnosis.other_cluster)


@step(25, "Save a snapshot", on=Role.HEALTHY_SURVIVOR, when=QUORUM)
def test_save_snapshot(host: Host, cluster: Cluster) -> None:
    """The cluster has quorum, so etcd can write the backup itself."""
    with action("save a snapshot and have it fetched") as executor:
        save_snapshot(executor, host.etcd, cluster, "before")
    with postcondition("the snapshot is readable"):
        revision = read_revision(host, cluster, cluster.backup.snapshot("before", host.facts) / "snapshot.db")
        record_snapshot(host.etcd, cluster, "before", revision)


@step(27, "Back up the CA", on=Role.CA_HOSTS, when=ACTS)
def test_back_up_ca(host: Host, cluster: Cluster) -> None:
    """The CA may be on a member that is otherwise left alone. Issuing certificates changes the CA's database."""
    backup = cluster.backup.configuration
    with copy_action("the configuration") as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))
    with postcondition("the copy is intact"):
        require(check_copy_intact(host, backup))
        record_backup(backup, cluster.backup.fetched_copy(host.name, "config"), "the configuration and CA as surveyed")


@step(28, "Back up the v2 data", on=Role.V2_SURVIVOR, when=ACTS - RESTORE)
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


@step(29, "Back up the failed member's data", on=Role.NEW_MEMBERS, when=QUORUM, parallel=True)
def test_back_up_old_data(host: Host, cluster: Cluster) -> None:
    """Copy what is left on a host that will join as a new member. Step 50 also keeps the original."""
    back_up_data(host, cluster, may_be_newer=True)


def needs_version_check(host: Host, cluster: Cluster) -> bool:
    """Return whether etcd will be started here although the survey could not confirm its version or the survivor's."""
    unconfirmed, diagnosis = host.facts.version_unconfirmed, cluster.diagnosis
    if host.name == diagnosis.survivor or host.name in cluster.run.hosts(Role.RESTORED):
        return unconfirmed or host.facts.machine.tools_assumed
    return host.name in diagnosis.joiners and (unconfirmed or cluster.survivor.surveyed.version_unconfirmed)


def copy_action(what: str) -> action:
    """Return the action of a step that copies something on the host and fetches the copy."""
    return action(
        f"copy {what} and have the copy fetched",
        otherwise="Check the free space on the host and on the control node:\ndf -h\n"
        "Free space or set another `backup.directory`. If only the download fails, set `backup.fetch: false`. "
        "Then rerun.",
    )


def check_copy_intact(host: Host, backup: PurePosixPath) -> list[Problem]:
    """Return a problem if any file of a backup fails its checksum."""
    result = host.run("cd %s && sha256sum --quiet --check %s", backup, paths.CHECKSUMS, timeout=300)
    if result.succeeded:
        return []
    summary = f"The backup {backup} does not match its checksums.\n{result.stdout}{result.stderr}".strip()
    return [Problem("backup-damaged", host.name, summary, discard_advice(backup))]


def check_copy_owner(host: Host, backup: PurePosixPath) -> list[Problem]:
    """Return a problem if the copied configuration is another member's."""
    owner = host.etcd.conf_in(backup).name
    if owner == host.facts.conf.name:
        return []
    remedy = f"If several hosts share the backup directory, give each its own (`backup.directory`).\n{discard_advice(backup)}"
    return [Problem("backup-of-other-member", host.name, f"{backup} contains the configuration of {owner}.", remedy)]


def back_up_data(host: Host, cluster: Cluster, *, may_be_newer: bool) -> None:
    """Copy and verify the data directory. `may_be_newer` accepts a copy with a higher revision than the survey saw."""
    facts, surveyed = host.facts, cluster.surveyed_revision(host.etcd)
    backup = cluster.backup.data(facts)
    with copy_action("the data directory, if it has data,") as executor:
        executor.apply(operations.backup.back_up_data(facts, cluster.backup.on_host))
        fetch_later(executor, cluster.run, host.name, operations.backup.data_copies(facts, cluster.backup))
    with postcondition("the copy contains the WAL and the database, if the member has them"):
        require(check_copy_complete(cluster, host.etcd))
    with postcondition(
        "the copied database is readable and has a plausible revision", otherwise=discard_advice(backup)
    ):
        copied = read_revision(host, cluster, cluster.backup.database(facts)) if surveyed else 0
        # An interrupted run's copy may be older: a clean stop has since applied WAL entries, which the copy also has.
        assert copied >= min(1, surveyed), f"The copy is at revision {copied}. The survey read {surveyed}."
        assert may_be_newer or copied <= surveyed, f"The copy is at revision {copied}. The survey read {surveyed}."
        if copied:
            record_backup(backup, None, f"revision {copied}")


def read_revision(host: Host, cluster: Cluster, database: PurePosixPath) -> int:
    """Return the revision of a copied database, and add a note if etcd's own tool could not read it."""
    revision, remark = verified_revision(cluster, host.etcd, database)
    note_each([remark])
    return revision
