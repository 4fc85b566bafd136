"""Stage 4: start a single-member cluster on the survivor.

Stop etcd there, commit its WAL, and let etcd drop the other members with --force-new-cluster.

If writes may have been lost, the revision is also bumped. Step 41.7 then forces a copy of the data, and step 42 starts
etcd on that copy. Without a bump, step 42 starts the survivor's own etcd with the flag.
"""

from dataclasses import replace

from requorum.api import (
    FROM_SURVIVOR,
    LOST,
    Cluster,
    Host,
    Role,
    Verdict,
    action,
    note,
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
    BumpCheck,
    V2Store,
    backups,
    forced_start,
    liveness_probe,
    preflight,
    reads,
    seconds_to_load,
    wait_until_writable,
)

START_ON_COPY = "replace the data with the forced copy, and start etcd"
START_WITH_FLAG = "start etcd with --force-new-cluster"
UNACKNOWLEDGED = "They may include writes that timed out for the client, or that a later leader overwrote."


@step(
    40,
    "Stop etcd on the survivor",
    on=Role.SURVIVOR,
    when=LOST,
    by_hand="systemctl stop etcd",
)
@reads(forced_start.diagnose_again)
def test_stop_survivor(host: Host, cluster: Cluster) -> None:
    """Every fence is verified first. Otherwise emptied peers would bootstrap a new cluster under the old IDs."""
    with precondition("every other reachable host is fenced", after=30):
        assert cluster.unfenced() == []
    with precondition("quorum is still lost, and the survivor is still the best choice"):
        diagnosis = forced_start.diagnose_again(cluster)
        require(preflight.check_verdict(diagnosis, Verdict.LOST, survivor=host.name))
    with precondition("no host has come back since the survey", otherwise="Rerun. The new run fences that host first."):
        assert diagnosis.others == cluster.diagnosis.others
    with action(
        "stop etcd, so that it saves its commit index, and remove a pod's liveness probe",
        otherwise=host.etcd.log_advice_with(host.etcd.unexpected_start_advice),
    ) as executor:
        executor.apply(operations.etcd.stop(host.facts))  # systemctl stop
        executor.apply(liveness_probe.remove_probe(host.facts))
    with postcondition("etcd is stopped", otherwise=host.etcd.unexpected_start_advice):
        wait_for(host.etcd.leftover_processes, [], timeout=30)
        assert not host.etcd_service.is_running, f"{host.etcd_service.name} is active."


# Next, only in special cases:
#   runtimes/static_pods (40.5)


@step(
    41,
    "Commit the survivor's WAL",
    on=Role.SURVIVOR,
    when=LOST,
    by_hand="""
        # etcd has no command for this. If the survivor had to be killed, or has restarted since quorum was lost,
        # --force-new-cluster can leave members with different data. Make the copy of step 41.7 then, even without a bump.
        # Either way, the last writes may be lost.
    """,
)
@reads(forced_start.read_data)
def test_commit_wal(host: Host, cluster: Cluster) -> None:
    """A forced start discards WAL entries above the saved commit index. That index lags behind acknowledged writes."""
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    keep_tail = cluster.keeps_tail
    expected = None  # The keys after the commit. It stays None if there is nothing to commit.
    with precondition("no leader has extended the survivor's WAL since the survey"):
        data = forced_start.read_data(host)
        require(forced_start.check_wal_unchanged(host.facts.data, data, host.name))
    with precondition(
        "the survivor's resulting data can be predicted from its WAL",
        after=40,
        otherwise=forced_start.commit_wal_advice(),
    ):
        expected = forced_start.predict_keys(cluster, data)
    if expected and data.tail and data.tail.count:
        note(f"Keeping the uncommitted WAL entries: {data.tail.description}. {UNACKNOWLEDGED}")
    with action(
        "commit the WAL, after testing the result on a copy in a sandbox etcd",
        otherwise=f"{forced_start.commit_wal_advice()}\n{host.etcd.unexpected_start_advice}",
    ) as executor:
        # Fence the survivor as in step 30, and append a hard state to its WAL. Often nothing is left to commit.
        changes = operations.etcd.commit_wal(host.facts, data, cluster.backup, whole=keep_tail, proof=expected)
        executor.apply_together(changes)
    with postcondition("the WAL is intact, and every entry that must be kept is committed"):
        result = host.etcd.data if executor.began else data
        assert not result.error, result.error
        last_kept = data.last_keepable_index if keep_tail else data.last_committed
        assert (result.commit or 0) >= last_kept, result.description
        if expected:
            forced_start.note_if_tested_without_image(host)


