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
    wait_until,
)
from requorum.internal import V2Store, backups, host_state, inspections, joins, wait_until_writable


@step(
    60,
    "Set initial-cluster to all members",
    on=Role.EDITABLE_MEMBERS,
    when=FROM_SURVIVOR,
    parallel=True,
    by_hand='sed -i "s|^ETCD_INITIAL_CLUSTER=.*|ETCD_INITIAL_CLUSTER=$MEMBERS|" "$CONF"',
)
def test_list_all_members(host: Host, cluster: Cluster) -> None:
    """Give every member the complete member list in its initial-cluster setting."""
    with action("edit initial-cluster") as executor:
        current = joins.read_final_membership(host.etcd, cluster)
        executor.apply(operations.etcd.list_members(current.settings, current.listed, cluster.reached))
    with postcondition("initial-cluster lists every member"):
        peer_urls = {url for member in current.listed.members for url in member.peer_urls}
        assert {url for _, url in host.etcd.conf.initial_cluster} == peer_urls


# Next, only in special cases:
#   runtimes/static_pods (60.5)


@step(
    61,
    "Verify the member",
    on=Role.FINAL_MEMBERS,
    when=ACTS,
    parallel=True,
    needs_login=False,
    by_hand='systemctl enable etcd && etcdctl --endpoints="$CLIENT_URL" endpoint health',
)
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
        note_each([host_state.boot_state_note(facts)])
    note_each(host_state.describe_volatile(host.name, host.facts.machine.provisions.volatile), topic="manual-task")
    if not cluster.diagnosis.lacks_login:  # Otherwise step 62.5 verifies the quorum without credentials.
        with postcondition("the member accepts writes and serves reads"):
            wait_until_writable(host.etcd)
        if cluster.run.auth_enabled:
            with postcondition("authentication is still enabled", otherwise="Enable it again:\netcdctl auth enable"):
                wait_until(host.etcd.is_auth_enabled, timeout=15)


@step(
    62,
    "Compare the data of all members",
    on=Role.CONTROL_NODE,
    when=FROM_SURVIVOR,
    by_hand='etcdctl --endpoints="$ALL" endpoint hashkv  # While nobody writes, the hashes must be equal.',
)
def test_equal_data(cluster: Cluster, v2: V2Store) -> None:
    """Healthy members can still have different data (etcd issue 14009), so compare them at one revision."""
    with postcondition("all members have the same hash"):
        inspections.wait_for_same_data(cluster, cluster.differing_members, timeout=15)
    with postcondition("all members with the v2 API have the same v2 keys"):
        wait_for(v2.differing, [], timeout=15)
        note_each([v2.comparison_note])
    note_each([cluster.whole_note()])


# Next, only in special cases:
#   members/without_login (62.5)


@step(
    63,
    "Save a fresh snapshot",
    on=Role.SURVIVOR,
    when=FROM_SURVIVOR,
    by_hand='etcdctl --endpoints="$SURVIVOR" snapshot save "$BACKUP/after.db"',
)
def test_fresh_snapshot(host: Host, cluster: Cluster) -> None:
    """Back up the recovered cluster."""
    with action("save a snapshot and have it fetched") as executor:
        backups.save_snapshot(executor, host.etcd, cluster, "after")  # etcdctl snapshot save
    with postcondition("the snapshot is readable"):
        backups.record_snapshot(host.etcd, cluster, "after", cluster.snapshot_revision(host.etcd, "after"))


# Next, only in special cases:
#   clients/platform_ansible (64), clients/platform_openshift (65-68), clients/platform_kubernetes (69-69.4),
#   clients/platform_flannel (70-72)


@step(
    73,
    "List the remaining manual tasks",
    on=Role.CONTROL_NODE,
    when=ACTS,
    by_hand="# Restart the clients that watch keys, and correct any member list that a client has.",
)
def test_list_manual_tasks(cluster: Cluster) -> None:
    """Some clients of etcd list its members in places that Requorum does not edit, and watchers may need a restart.

    Requorum does not edit its own inventory either. A loss that was accepted there must not apply to the next outage.
    """
    with postcondition("the tasks are listed, as far as they can be determined"):
        note_each(host_state.manual_tasks(cluster), topic="manual-task")


# Next, only in special cases:
#   members/retire (73.2), data/full_quota (73.4), data/undelete (77-77.5)


@step(
    78,
    "Finish fetching the backups",
    on=Role.CONTROL_NODE,
    when=FROM_SURVIVOR,
    needs_login=False,
    by_hand="# Copy $BACKUP from each host to another machine, for example with scp.",
)
def test_finish_fetches(cluster: Cluster) -> None:
    """The markers stay until the fetches have ended, so a rerun fetches what an interrupted run could not."""
    with action(
        "wait for the fetches that are under way, and fetch the rest",
        otherwise="The cluster is recovered, but a backup is only on its host.\n"
        "If the copy on the host is damaged, rename it. To do without the fetch, set `backup.fetch: false`. Then rerun.",
    ) as executor:
        backups.finish_fetches(executor, cluster.run)
    with postcondition("every backup that is to be fetched has a verified archive on the control node"):
        require(backups.check_fetched(cluster.run))


# Next, only in special cases:
#   data/discarded_keys (78.5)


@step(
    78.7,
    "Finish inspecting the survivor's data",
    on=inspections.unchecked_survivor,
    when=FROM_SURVIVOR,
    needs_login=False,
    by_hand="# There is nothing to do. The command of step 49.1 has already ended.",
)
def test_finish_inspection(host: Host, cluster: Cluster) -> None:
    """If the data is damaged, the markers stay, and the recovery is unfinished until a rescue has rebuilt the cluster.

    Data that cannot be inspected, for lack of room or because a transfer fails, is left to the operator as a task.
    """
    inspection = inspections.inspection_of(cluster)
    with precondition("the inspection has ended"):
        inspection.finish()
        note_each(inspection.tasks, topic="manual-task")
        note_each([inspection.acceptance_note])
    if inspection.problems:
        with action("record the damage in the recovery marker") as executor:
            inspections.prepare_for_rescue(cluster, executor)
    with postcondition("no damage was found in the database, or between it and its WAL"):
        require(inspection.problems)


@step(
    79,
    "Remove the recovery marker",
    on=Role.AFFECTED,
    when=ACTS,
    parallel=True,
    needs_login=False,
    by_hand="# There is nothing to do, because no marker was written in step 20.",
)
def test_remove_marker(host: Host, cluster: Cluster) -> None:
    """Nothing is pending on this host any more."""
    with action("remove the extracted tools, incomplete copies and the recovery marker") as executor:
        tool_removals = operations.image_tools.remove_tools(host.facts)
        executor.apply(tool_removals)
        facts = host.etcd.read_facts("mark")
        host_state.remove_partial_copies(executor, facts)
        host_state.finish_any_restore(executor, facts, cluster)
        executor.apply_together(
            operations.marker.remove_marker(facts, whole=cluster.ends_complete, reached=cluster.run.all_reached)
        )
    with postcondition("the host has neither a recovery marker nor extracted tools"):
        assert not host.file(paths.RECOVERY_MARKER).exists, f"{paths.RECOVERY_MARKER} still exists."
        if tool_removals:
            assert not host.file(paths.TOOLS).exists, f"{paths.TOOLS} still exists."


# Next, only in special cases:
#   members/stale_members (80), abort/abort (90-98), runtimes/emptied_hosts (98.2),
#   clients/platform_kubernetes (98.5), abort/abort (99), clients/platform_ansible (100), abort/abort (101-102)
