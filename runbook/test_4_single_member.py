"""Stage 4: start a single-member cluster on the survivor."""

from __future__ import annotations

from dataclasses import replace

from requorum.api import (
    FROM_SURVIVOR,
    LOST,
    BumpCheck,
    Change,
    Cluster,
    FreeSpace,
    Host,
    HostFacts,
    ManualForceRepair,
    Role,
    V2Store,
    Verdict,
    action,
    begin_probe,
    check_no_data_returned,
    check_none_returned,
    check_not_forced,
    check_verdict,
    check_wal_unchanged,
    commit_wal_advice,
    compare_with_backup,
    is_restarted_later,
    liveness_probe,
    not_compared_note,
    note,
    note_each,
    operations,
    paths,
    postcondition,
    precondition,
    require,
    save_log,
    seconds_to_load,
    step,
    wait_for,
    wait_until_healthy,
    wait_until_writable,
)

UNACKNOWLEDGED = "They may include writes that timed out for the client, or that the lost majority overwrote."


@step(40, "Stop etcd on the survivor", on=Role.SURVIVOR, when=LOST)
def test_stop_survivor(host: Host, cluster: Cluster) -> None:
    """Every fence is verified first. Otherwise emptied peers would bootstrap a new cluster under the old IDs."""
    begin_probe(cluster)
    with precondition("every other reachable host is fenced", after=30):
        assert cluster.unfenced() == []
    with precondition("quorum is still lost, and the survivor is still the best choice"):
        diagnosis = cluster.diagnose_again()
        require(check_verdict(diagnosis, Verdict.LOST, survivor=host.name))
    with precondition("no host has come back since the survey", otherwise="Rerun. The new run fences that host first."):
        assert diagnosis.others == cluster.diagnosis.others
    begin_probe(cluster)
    with action(
        "stop etcd, so that it saves its commit index, and remove a pod's liveness probe",
        otherwise=host.etcd.log_advice_with(
            "Check the free disk space there:", "df -h", host.etcd.unexpected_start_advice
        ),
    ) as executor:
        executor.apply(operations.etcd.stop(host.facts))
        executor.apply(liveness_probe.remove_probe(host.facts))
    with postcondition("etcd is stopped", otherwise=host.etcd.unexpected_start_advice):
        wait_for(host.etcd.leftover_processes, [], timeout=30)
        assert not host.etcd_service.is_running, f"{host.etcd_service.name} is active."


@step(41, "Commit the survivor's WAL", on=Role.SURVIVOR, when=LOST)
def test_commit_wal(host: Host, cluster: Cluster) -> None:
    """A forced start discards WAL entries above the saved commit index. That index lags behind acknowledged writes."""
    begin_probe(cluster)
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    expected, keep_tail = None, cluster.keeps_tail
    with precondition("no leader has extended the survivor's WAL since the survey"):
        data = host.etcd.data
        require(check_wal_unchanged(host.facts.data, data, host.name))
    with precondition(
        "the survivor's resulting data can be predicted from its WAL", after=40, otherwise=commit_wal_advice()
    ):
        expected = cluster.expected_state(data)
    if expected and data.tail and data.tail.count:
        note(f"Keeping the uncommitted WAL entries: {data.tail.description}. {UNACKNOWLEDGED}")
    with action(
        "commit the WAL, after testing the result on a copy in a sandbox etcd",
        otherwise=f"{commit_wal_advice()}\n{host.etcd.unexpected_start_advice}",
    ) as executor:
        executor.apply(operations.etcd.commit_wal(host.facts, data, cluster.backup, whole=keep_tail, proof=expected))
    with postcondition("the WAL is intact, and every entry that must be kept is committed"):
        result = host.etcd.data if executor.began else data
        assert not result.error, result.error
        last_kept = data.last_keepable_index if keep_tail else data.last_committed
        assert (result.commit or 0) >= last_kept, result.description
        if expected and host.file(paths.NO_TOOLS).exists:
            note("The image's etcd could not be extracted. The test used the host's etcd, which has the same version.")


