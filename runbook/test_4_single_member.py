"""Stage 4: start a single-member cluster on the survivor.

Stop etcd there, commit its WAL, and start it with --force-new-cluster. Then remove that flag, compare the data with the
backup, and correct the peer URLs.
"""

from requorum.api import (
    FROM_SURVIVOR,
    LOST,
    Cluster,
    Host,
    Role,
    Verdict,
    action,
    note,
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
    check_no_data_returned,
    check_none_returned,
    check_not_forced,
    check_verdict,
    check_wal_unchanged,
    commit_wal_advice,
    compare_with_backup,
    forced_start,
    liveness_probe,
    not_compared_note,
    note_if_tested_without_image,
    read_ahead,
    verify_survivor_serves,
)

UNACKNOWLEDGED = "They may include writes that timed out for the client, or that the lost majority overwrote."


@step(40, "Stop etcd on the survivor", on=Role.SURVIVOR, when=LOST)
def test_stop_survivor(host: Host, cluster: Cluster) -> None:
    """Every fence is verified first. Otherwise emptied peers would bootstrap a new cluster under the old IDs."""
    diagnose_again = read_ahead(lambda: forced_start.diagnose_again(cluster))
    with precondition("every other reachable host is fenced", after=30):
        assert cluster.unfenced() == []
    with precondition("quorum is still lost, and the survivor is still the best choice"):
        diagnosis = diagnose_again()
        require(check_verdict(diagnosis, Verdict.LOST, survivor=host.name))
    with precondition("no host has come back since the survey", otherwise="Rerun. The new run fences that host first."):
        assert diagnosis.others == cluster.diagnosis.others
    with action(
        "stop etcd, so that it saves its commit index, and remove a pod's liveness probe",
        otherwise=host.etcd.log_advice_with(host.etcd.unexpected_start_advice),
    ) as executor:
        executor.apply(operations.etcd.stop(host.facts))
        executor.apply(liveness_probe.remove_probe(host.facts))
    with postcondition("etcd is stopped", otherwise=host.etcd.unexpected_start_advice):
        wait_for(host.etcd.leftover_processes, [], timeout=30)
        assert not host.etcd_service.is_running, f"{host.etcd_service.name} is active."


# Next, only in special cases:
#   static_pods (40.5)


@step(41, "Commit the survivor's WAL", on=Role.SURVIVOR, when=LOST)
def test_commit_wal(host: Host, cluster: Cluster) -> None:
    """A forced start discards WAL entries above the saved commit index. That index lags behind acknowledged writes."""
    read_data = read_ahead(lambda: host.etcd.data)
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    keep_tail = cluster.keeps_tail
    expected = None  # The keys after the commit. It stays None if there is nothing to commit.
    with precondition("no leader has extended the survivor's WAL since the survey"):
        data = read_data()
        require(check_wal_unchanged(host.facts.data, data, host.name))
    with precondition(
        "the survivor's resulting data can be predicted from its WAL", after=40, otherwise=commit_wal_advice()
    ):
        expected = forced_start.predict_keys(cluster, data)
    if expected and data.tail and data.tail.count:
        note(f"Keeping the uncommitted WAL entries: {data.tail.description}. {UNACKNOWLEDGED}")
    with action(
        "commit the WAL, after testing the result on a copy in a sandbox etcd",
        otherwise=f"{commit_wal_advice()}\n{host.etcd.unexpected_start_advice}",
    ) as executor:
        changes = operations.etcd.commit_wal(host.facts, data, cluster.backup, whole=keep_tail, proof=expected)
        executor.apply_together(changes)
    with postcondition("the WAL is intact, and every entry that must be kept is committed"):
        result = host.etcd.data if executor.began else data
        assert not result.error, result.error
        last_kept = data.last_keepable_index if keep_tail else data.last_committed
        assert (result.commit or 0) >= last_kept, result.description
        if expected:
            note_if_tested_without_image(host)


# Next, only in special cases:
#   patroni (41.5), revision_bump (41.7), forced_copy (41.8)


@step(42, "Force a new cluster on the survivor", on=Role.SURVIVOR, when=LOST, destructive=True)
def test_force_new_cluster(host: Host, cluster: Cluster) -> None:
    """With --force-new-cluster etcd keeps its data and drops the other members. This is the point of no return."""
    read_unfenced = read_ahead(cluster.unfenced)
    check_survivor_data = read_ahead(cluster.check_survivor_data)
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    with precondition("every other reachable host is fenced", after=30):
        assert read_unfenced() == []
    with precondition("the forced start would lose nothing that is in the survivor's database", after=40):
        require(check_survivor_data())
    with precondition("no unreachable host has come back"):
        require(check_none_returned(cluster))
    with precondition("no fenced host has regained its data"):
        require(check_no_data_returned(cluster))
    if forced_start.has_forced_copy(host, cluster):  # Only after step 41.7 or 41.8.
        forced_start.start_on_forced_copy(host, cluster)
    else:
        with action("start etcd with --force-new-cluster") as executor:
            executor.apply(operations.marker.write_force_marker(host.facts, cluster.marker))
            forced_start.start_with_flag(executor, host, cluster)
        with postcondition(
            "etcd is running with --force-new-cluster",
            otherwise="Find the setting that overrides the flag, remove it, and rerun. To see the service's settings:\n"
            f"{host.facts.advisor.definition_command(host.facts)}",
        ):
            assert host.etcd.is_forced(), "etcd is running without the flag."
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


# Next, only in special cases:
#   corrupt_alarm (43.5)


@step(44, "Remove any --force-new-cluster", on=Role.SURVIVOR, when=FROM_SURVIVOR)
def test_restart_without_force(host: Host, cluster: Cluster) -> None:
    """If the flag stayed, the next start would drop every member that has joined by then.

    Each restart interrupts writes, so etcd normally keeps running until step 58.5. It is restarted here only if no later
    step does that. A write then verifies the forced start, because the removal of the other members is not committed
    until etcd has elected itself.
    """
    if not forced_start.is_flag_removed_later(host, cluster):  # Step 58.4 or 58.6 may end a manual force instead.
        with action("remove --force-new-cluster, and restart etcd unless a later step does") as executor:
            left_running = forced_start.remove_flag(executor, host, cluster)
        with postcondition("--force-new-cluster is not configured, and not in use unless a later step restarts etcd"):
            require(check_not_forced(left_running or host.etcd.read_facts("unit", "process")))
    verify_survivor_serves(host, cluster)


# Next, only in special cases:
#   stale_members (44.2), platform_openshift (44.5), v2_data (44.7)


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
    """After a forced start the member list may give the peer URL as http://localhost:2380, or with an old address."""
    with action("update the peer URLs in the member list if they are not the advertised ones") as executor:
        executor.apply(operations.membership.correct_peer_urls(host.etcd.read_facts("api"), cluster.moved_members))
    with postcondition("the member list has the advertised peer URLs"):
        assert host.etcd.peer_urls() == set(host.facts.conf.peer_urls)
        if cluster.moved_members:
            assert not operations.membership.update_moved_members(host.etcd.read_facts("api"), cluster.moved_members)


# Next, only in special cases:
#   changed_addresses (46.2), stale_members (47), full_quota (47.1-47.4), revision_bump (47.5), certificates (47.6),
#   platform_kubernetes (47.7), platform_openshift (48-49)
