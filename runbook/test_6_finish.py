"""Stage 6: verify the recovered cluster and clean up."""

from requorum.api import (
    ACTS,
    FROM_SURVIVOR,
    Cluster,
    Host,
    Role,
    action,
    check_starts_at_boot,
    note_each,
    operations,
    paths,
    postcondition,
    precondition,
    require,
    step,
    wait_for,
)
from requorum.internal import (
    V2Store,
    boot_state_note,
    check_fetched,
    describe_volatile,
    finish_any_restore,
    finish_fetches,
    inspection_of,
    inventory_cleanup_notes,
    prepare_for_rescue,
    read_ahead,
    record_snapshot,
    remove_partial_copies,
    save_snapshot,
    unchecked_survivor,
    upgrade_notes,
    verify_member_serves,
    wait_for_same_data,
)


@step(60, "Set initial-cluster to all members", on=Role.EDITABLE_MEMBERS, when=FROM_SURVIVOR, parallel=True)
def test_list_all_members(host: Host, cluster: Cluster) -> None:
    """Give every member the complete member list in its initial-cluster setting."""
    with action("edit initial-cluster") as executor:
        read_settings = read_ahead(lambda: host.etcd.read_facts("conf"))
        listed = cluster.survivor.read_facts("members")
        executor.apply(operations.etcd.list_members(read_settings(), listed, cluster.reached))
    with postcondition("initial-cluster lists every member"):
        peer_urls = {url for member in listed.members for url in member.peer_urls}
        assert {url for _, url in host.etcd.conf.initial_cluster} == peer_urls


# Next, only in special cases:
#   static_pods (60.5)


@step(61, "Verify the member", on=Role.FINAL_MEMBERS, when=ACTS, parallel=True, needs_login=False)
def test_verify_member(host: Host, cluster: Cluster) -> None:
    """The member must accept writes, start at boot, and have neither a fence nor --force-new-cluster."""
    with action("remove any leftover fence or --force-new-cluster, and enable etcd at boot") as executor:
        facts = host.etcd.read_facts("unit", "process")
        executor.apply(operations.etcd.clear_force_and_fence(facts))
        executor.apply(operations.etcd.enable_at_boot(facts))
    with postcondition("etcd starts at boot, without a fence and without --force-new-cluster"):
        if executor.began:
            facts = host.etcd.read_facts("unit", "process")
        assert not facts.forced, "etcd is running with --force-new-cluster."
        assert not facts.unit.forced, "etcd would start with --force-new-cluster."
        assert not facts.unit.fenced, "The host is still fenced."
        require(check_starts_at_boot(facts))
        note_each([boot_state_note(facts)])
    note_each(describe_volatile(host.name, host.facts.machine.provisions.volatile), topic="manual-task")
    verify_member_serves(host, cluster)


@step(62, "Compare the data of all members", on=Role.CONTROL_NODE, when=FROM_SURVIVOR)
def test_equal_data(cluster: Cluster, v2: V2Store) -> None:
    """Healthy members can still have different data (etcd issue 14009), so compare them at one revision."""
    with postcondition("all members have the same hash"):
        wait_for_same_data(cluster, cluster.differing_members, timeout=15)
    with postcondition("all members with the v2 API have the same v2 keys"):
        wait_for(v2.differing, [], timeout=15)
        note_each([v2.comparison_note])
    note_each([cluster.whole_note()])


# Next, only in special cases:
#   without_login (62.5)


@step(63, "Save a fresh snapshot", on=Role.SURVIVOR, when=FROM_SURVIVOR)
def test_fresh_snapshot(host: Host, cluster: Cluster) -> None:
    """Back up the recovered cluster. If the snapshot was saved during the last join, this step only verifies it."""
    with action("save a snapshot and have it fetched") as executor:
        save_snapshot(executor, host.etcd, cluster, "after")
    with postcondition("the snapshot is readable"):
        record_snapshot(host.etcd, cluster, "after", cluster.snapshot_revision(host.etcd, "after"))


