"""Stage 5: add the other hosts as members, one at a time."""

from requorum.api import (
    ACTS,
    FROM_SURVIVOR,
    LOST,
    Cluster,
    Host,
    Role,
    action,
    operations,
    postcondition,
    precondition,
    record_backup,
    require,
    step,
    wait_for_members,
    wait_until_healthy,
)
from requorum.internal import Authority, backups, inspections, joins, preflight, reads, seconds_to_load

JOIN_ADVICE = (
    "Correct the cause, then rerun.\n"
    "To leave this host out for now, list the other hosts under `rejoin:` in the inventory."
)


@step(
    49.1,
    "Begin to inspect the survivor's data",
    on=inspections.unchecked_survivor,
    when=FROM_SURVIVOR,
    needs_login=False,
    by_hand="""
        etcdctl snapshot status "$BACKUP/data/member/snap/db"  # From etcd 3.6 on, use etcdutl.
        # This finds damaged pages, but no damaged value.
    """,
)
def test_inspect_survivor(host: Host, cluster: Cluster) -> None:
    """etcd does not notice a damaged value. This is the check of `requorum inspect`, on the survivor's backup.

    It takes long with large data, so it runs beside the joins. Step 78.7 waits for its result.
    """
    inspection = inspections.inspection_of(cluster)
    # Known damage ends the run before step 58.5, and a rescue refuses a process that is still forced.
    is_still_forced = cluster.run.changes and host.name in cluster.run.hosts(Role.RESTARTED_LAST)
    if inspection.problems and is_still_forced:
        with action("restart etcd without --force-new-cluster", otherwise=host.etcd.log_advice) as executor:
            inspections.prepare_for_rescue(cluster, executor)
        with postcondition("no earlier run has found the data damaged"):
            require(inspection.problems)
    else:
        with precondition("no earlier run has found the data damaged"):
            require(inspection.problems)
            inspection.start()


@step(
    49.2,
    "Back up the joining host's configuration",
    on=backups.late_joiners,
    when=LOST,
    parallel=True,
    by_hand='mkdir -p "$BACKUP" && cp -a "$CONF" "$BACKUP/"  # Copy the certificates too.',
)
def test_back_up_joiner(host: Host, cluster: Cluster) -> None:
    """As steps 13 and 21, for a host without data. Only its join needs this, so the cluster accepts writes first."""
    with precondition("the host and the survivor can reach each other's peer port"):
        require(preflight.check_reaches_survivor(host, cluster))
    with action("copy the configuration and have the copy fetched") as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))  # cp -a
        backups.save_log(executor, host.facts, cluster, "before")  # Only for a pod.
    with postcondition("the copy is intact and belongs to this member"):
        require(backups.check_configuration_copy(host, cluster))
        fetched = cluster.backup.fetched_copy(host.name, "config")
        record_backup(cluster.backup.configuration, fetched, "the configuration as surveyed")


# Next, only in special cases:
#   runtimes/emptied_hosts (49.5)


@step(
    50,
    "Move the old data aside",
    on=Role.NEW_MEMBERS,
    when=ACTS,
    parallel=True,
    by_hand='[ ! -e "$DATA_DIR/member" ] || mv --backup=numbered "$DATA_DIR/member" "$BACKUP/"',
)
def test_move_data_aside(host: Host, cluster: Cluster) -> None:
    """A new member must find no data. Nothing is deleted, and the files of other programs stay."""
    with precondition("the host is fenced", after=30):
        assert host.etcd.is_fenced()
    with action("move etcd's files in the data directory aside") as executor:
        executor.apply(operations.etcd.move_member_aside(host.facts, cluster.recovery))  # mv
    with postcondition("the data directory contains nothing that etcd would read"):
        left = host.etcd.left_in_data_directory()
        assert not left, f"These are still there: {', '.join(left)}."