# Next, only in special cases:
#   clients/patroni (41.5)


@step(
    41.7,
    "Force and bump a copy of the data",
    on=Role.FORCED_ON_COPY,
    when=LOST,
    by_hand="""
        etcdutl snapshot restore "$DATA_DIR/member/snap/db" --data-dir="$DATA_DIR/copy" --skip-hash-check \\
          --bump-revision=1000000000 --mark-compacted --name="$NAME" --initial-cluster="$NAME=$PEER_URL" \\
          --initial-cluster-token="$(cat /proc/sys/kernel/random/uuid)" \\
          --initial-advertise-peer-urls="$PEER_URL" && chown -R --reference="$DATA_DIR/member" "$DATA_DIR/copy"
        # Unlike Requorum's copy, this one has a new cluster ID, no v2 data, and no write that only the WAL has.
        # Before etcd 3.5, use etcdctl. Before 3.4.27 and 3.5.10, omit the two flags of the bump, and restart the clients.
    """,
)
def test_force_and_bump_copy(host: Host, cluster: Cluster) -> None:
    """A client that has seen a higher revision would miss events. After the bump its watch ends with "compacted".

    Step 42 starts etcd on this copy, so no client sees the revision before the bump. An abort discards the copy.
    A copy that step 24 has begun in the background is used if it was made from the data that the survivor has now.
    """
    bump = BumpCheck(cluster)
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    with action(
        "force a new cluster on a copy in a sandbox etcd, and raise its revision", otherwise=bump.advice
    ) as executor:
        executor.apply_together(operations.fence.fence_host(host.facts))  # As in step 30.
        if not host.facts.advisor.edits_settings:  # An earlier run may have staged a copy without a bump.
            executor.apply(operations.bump.discard_unused(host.facts))
        try:
            # Copy the data, raise the copy's revision, and run `etcd --force-new-cluster` on it without a network.
            executor.apply(bump.stage_forced_copy())
        except Exception:  # The copy may have filled the disk.
            executor.attempt(operations.bump.discard(host.facts, cluster.recovery))
            raise
    with postcondition("the copy is compacted at a revision that is higher by the bump"):
        assert bump.staged_revision() > bump.record.bump


# Next, only in special cases:
#   runtimes/forced_copy (41.8)