@step(42, "Force a new cluster on the survivor", on=Role.SURVIVOR, when=LOST, destructive=True)
def test_force_new_cluster(host: Host, cluster: Cluster) -> None:
    """With --force-new-cluster etcd keeps its data and drops the other members. This is the point of no return.

    If step 41.7 or 41.8 has forced a copy, that copy replaces the data, and etcd starts without the flag.
    """
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    with precondition("every other reachable host is fenced", after=30):
        assert cluster.unfenced() == []
    with precondition("the forced start would lose nothing that is in the survivor's database", after=40):
        require(cluster.check_survivor_data())
    with precondition("no unreachable host has come back"):
        require(check_none_returned(cluster))
    with precondition("no fenced host has regained its data"):
        require(check_no_data_returned(cluster))
    if cluster.run.hosts(Role.FORCED_ON_COPY):
        start_on_bumped_copy(host, cluster)
    elif not host.facts.advisor.edits_settings:
        start_on_forced_copy(host, cluster)
    else:
        start_forced(host, cluster)
    with postcondition("the survivor is the only voting member"):
        wait_for(host.etcd.voter_names, [host.facts.conf.name], timeout=60)
    with postcondition("the survivor has the record of the forced start, which identifies removed members later"):
        assert host.file(paths.FORCE_MARKER).is_file, f"{paths.FORCE_MARKER} is missing."


@step(43, "Remove any leftover learners", on=Role.SURVIVOR, when=LOST)
def test_remove_learners(host: Host) -> None:
    """A forced start of etcd 3.4 or 3.5 keeps learners, and no learner can be added while another exists."""
    with action("remove every other member") as executor:
        executor.apply(operations.membership.remove_all_but_itself(host.etcd.read_facts("api")))
    with postcondition("the survivor is the only member"):
        assert host.etcd.member_names() == [host.facts.conf.name]


@step(44, "Remove any --force-new-cluster", on=Role.SURVIVOR, when=FROM_SURVIVOR)
def test_restart_without_force(host: Host, cluster: Cluster) -> None:
    """If the flag stayed, the next start would drop every member that has joined by then.

    Each restart interrupts writes. If a later step has to restart etcd anyway, this step only removes the flag. That is
    the usual case. A write then verifies the forced start, because the removal of the other members is not committed
    until etcd has elected itself.
    """
    facts = host.facts
    if host.name in ManualForceRepair.restarted_after_joins(cluster.run):  # The quorum needs it until step 58.4.
        with postcondition("the survivor accepts writes", otherwise=host.etcd.log_advice):
            wait_until_writable(host.etcd)
        return
    with action("remove --force-new-cluster, and restart etcd unless a later step does") as executor:
        executor.apply(remove_force_flag(facts))
        current = host.etcd.read_facts("unit", "process")
        keeps_running = is_restarted_later(cluster, current)
        if not keeps_running:
            executor.apply(operations.etcd.restart_if_forced(current, seconds_to_load(facts)))
    with postcondition("--force-new-cluster is not configured, and not in use unless a later step restarts etcd"):
        current = replace(current, processes=()) if keeps_running else host.etcd.read_facts("unit", "process")
        require(check_not_forced(current))
    if FreeSpace(cluster.run).members:  # It refuses writes until step 47.4.
        with postcondition("the survivor serves a linearizable read", otherwise=host.etcd.log_advice):
            wait_until_healthy(host.etcd)
        return
    with postcondition(
        "the survivor accepts writes",
        otherwise=host.etcd.log_advice_with("If it reports NOSPACE, rerun. The new run frees space."),
    ):
        wait_until_writable(host.etcd)
        note("The cluster accepts writes again.", topic="writable")