@step(
    51,
    "Join the cluster",
    on=Role.JOINERS,
    when=ACTS,
    by_hand="""
        etcdctl --endpoints="$SURVIVOR" member add "$NAME" --learner --peer-urls="$PEER_URL" \\
          | grep ^ETCD_INITIAL_CLUSTER >> "$CONF"  # Repeat this if etcd refuses it.
        systemctl enable etcd && systemctl start etcd && etcdctl --endpoints="$SURVIVOR" member promote \\
          "$(etcdctl --endpoints="$SURVIVOR" member list | grep -F "$PEER_URL," | cut -d, -f1)"  # Repeat this too.
    """,
)
@reads(joins.check_certificates, joins.check_accepted)
def test_join(host: Host, cluster: Cluster, authority: Authority) -> None:
    """Add the host as a learner first, so that a failed start cannot cost the cluster its quorum.

    With two voters, losing either one stops all writes, so a failure at any point in this step rolls the join back.
    If any member is older than etcd 3.4.14, a learner would break a later forced start. The host is then added as a
    voter, once everything else is ready for its start.

    A learner that has received a Raft snapshot may be restarted once, so that it does not wait for etcd's publish timeout.
    """
    survivor = cluster.survivor
    join = joins.Join(host.etcd, cluster, authority)
    with precondition("etcd is running on the survivor", after=44):
        assert survivor.processes
    # A plan defers these two checks, unless no earlier step could change their result.
    with precondition("the host's certificates are valid", after=None if join.has_final_certificates else 39):
        require(joins.check_certificates(host, authority))
    with precondition(
        "the survivor accepts the host's peer certificate", after=None if join.has_final_certificates else 44
    ):
        require(joins.check_accepted(host, cluster, authority))
    with action(
        "add the member, configure it, remove its fence, start it, and promote it once it has caught up",
        otherwise=JOIN_ADVICE,
        rollback=join.roll_back,
    ) as executor:
        join.add_learner(executor)  # etcdctl member add --learner
        join.configure(executor)  # Set initial-cluster, and initial-cluster-state=existing.
        join.unfence(executor)  # `rm` the fence's drop-in, and run `systemctl daemon-reload`.
        join.start_and_catch_up(executor)  # systemctl enable, and systemctl start
        join.promote(executor)  # etcdctl member promote
    with postcondition("the member serves a linearizable read", otherwise=JOIN_ADVICE):
        wait_until_healthy(host.etcd)
    with postcondition("the member's service or manifest is in place and starts it at boot", otherwise=JOIN_ADVICE):
        service = joins.read_service(host)
        assert service.is_running, f"{service.name} is not active."
        assert service.is_enabled, f"{service.name} is not enabled."
    if join.needs_comparison:
        with postcondition("the member is in the survivor's cluster and has the same data", otherwise=JOIN_ADVICE):
            inspections.wait_for_same_data(cluster, lambda: cluster.differing([survivor.name, host.name]), timeout=60)


# Next, only in special cases:
#   data/restore (52-53), clients/patroni (53.5), data/restore (54-56), clients/platform_kubernetes (56.5),
#   clients/platform_openshift (57-57.5), certificates/certificates (58), members/manual_attempts (58.4)


@step(
    58.5,
    "Restart the survivor",
    on=Role.RESTARTED_LAST,
    when=FROM_SURVIVOR,
    by_hand="systemctl restart etcd",
)
def test_restart_survivor(host: Host, cluster: Cluster) -> None:
    """Replace the forced process. It hands over the leadership as it stops, and the other members keep accepting writes.

    After a bump this step does not run, because etcd was started on a forced copy and never had the flag.
    """
    with precondition(
        "every other member is healthy, so this one can restart",
        after=51,
        otherwise="Read etcd's log on those hosts and start etcd there. Then rerun.",
    ):
        wait_for_members(cluster, lambda: joins.unhealthy_peers(cluster, host.etcd))
    with action("restart etcd without --force-new-cluster", otherwise=host.etcd.log_advice) as executor:
        # systemctl stop, and systemctl start
        executor.apply(operations.etcd.restart_if_forced(host.etcd.read_facts("process"), seconds_to_load(host.facts)))
    with postcondition("the member serves a linearizable read", otherwise=host.etcd.log_advice):
        wait_until_healthy(host.etcd)
    with postcondition("etcd is running without --force-new-cluster"):
        assert not host.etcd.is_forced(), "etcd is running with the flag."


# Next, only in special cases:
#   members/manual_attempts (58.6), data/full_quota (58.7-58.75), members/manual_attempts (58.8),
#   runtimes/static_pods (59)