@step(
    42,
    "Start the survivor as a cluster of one",
    on=Role.SURVIVOR,
    when=LOST,
    destructive=True,
    by_hand="""
        if [ -d "$DATA_DIR/copy/member" ]; then \\
          mv --backup=numbered "$DATA_DIR/member" "$BACKUP/" \\
          && mv "$DATA_DIR/copy/member" "$DATA_DIR/" && rmdir "$DATA_DIR/copy"; \\
        else echo ETCD_FORCE_NEW_CLUSTER=true >> "$CONF"; fi && systemctl start etcd
    """,
)
@reads(forced_start.find_unfenced, forced_start.check_survivor_data)
def test_force_new_cluster(host: Host, cluster: Cluster) -> None:
    """With --force-new-cluster etcd keeps its data and drops the other members. This is the point of no return.

    If step 41.7 or 41.8 has forced a copy of the data, etcd starts on that copy and needs no flag.
    """
    facts, recovery = host.facts, cluster.recovery
    is_bumped = bool(cluster.run.hosts(Role.FORCED_ON_COPY))
    has_copy = forced_start.has_forced_copy(host, cluster)
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    with precondition("every other reachable host is fenced", after=30):
        assert forced_start.find_unfenced(cluster) == []
    with precondition("the forced start would lose nothing that is in the survivor's database", after=40):
        require(forced_start.check_survivor_data(cluster))
    with precondition("no unreachable host has come back"):
        require(forced_start.check_none_returned(cluster))
    with precondition("no fenced host has regained its data"):
        require(forced_start.check_no_data_returned(cluster))
    # THE POINT OF NO RETURN. `requorum abort` can undo everything before this action, and nothing once etcd has started.
    with action(START_ON_COPY if has_copy else START_WITH_FLAG) as executor:
        executor.apply(forced_start.announce_in_drill(cluster))
        record = operations.marker.write_force_marker(facts, cluster.marker)
        if has_copy:
            # `mv` the old data aside and the copy into its place. Then lift the fence, and run `systemctl start`.
            swap = operations.bump.swap(facts, recovery, "bump" if is_bumped else "force")
            executor.apply_together([*record, *swap, *operations.bump.start(facts)])
        else:
            # Fence the survivor, add a drop-in with ETCD_FORCE_NEW_CLUSTER=true for one start, and run `systemctl start`.
            executor.apply(record)
            note_each([facts.advisor.forced_start_note])
            executor.apply_together(forced_start.flag_changes(host, cluster))
            backups.save_log(executor, facts, cluster, "forced-start")  # Only for a pod.
    if is_bumped:
        with postcondition("the survivor has its cluster ID, and a revision that is higher by the bump"):
            bump, status = BumpCheck(cluster), host.etcd.status
            lowest = bump.record.revision + bump.record.bump
            cluster_id = bump.record.cluster_id
            assert status.cluster_id == cluster_id, f"The cluster ID is {status.cluster_id:x}, and not {cluster_id:x}."
            assert status.revision >= lowest, f"The revision is {status.revision}, but must be at least {lowest}."
            note(f"The revision is now {status.revision}. The data from before the bump is in {bump.old_data}.")
    if not has_copy:
        with postcondition(
            "etcd is running with --force-new-cluster",
            otherwise="Find the setting that overrides the flag, remove it, and rerun. To see the service's settings:\n"
            f"{facts.advisor.definition_command(facts)}",
        ):
            assert host.etcd.is_forced(), "etcd is running without the flag."
    with postcondition("the survivor is the only voting member"):
        wait_for(host.etcd.voter_names, [host.facts.conf.name], timeout=60)
    with postcondition("the survivor has the record of the forced start, which identifies removed members later"):
        assert host.file(paths.FORCE_MARKER).is_file, f"{paths.FORCE_MARKER} is missing."


@step(
    43,
    "Remove any leftover learners",
    on=Role.SURVIVOR,
    when=LOST,
    by_hand='etcdctl --endpoints="$SURVIVOR" member list  # Remove any other member with `member remove ID`.',
)
def test_remove_learners(host: Host) -> None:
    """A forced start of etcd 3.4 or 3.5 keeps learners, and no learner can be added while another exists."""
    with action("remove every other member") as executor:
        # etcdctl member remove
        executor.apply(operations.membership.remove_all_but_itself(host.etcd.read_facts("api")))
    with postcondition("the survivor is the only member"):
        assert host.etcd.member_names() == [host.facts.conf.name]


# Next, only in special cases:
#   members/corrupt_alarm (43.5)


