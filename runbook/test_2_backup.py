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
from requorum.internal import (
    Roles,
    begin_bumped_copy,
    check_copy_complete,
    check_copy_intact,
    check_copy_owner,
    check_quorum_still_lost,
    copy_data_without_quorum,
    discard_advice,
    is_plausible_revision,
    marker_history,
    newest_revision,
    provide_tools,
    read_ahead,
    read_revision,
    role,
    save_log,
    verify_image_version,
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
    facts = host.facts
    history = marker_history(host, cluster)
    with action("write the recovery marker and make etcd's tools available") as executor:
        executor.apply(operations.marker.write_marker(facts, cluster.marker, **history))
        provide_tools(executor, host, cluster)
    with postcondition("the host has the recovery marker"):
        marker = operations.marker.marker_for(facts, cluster.marker, **history)
        assert host.file(paths.RECOVERY_MARKER).content_string == marker.text()
    verify_image_version(host, cluster)


@step(21, "Back up the configuration", on=prepared_early, when=ACTS, parallel=True, needs_login=False)
def test_back_up_configuration(host: Host, cluster: Cluster) -> None:
    """Each member has its own settings and certificates. Copy all of them, and fetch the copy to the control node."""
    backup = cluster.backup.configuration
    with action("copy the configuration and have the copy fetched") as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))
        save_log(executor, host.facts, cluster, "before")
    with postcondition("the copy is intact and belongs to this member"):
        # Do not compare with the current files: a resumed recovery has edited them since the copy was made.
        check_owner = read_ahead(lambda: check_copy_owner(host, backup))
        require(check_copy_intact(host, backup))
        require(check_owner())
        record_backup(backup, cluster.backup.fetched_copy(host.name, "config"), "the configuration as surveyed")


# Next, only in special cases:
#   platform_kubernetes (21.5), stale_members (21.8-22), manual_attempts (22.5), static_pods (23-23.5)


@step(24, "Back up the data", on=Role.AFFECTED, when=LOST, parallel=True)
def test_back_up_data(host: Host, cluster: Cluster) -> None:
    """Copy the database and WAL of every member that has them. The copy is fetched once etcd accepts writes."""
    if host.facts.has_data:
        note_each([host.client.snapshot_note()])
    backup = cluster.backup.data(host.facts)
    surveyed = cluster.surveyed_revision(host.etcd)  # A host without data has none.
    with action("copy the data directory, if it has data, and have the copy fetched") as executor:
        begin_bumped_copy(host, cluster)  # Only if step 41.7 will need a large one.
        copy_data_without_quorum(executor, host, cluster)
    with postcondition("the copy contains the WAL and the database, if the member has them"):
        database = cluster.backup.database(host.facts)
        read_copied = read_ahead(lambda: read_revision(host, cluster, database) if surveyed else 0)
        require(check_copy_complete(cluster, host.etcd))
    with postcondition("the copied database is readable", otherwise=discard_advice(backup)):
        copied = read_copied()
    revisions = f"The copy is at revision {copied}. The survey read {surveyed}."
    with postcondition("no quorum has returned and taken writes since the survey"):
        if copied > newest_revision(host, cluster):
            require(check_quorum_still_lost(cluster, revisions))
    with postcondition("the copy has a plausible revision", otherwise=discard_advice(backup)):
        if surveyed:
            assert is_plausible_revision(copied, host, cluster), revisions
            record_backup(backup, None, f"revision {copied}")


# Next, only in special cases:
#   stopped_members (24.5), with_quorum (25), salvage (25.5), undelete (25.7), platform_ansible (26),
#   certificates (27), v2_data (28), with_quorum (29), manual_attempts (29.05), replace_members (29.1-29.2)