@step(45, "Compare the survivor with the backup", on=Role.UNVERIFIED_SURVIVOR, when=FROM_SURVIVOR)
def test_compare_with_backup(host: Host, cluster: Cluster, v2: V2Store) -> None:
    """At the backup's revision the survivor must have the same keys as the backup.

    If the run that forced the cluster was interrupted earlier, the resumed run compares them before any host joins.
    """
    with postcondition("no key differs at the backup's revision, as far as it can still be compared"):
        problems, skipped = compare_with_backup(cluster)
        require(problems)
        if skipped:
            note(not_compared_note(skipped))
    with postcondition("no v2 key differs or is missing, unless it was written since"):
        problems, skipped = v2.compare_with_backup(host.etcd)
        require(problems)
        if skipped:
            note(skipped)


@step(46, "Correct any outdated peer URLs", on=Role.SURVIVOR, when=FROM_SURVIVOR)
def test_peer_urls(host: Host, cluster: Cluster) -> None:
    """After a forced start the member list may give the peer URL as http://localhost:2380, or with an old address.

    With quorum, the other members that have moved get their new URLs too.
    """
    moved = [peer for peer in cluster.reached if peer.move and peer.name not in cluster.diagnosis.others]
    with action("update the peer URLs in the member list if they are not the advertised ones") as executor:
        facts = host.etcd.read_facts("api")
        executor.apply(operations.membership.release_peer_urls(facts, moved))
        executor.apply(operations.membership.update_peer_urls(facts))
        executor.apply(operations.membership.update_moved_members(facts, moved))
    with postcondition("the member list has the advertised peer URLs"):
        assert host.etcd.peer_urls() == set(host.facts.conf.peer_urls)
        if moved:
            assert not operations.membership.update_moved_members(host.etcd.read_facts("api"), moved)


# The details of the steps above


def start_forced(host: Host, cluster: Cluster) -> None:
    """Start etcd with the flag, and keep the log of that start."""
    with action("start etcd with --force-new-cluster") as executor:
        executor.apply(operations.marker.write_force_marker(host.facts, cluster.marker))
        note_each([host.facts.advisor.forced_start_note])
        facts = host.etcd.read_facts("unit", "conf")  # A forced start may copy a file that was edited since the survey.
        leads_joins = host.name in cluster.run.hosts(Role.RESTARTED_LAST)
        executor.apply(operations.etcd.force_new_cluster(facts, seconds_to_load(host.facts), leads_joins=leads_joins))
        save_log(executor, facts, cluster, "forced-start")
    with postcondition(
        "etcd is running with --force-new-cluster",
        otherwise="Find the setting that overrides the flag, remove it, and rerun. To see the service's settings:\n"
        f"{host.facts.advisor.definition_command(host.facts)}",
    ):
        assert host.etcd.is_forced(), "etcd is running without the flag."


def start_on_forced_copy(host: Host, cluster: Cluster) -> None:
    """Move the data aside, and start etcd on the copy that was forced."""
    with action("replace the data with the forced copy, and start etcd") as executor:
        executor.apply(operations.marker.write_force_marker(host.facts, cluster.marker))
        executor.apply(operations.bump.start_on_forced(host.facts, cluster.recovery))


def start_on_bumped_copy(host: Host, cluster: Cluster) -> None:
    """Move the data aside, and start etcd on the copy that was forced and bumped."""
    bump = BumpCheck(cluster)
    with action("replace the data with the forced and bumped copy, and start etcd") as executor:
        executor.apply(operations.marker.write_force_marker(host.facts, cluster.marker))
        executor.apply(operations.bump.swap(host.facts, cluster.recovery))
        executor.apply(operations.bump.start(host.facts))
    with postcondition("the survivor has its cluster ID, and a revision that is higher by the bump"):
        status = host.etcd.status
        assert status.cluster_id == bump.record.cluster_id
        assert status.revision >= bump.record.revision + bump.record.bump
        note(f"The revision is now {status.revision}. The data from before the bump is in {bump.old_data}.")


def remove_force_flag(facts: HostFacts) -> list[Change]:
    """Make the next start a normal one. If a revision bump was interrupted, the data is put in order first."""
    return [*operations.bump.settle(facts), *operations.etcd.leave_running_without_force(facts)]
