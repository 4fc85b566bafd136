"""Stage 2: back up. A backup counts only once it has been verified."""

from requorum.api import (
    ACTS,
    LOST,
    Cluster,
    Host,
    Role,
    action,
    note_each,
    operations,
    paths,
    postcondition,
    record_backup,
    require,
    step,
)
from requorum.internal import backups, check_quorum_still_lost, forced_start, host_state


@step(
    20,
    "Write the recovery marker",
    on=Role.AFFECTED,
    when=ACTS,
    parallel=True,
    survivor_first=True,
    needs_login=False,
    by_hand="# There is nothing to do. Only Requorum reads the marker.",
)
def test_write_marker(host: Host, cluster: Cluster) -> None:
    """The marker records the host's original state, so that any control node can resume or abort the recovery.

    The survivor's comes first. If other markers name a survivor without one, an abort concludes that it was lost.
    """
    history = host_state.marker_history(host, cluster)
    history["before_force"] = host.name in forced_start.find_hosts_to_notify(cluster.run)  # Only in a drill.
    with action("write the recovery marker and make etcd's tools available") as executor:
        executor.apply(operations.marker.write_marker(host.facts, cluster.marker, **history))
        host_state.provide_tools(executor, host, cluster)  # Only if they are in a container image.
    with postcondition("the host has the recovery marker"):
        marker = operations.marker.marker_for(host.facts, cluster.marker, **history)
        assert host.file(paths.RECOVERY_MARKER).content_string == marker.text()
    if host_state.needs_version_check(host, cluster):
        with postcondition("the etcd version in the image is suitable"):
            require(host_state.check_extracted_version(host, cluster))


@step(
    21,
    "Back up the configuration",
    on=backups.prepared_early,
    when=ACTS,
    parallel=True,
    needs_login=False,
    by_hand='mkdir -p "$BACKUP" && cp -a "$CONF" "$BACKUP/"  # Copy the certificates too.',
)
def test_back_up_configuration(host: Host, cluster: Cluster) -> None:
    """Each member has its own settings and certificates. Copy all of them, and fetch the copy to the control node."""
    with action("copy the configuration and have the copy fetched") as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))  # cp -a
        backups.save_log(executor, host.facts, cluster, "before")  # Only for a pod.
    with postcondition("the copy is intact and belongs to this member"):
        require(backups.check_configuration_copy(host, cluster))
        fetched = cluster.backup.fetched_copy(host.name, "config")
        record_backup(cluster.backup.configuration, fetched, "the configuration as surveyed")


# Next, only in special cases:
#   clients/platform_kubernetes (21.5), members/stale_members (21.8-22), members/manual_attempts (22.5),
#   runtimes/static_pods (23-23.5)


@step(
    24,
    "Back up the data",
    on=Role.AFFECTED,
    when=LOST,
    parallel=True,
    by_hand='mkdir -p "$BACKUP" && cp -a "$DATA_DIR" "$BACKUP/data"',
)
def test_back_up_data(host: Host, cluster: Cluster) -> None:
    """Copy the database and WAL of every member that has them. The copy is fetched once etcd accepts writes."""
    if host.facts.has_data:
        note_each([host.client.snapshot_note()])
    backup = cluster.backup.data(host.facts)
    advice = backups.discard_advice(backup)
    surveyed = cluster.surveyed_revision(host.etcd)  # A host without data has none.
    with action("copy the data directory, if it has data, and have the copy fetched") as executor:
        forced_start.begin_bumped_copy(host, cluster)  # Only if step 41.7 will need a large one.
        backups.copy_data_without_quorum(executor, host, cluster)  # cp -a
    with postcondition("the copy has the WAL and a readable database, if the member has them", otherwise=advice):
        copy = backups.read_data_copy(host, cluster)
        require(copy.missing)
    revisions = f"The copy is at revision {copy.revision}. The survey read {surveyed}."
    with postcondition("no quorum has returned and taken writes since the survey"):
        if copy.revision > backups.newest_revision(host, cluster):
            require(check_quorum_still_lost(cluster, revisions))
    with postcondition("the copy has a plausible revision", otherwise=advice):
        if surveyed:
            assert backups.is_plausible_revision(copy.revision, host, cluster), revisions
            record_backup(backup, None, f"revision {copy.revision}")


# Next, only in special cases:
#   members/stopped_members (24.5), members/with_quorum (25), data/salvage (25.5), data/undelete (25.7),
#   clients/platform_ansible (26), certificates/certificates (27), data/v2_data (28), members/with_quorum (29),
#   members/manual_attempts (29.05), members/replace_members (29.1-29.2)
