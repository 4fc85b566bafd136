"""Stage 2: back up. A backup counts only once it has been verified."""

from __future__ import annotations

import math

from requorum.api import (
    ACTS,
    COPY_ADVICE,
    LOST,
    BumpCheck,
    Cluster,
    Executor,
    Host,
    Role,
    Roles,
    action,
    check_copy_complete,
    check_copy_intact,
    check_copy_owner,
    check_image_version,
    check_quorum_still_lost,
    copy_data,
    discard_advice,
    host_binary_note,
    note,
    note_each,
    operations,
    paths,
    postcondition,
    read_revision,
    record_backup,
    require,
    role,
    save_log,
    step,
)


@role
def prepared_early(roles: Roles) -> set[str]:
    """Select the affected hosts, except those without data that are only fenced before the forced start."""
    return set(roles.hosts(Role.AFFECTED)) - set(roles.hosts(Role.PREPARED_LATE))


@step(
    20, "Write the recovery marker", on=Role.AFFECTED, when=ACTS, parallel=True, survivor_first=True, needs_login=False
)
def test_write_marker(host: Host, cluster: Cluster) -> None:
    """The marker records the host's original state, so that any control node can resume or abort the recovery.

    The survivor's comes first. If other markers name a survivor without one, an abort concludes that it was lost.
    """
    facts, history = host.facts, history_of(host, cluster)
    with action("write the recovery marker and make etcd's tools available") as executor:
        executor.apply(operations.marker.write_marker(facts, cluster.marker, **history))
        provide_tools(executor, host, cluster)
    with postcondition("the host has the recovery marker"):
        marker = operations.marker.marker_for(facts, cluster.marker, **history)
        assert host.file(paths.RECOVERY_MARKER).content_string == marker.text()
    if needs_version_check(host, cluster):
        with postcondition("the etcd version in the image is suitable"):
            verify_version(host, cluster)


@step(21, "Back up the configuration", on=prepared_early, when=ACTS, parallel=True, needs_login=False)
def test_back_up_configuration(host: Host, cluster: Cluster) -> None:
    """Each member has its own settings and certificates. Copy all of them, and fetch the copy to the control node."""
    backup = cluster.backup.configuration
    with action("copy the configuration and have the copy fetched", otherwise=COPY_ADVICE) as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))
        save_log(executor, host.facts, cluster, "before")
    with postcondition("the copy is intact and belongs to this member"):
        # Do not compare with the current files: a resumed recovery has edited them since the copy was made.
        require(check_copy_intact(host, backup))
        require(check_copy_owner(host, backup))
        record_backup(backup, cluster.backup.fetched_copy(host.name, "config"), "the configuration as surveyed")


@step(24, "Back up the data", on=Role.AFFECTED, when=LOST, parallel=True)
def test_back_up_data(host: Host, cluster: Cluster) -> None:
    """Copy the database and WAL of every member that has them. The copy is fetched once etcd accepts writes.

    If the survivor's database is large, the copy for step 41.7 is begun here too, in the background.
    """
    if host.facts.has_data:
        note_each([host.client.snapshot_note()])
    backup, surveyed = cluster.backup.data(host.facts), cluster.surveyed_revision(host.etcd)
    with action(
        "copy the data directory, if it has data, and have the copy fetched", otherwise=COPY_ADVICE
    ) as executor:
        if host.name in cluster.run.hosts(Role.FORCED_ON_COPY) and BumpCheck(cluster).begin_forced_copy():
            note("A second copy is forced and bumped in the background.")
        copy_data(executor, host, cluster)
    with postcondition("the copy contains the WAL and the database, if the member has them"):
        require(check_copy_complete(cluster, host.etcd))
    copied, newest = 0, newest_revision(host, cluster)
    with postcondition("the copied database is readable", otherwise=discard_advice(backup)):
        if surveyed:
            copied = read_revision(host, cluster, cluster.backup.database(host.facts))
    revisions = f"The copy is at revision {copied}. The survey read {surveyed}."
    with postcondition("no quorum has returned and taken writes since the survey"):
        if copied > newest:
            require(check_quorum_still_lost(cluster, revisions))
    with postcondition("the copy has a plausible revision", otherwise=discard_advice(backup)):
        if surveyed:
            assert 0 < copied <= newest, revisions
            record_backup(backup, None, f"revision {copied}")


# The details of the steps above


def history_of(host: Host, cluster: Cluster) -> dict[str, bool]:
    """Return what the marker records about the host's past. An abort must leave a removed member fenced, for example."""
    return {
        "removed": host.name in cluster.diagnosis.stale_members,
        "lost": cluster.run.has_lost_marker(host.name),
        "foreign": host.name in cluster.diagnosis.stopped_after_abort,
    }


def provide_tools(executor: Executor, host: Host, cluster: Cluster) -> None:
    """Extract etcd and etcdctl if they are in an image. A failure is only noted on a host that can do without them."""
    facts, extract = host.facts, operations.image_tools.extract_tools(host.facts)
    if (
        facts.has_data
        or cluster.diagnosis.restore
        or (facts.version_unconfirmed and needs_version_check(host, cluster))
    ):
        executor.apply(extract)
    elif error := executor.attempt(extract):
        note(f"etcd and etcdctl could not be extracted from the image, but are not needed now: {error}")


def verify_version(host: Host, cluster: Cluster) -> None:
    """Read the version of the extracted etcd, and require that it suits the cluster."""
    facts, joins = host.etcd.read_facts("versions"), host.name in cluster.run.hosts(Role.INCOMING)
    restores = host.name in cluster.run.hosts(Role.RESTORED)
    require(check_image_version(facts, cluster.survivor.surveyed, joins=joins, restores=restores))
    note(host_binary_note(facts) or f"The image {facts.image} contains etcd {facts.machine.etcd_version}.")


def needs_version_check(host: Host, cluster: Cluster) -> bool:
    """Return whether etcd will be started here although the survey could not confirm its version or the survivor's."""
    unconfirmed, diagnosis = host.facts.version_unconfirmed, cluster.diagnosis
    if host.name == diagnosis.survivor or host.name in cluster.run.hosts(Role.RESTORED):
        return unconfirmed or host.facts.machine.tools_assumed
    return host.name in diagnosis.joiners and (unconfirmed or cluster.survivor.surveyed.version_unconfirmed)


def newest_revision(host: Host, cluster: Cluster) -> float:
    """Return the highest revision that a copy can have. It is the surveyed one, unless the member still took writes.

    An interrupted run's copy may be older: a clean stop has since applied WAL entries, which the copy also has.
    """
    took_writes = host.facts.api.is_healthy or host.name in cluster.diagnosis.other_cluster
    return math.inf if took_writes else cluster.surveyed_revision(host.etcd)