# Next, only in special cases:
#   platform_ansible (64), platform_openshift (65-68), platform_kubernetes (69-69.4), platform_flannel (70-72)


@step(73, "List the remaining manual tasks", on=Role.CONTROL_NODE, when=ACTS)
def test_list_manual_tasks(cluster: Cluster) -> None:
    """Some clients of etcd list its members in places that Requorum does not edit, and watchers may need a restart.

    Requorum does not edit its own inventory either. A loss that was accepted there must not apply to the next outage.
    """
    with postcondition("the tasks are listed, as far as they can be determined"):
        note_each(cluster.run.client_manual_tasks(), topic="manual-task")
        note_each(cluster.tasks_after_bump(), topic="manual-task")
        members = cluster.run.hosts(Role.FINAL_MEMBERS)
        note_each(inventory_cleanup_notes(cluster.run.inventory, members), topic="manual-task")
        note_each(cluster.unchanged_settings_tasks(), topic="manual-task")
        note_each(upgrade_notes(cluster.run.current_diagnosis, cluster.run.reached.values()), topic="manual-task")


# Next, only in special cases:
#   full_quota (73.4), undelete (77-77.5)


@step(78, "Finish fetching the backups", on=Role.CONTROL_NODE, when=FROM_SURVIVOR, needs_login=False)
def test_finish_fetches(cluster: Cluster) -> None:
    """The markers stay until the fetches have ended, so a rerun fetches what an interrupted run could not."""
    with action(
        "wait for the fetches that are under way, and fetch the rest",
        otherwise="The cluster is recovered, but a backup is only on its host.\n"
        "If the copy on the host is damaged, rename it. To do without the fetch, set `backup.fetch: false`. Then rerun.",
    ) as executor:
        finish_fetches(executor, cluster.run)
    with postcondition("every backup that is to be fetched has a verified archive on the control node"):
        require(check_fetched(cluster.run))


# Next, only in special cases:
#   discarded_keys (78.5)


@step(78.7, "Finish inspecting the survivor's data", on=unchecked_survivor, when=FROM_SURVIVOR, needs_login=False)
def test_finish_inspection(host: Host, cluster: Cluster) -> None:
    """If the data is damaged, the markers stay, and the recovery is unfinished until a rescue has rebuilt the cluster.

    Data that cannot be inspected, for lack of room or because a transfer fails, is left to the operator as a task.
    """
    inspection = inspection_of(cluster)
    with precondition("the inspection has ended"):
        inspection.finish()
        note_each(inspection.tasks, topic="manual-task")
        note_each([inspection.acceptance_note])
    if inspection.problems:
        with action("record the damage in the recovery marker") as executor:
            prepare_for_rescue(cluster, executor)
    with postcondition("no damage was found in the database, or between it and its WAL"):
        require(inspection.problems)


@step(79, "Remove the recovery marker", on=Role.AFFECTED, when=ACTS, parallel=True, needs_login=False)
def test_remove_marker(host: Host, cluster: Cluster) -> None:
    """Nothing is pending on this host any more."""
    with action("remove the extracted tools, incomplete copies and the recovery marker") as executor:
        tool_removals = operations.image_tools.remove_tools(host.facts)
        executor.apply(tool_removals)
        facts = host.etcd.read_facts("mark")
        remove_partial_copies(executor, facts)
        finish_any_restore(executor, facts, cluster)
        executor.apply_together(
            operations.marker.remove_marker(facts, whole=cluster.ends_complete, reached=cluster.run.all_reached)
        )
    with postcondition("the host has neither a recovery marker nor extracted tools"):
        assert not host.file(paths.RECOVERY_MARKER).exists, f"{paths.RECOVERY_MARKER} still exists."
        if tool_removals:
            assert not host.file(paths.TOOLS).exists, f"{paths.TOOLS} still exists."


# Next, only in special cases:
#   stale_members (80), abort (90-98), emptied_hosts (98.2), platform_kubernetes (98.5), abort (99),
#   platform_ansible (100), abort (101-102)
