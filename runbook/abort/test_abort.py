"""Roll back an unfinished recovery, in reverse order. These steps run only with --abort.

A change of the member list cannot be rolled back. Step 42 makes one; with quorum, steps 31, 46 and 51 do;
in a restore, step 54 does.
"""

from requorum.api import (
    ABORT,
    Cluster,
    Host,
    Role,
    action,
    note_each,
    operations,
    paths,
    postcondition,
    precondition,
    require,
    step,
    wait_for,
    wait_until_healthy,
)
from requorum.internal import (
    ClientBaselines,
    Roles,
    check_unmarked_survivor,
    host_state,
    liveness_probe,
    role,
)


@role
def marked_survivor(roles: Roles) -> set[str]:
    """Select the survivor of the recovery that is rolled back, if it has the marker."""
    return set(roles.hosts(Role.MARKED)) & {roles.rollback_plan.survivor}


@role
def marked_others(roles: Roles) -> set[str]:
    """Select the hosts that have the marker, except the survivor."""
    return set(roles.hosts(Role.MARKED)) - set(roles.hosts(marked_survivor))


@step(90, "Check that a rollback is possible", on=Role.CONTROL_NODE, when=ABORT, stage="9 abort", read_only=True)
def test_can_roll_back(cluster: Cluster, former_clients: ClientBaselines) -> None:
    """The member list must be the one that the recovery found. Otherwise the point of no return has passed."""
    plan = cluster.run.rollback_plan
    with precondition("the recovery can still be rolled back"):
        require(plan.problems)
    with precondition("the survivor has the recovery marker, or is unchanged"):
        require(check_unmarked_survivor(cluster.run))
    with precondition("the files edited on the control node can be restored"):
        require(cluster.run.client_rollback_obstacles())
    with precondition("the files edited on client-only hosts can be restored"):
        require(former_clients.problems())
    note_each(plan.left)


@step(91, "Check that the host can be restored", on=Role.MARKED, when=ABORT, parallel=True)
def test_can_be_restored(host: Host) -> None:
    """Nothing is guessed: the marker describes the original state, and the backup has the original files."""
    with precondition("only the recovery has changed the configuration and the WAL"):
        require(host.baseline.problems())


@step(92, "Remove --force-new-cluster", on=Role.MARKED, when=ABORT, parallel=True)
def test_remove_force_flag(host: Host) -> None:
    """Undo step 42 if it was interrupted before etcd started."""
    with precondition("etcd is not running with --force-new-cluster"):
        assert host.facts.was_found_forced or not host.etcd.is_forced()
    with action("remove --force-new-cluster") as executor:
        executor.apply(operations.etcd.clear_start_path(host.facts))
    with postcondition("etcd would start without --force-new-cluster"):
        assert not host.etcd.unit.forced


@step(93, "Restore the WAL", on=Role.MARKED, when=ABORT, parallel=True)
def test_restore_wal(host: Host) -> None:
    """Undo step 41 if it saved the original segment. Otherwise it committed only entries that were already applied."""
    with action("restore the original WAL segment, if one was saved, and discard any bumped copy") as executor:
        executor.apply(operations.bump.discard_unused(host.facts))
        executor.apply(operations.etcd.restore_wal(host.facts))
    with postcondition("no saved segment is left"):
        if saved := operations.etcd.replaced_wal_directory(host.facts):
            assert not host.file(saved).is_directory, f"{saved} still exists."


@step(94, "Restore the configuration", on=Role.MARKED, when=ABORT)
def test_restore_configuration(host: Host) -> None:
    """Undo steps 32, 33, 35, 39, 47.6 and 61, and the manifest edits of steps 23, 30 and 40, before etcd starts.

    Hosts go one at a time because clients of etcd may be restarted here. The manifest of a running pod waits for step 96,
    so that the members do not all restart at once. Without quorum the pod is stopped for the edit instead.
    """
    facts, original = host.facts, host.baseline.conf
    with action("restore etcd's settings, client settings, certificates, manifest and boot state") as executor:
        executor.apply(operations.backup.restore_configuration(facts, host.baseline.backup, original))
        executor.apply(host.client.roll_back())
        executor.apply(operations.certificates.roll_back(facts))
        executor.apply(liveness_probe.stop_to_restore_probe(facts))
        executor.apply(liveness_probe.restore_probe_while_parked(host.etcd.read_facts("unit")))
        executor.apply(operations.etcd.restore_boot_state(facts))
    with postcondition("etcd's configuration is the original one"):
        assert host.baseline.original.changed_files(host.etcd.conf) == []