@step(
    44,
    "Remove any fence and --force-new-cluster",
    on=Role.SURVIVOR,
    when=FROM_SURVIVOR,
    by_hand="""
        sed -i /^ETCD_FORCE_NEW_CLUSTER=/d "$CONF"
        etcdctl --endpoints="$SURVIVOR" endpoint health
    """,
)
def test_restart_without_force(host: Host, cluster: Cluster) -> None:
    """If the flag stayed, the next start would drop every member that has joined by then. A start on a copy leaves none.

    Each restart interrupts writes, so a forced etcd normally keeps running until step 58.5. It is restarted here only if
    no later step does that. A write then verifies the forced start, because the removal of the other members is not
    committed until etcd has elected itself.
    """
    # If the operator has forced this member, and the quorum needs it as it is, step 58.4 or 58.6 removes the flag.
    keeps_manual_flag = forced_start.is_flag_removed_later(host, cluster)
    if not keeps_manual_flag:
        with action("remove the fence and --force-new-cluster, and restart etcd unless a later step does") as executor:
            settle = operations.bump.settle(host.facts)  # Only after an interrupted bump.
            # `rm` the drop-ins of the forced start and of the fence, and run `systemctl daemon-reload`.
            executor.apply_together([*settle, *operations.etcd.leave_running_without_force(host.facts)])
            facts = host.etcd.read_facts("unit", "process")
            keeps_running = forced_start.is_restarted_later(cluster, facts)
            if not keeps_running:
                executor.apply(operations.etcd.restart_if_forced(facts, seconds_to_load(host.facts)))
        with postcondition("--force-new-cluster is not configured, and not in use unless a later step restarts etcd"):
            if keeps_running:
                facts = replace(facts, processes=())
            elif facts.forced or not facts.processes:  # The action has started another process.
                facts = host.etcd.read_facts("unit", "process")
            require(forced_start.check_not_forced(facts))
    if forced_start.is_full(cluster) and not keeps_manual_flag:
        with postcondition("the survivor serves a linearizable read", otherwise=host.etcd.log_advice):
            wait_until_healthy(host.etcd)
    else:
        advice = host.etcd.log_advice_with("If it reports NOSPACE, rerun. The new run frees space.")
        with postcondition("the survivor accepts writes", otherwise=advice):
            wait_until_writable(host.etcd)
            if not keeps_manual_flag:
                note("The cluster accepts writes again.", topic="writable")


# Next, only in special cases:
#   members/stale_members (44.2), clients/platform_openshift (44.5), data/v2_data (44.7)


@step(
    45,
    "Compare the survivor with the backup",
    on=Role.UNVERIFIED_SURVIVOR,
    when=FROM_SURVIVOR,
    by_hand="""
        etcdctl snapshot status "$BACKUP/data/member/snap/db" --write-out=table  # From etcd 3.6 on, use etcdutl.
        etcdctl --endpoints="$SURVIVOR" endpoint status --write-out=fields  # Its revision must not be lower.
    """,
)
def test_compare_with_backup(host: Host, cluster: Cluster, v2: V2Store) -> None:
    """At the backup's revision the survivor must have the same keys as the backup.

    If the run that forced the cluster was interrupted earlier, the resumed run compares them before any host joins.
    """
    with postcondition("no key differs at the backup's revision, as far as it can still be compared"):
        problems, skipped = forced_start.compare_with_backup(cluster)
        require(problems)
        if skipped:
            note(forced_start.not_compared_note(skipped))
    with postcondition("no v2 key differs or is missing, unless it was written since"):
        problems, skipped = v2.compare_with_backup(host.etcd)
        require(problems)
        if skipped:
            note(skipped)


@step(
    46,
    "Correct any outdated peer URLs",
    on=Role.SURVIVOR,
    when=FROM_SURVIVOR,
    by_hand="""
        id=$(etcdctl --endpoints="$SURVIVOR" member list | grep -F ", $NAME, " | cut -d, -f1)
        etcdctl --endpoints="$SURVIVOR" member update "$id" --peer-urls="$PEER_URL"
    """,
)
def test_peer_urls(host: Host, cluster: Cluster) -> None:
    """After a forced start the member list may give the peer URL as http://localhost:2380, or with an old address."""
    with action("update the peer URLs in the member list if they are not the advertised ones") as executor:
        facts = host.etcd.read_facts("api")
        executor.apply(operations.membership.correct_peer_urls(facts, cluster.moved_members))  # etcdctl member update
    with postcondition("the member list has the advertised peer URLs"):
        if executor.began:
            facts = host.etcd.read_facts("api")
        listed = {url for member in facts.members if member.id == facts.member_id for url in member.peer_urls}
        assert listed == set(host.facts.conf.peer_urls)
        assert not operations.membership.update_moved_members(facts, cluster.moved_members)


# Next, only in special cases:
#   members/changed_addresses (46.2), members/stale_members (47), data/full_quota (47.1-47.4),
#   data/revision_bump (47.5), certificates/certificates (47.6), clients/platform_kubernetes (47.7),
#   clients/platform_openshift (48-49)