@step(95, "Start the survivor if it was running", on=marked_survivor, when=ABORT)
def test_start_survivor(host: Host) -> None:
    """Undo steps 23, 40, 52 and 53 before any other fence is removed, or emptied peers would bootstrap a cluster."""
    with action("start etcd if it was running before the recovery") as executor:
        executor.apply(operations.restore.roll_back(host.facts))
        executor.apply(operations.fence.restore_fence(host.etcd.read_facts("unit")))
        executor.apply(operations.etcd.restore_run_state(host.facts))
    with postcondition("one etcd is listening on the peer port, if it was running before the recovery"):
        if host.baseline.original.starts:
            wait_for(lambda: len(host.etcd.listeners()), 1, timeout=60)


@step(96, "Restore a running pod's liveness probe", on=Role.MARKED, when=ABORT)
def test_restore_running_probe(host: Host) -> None:
    """Undo step 37. Each edit restarts a pod, so they are made one at a time and the others keep the quorum."""
    with action("restore the original manifest of a running pod") as executor:
        executor.apply(liveness_probe.restore_probe(host.etcd.read_facts("unit", "process")))
    with postcondition("etcd serves a linearizable read, if it did when the abort began"):
        if host.facts.api.is_healthy:
            wait_until_healthy(host.etcd)


@step(97, "Move the data back", on=marked_others, when=ABORT, parallel=True)
def test_move_data_back(host: Host) -> None:
    """Undo steps 50, 52 and 53. Step 50 precedes the point of no return only if the cluster has quorum and no member was removed.

    Any data left by a rolled-back join (step 51) is kept as well.
    """
    with action("move the old data back while the host is fenced, and keep any data from a failed join") as executor:
        facts = host.etcd.read_facts("unit", "process")
        executor.apply(operations.restore.roll_back(facts) if facts.restore else operations.etcd.restore_data(facts))
    with postcondition("the data directory contains its original data, or data that was restored since"):
        facts = host.etcd.read_facts("machine")
        state = "has" if facts.has_data else "has no"
        assert facts.has_data == host.baseline.should_have_data, f"{facts.conf.data_dir} {state} member data."
        assert not facts.moved_aside, "The original data is still moved aside."


@step(98, "Restore the original fence state", on=marked_others, when=ABORT, parallel=True)
def test_remove_fence(host: Host) -> None:
    """Undo steps 22 and 30. If step 51 removed a fence that existed before the recovery, restore that fence."""
    with action("restore the original fence state, and start etcd if it was running and has its data") as executor:
        executor.apply(operations.fence.restore_fence(host.etcd.read_facts("unit")))
        executor.apply(operations.etcd.restore_run_state(host.facts))
    with postcondition("the fence is in its original state"):
        wait_for(host.baseline.check_fence, [], timeout=30)


@step(99, "Verify the host's original state", on=Role.MARKED, when=ABORT, parallel=True)
def test_verify_original_state(host: Host) -> None:
    """Compare the host with the recovery's first survey, which its marker records."""
    with postcondition("the configuration, service, data and etcd process are in their original state"):
        wait_for(host.baseline.differences, [], timeout=30)


@step(101, "Restore the client-only host", on=Role.CLIENT_HOSTS, when=ABORT)
def test_restore_client_host(host: Host, former_clients: ClientBaselines) -> None:
    """Undo steps 33 and 35 on this host, and with quorum steps 48 and 49, before the markers are removed."""
    with action("restore the client settings that were edited") as executor:
        executor.apply(host.client.roll_back())
        executor.apply(operations.marker.clear_unfinished(host.client.surveyed))
    with postcondition("the settings are the original ones, and nothing is pending"):
        require(former_clients.differences(host.client))


@step(102, "Remove the recovery marker", on=Role.MARKED, when=ABORT, parallel=True)
def test_remove_marker_after_abort(host: Host, cluster: Cluster) -> None:
    """Undo step 20, which ends the recovery. The backups are kept."""
    with action("remove the extracted tools, incomplete copies and the recovery marker") as executor:
        tool_removals = operations.image_tools.remove_tools(host.facts)
        executor.apply(tool_removals)
        host_state.remove_partial_copies(executor, host.facts)
        executor.apply(operations.restore.remove_upload(host.facts, cluster.backup.directory))
        executor.apply(operations.marker.remove_marker_after_abort(host.facts))
    with postcondition("the host has neither a recovery marker nor extracted tools"):
        assert not host.file(paths.RECOVERY_MARKER).exists, f"{paths.RECOVERY_MARKER} still exists."
        if tool_removals:
            assert not host.file(paths.TOOLS).exists, f"{paths.TOOLS} still exists."
