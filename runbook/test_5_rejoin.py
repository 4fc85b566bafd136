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
from requorum.internal import (
    Authority,
    EarlySnapshot,
    Join,
    Roles,
    check_copy_intact,
    check_copy_owner,
    check_reaches_peer,
    inspection_of,
    prepare_for_rescue,
    read_ahead,
    role,
    save_log,
    seconds_to_load,
    unchecked_survivor,
    unhealthy_peers,
    wait_for_same_data,
)

JOIN_ADVICE = (
    "Correct the cause, then rerun.\n"
    "To leave this host out for now, list the other hosts under `rejoin:` in the inventory."
)


@role
def late_joiners(roles: Roles) -> set[str]:
    """Select the joiners without data that were only fenced before the forced start."""
    return set(roles.hosts(Role.JOINERS)) & set(roles.hosts(Role.PREPARED_LATE))


@step(49.1, "Begin to inspect the survivor's data", on=unchecked_survivor, when=FROM_SURVIVOR, needs_login=False)
def test_inspect_survivor(host: Host, cluster: Cluster) -> None:
    """etcd does not notice a damaged value. This is the check of `requorum inspect`, on the survivor's backup.

    It takes long with large data, so it runs beside the joins. Step 78.7 waits for its result.
    """
    inspection = inspection_of(cluster)
    # The run is about to end before step 58.5, and a rescue refuses a process that is still forced.
    if inspection.problems and cluster.run.changes and host.name in cluster.run.hosts(Role.RESTARTED_LAST):
        with action("restart etcd without --force-new-cluster", otherwise=host.etcd.log_advice) as executor:
            prepare_for_rescue(cluster, executor)
        with postcondition("no earlier run has found the data damaged"):
            require(inspection.problems)
    with precondition("no earlier run has found the data damaged"):
        require(inspection.problems)
        inspection.start()


@step(49.2, "Back up the joining host's configuration", on=late_joiners, when=LOST, parallel=True)
def test_back_up_joiner(host: Host, cluster: Cluster) -> None:
    """As steps 13 and 21, for a host without data. Only its join needs this, so the cluster accepts writes first."""
    backup = cluster.backup.configuration
    with precondition("the host and the survivor can reach each other's peer port"):
        check_inbound = read_ahead(lambda: check_reaches_peer(cluster.survivor, host.etcd))
        require(check_reaches_peer(host.etcd, cluster.survivor) + check_inbound())
    with action("copy the configuration and have the copy fetched") as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))
        save_log(executor, host.facts, cluster, "before")
    with postcondition("the copy is intact and belongs to this member"):
        check_owner = read_ahead(lambda: check_copy_owner(host, backup))
        require(check_copy_intact(host, backup))
        require(check_owner())
        record_backup(backup, cluster.backup.fetched_copy(host.name, "config"), "the configuration as surveyed")


# Next, only in special cases:
#   emptied_hosts (49.5)


@step(50, "Move the old data aside", on=Role.NEW_MEMBERS, when=ACTS, parallel=True)
def test_move_data_aside(host: Host, cluster: Cluster) -> None:
    """A new member must find no data. Nothing is deleted, and the files of other programs stay."""
    with precondition("the host is fenced", after=30):
        assert host.etcd.is_fenced()
    with action("move etcd's files in the data directory aside") as executor:
        executor.apply(operations.etcd.move_member_aside(host.facts, cluster.recovery))
    with postcondition("the data directory contains nothing that etcd would read"):
        left = host.etcd.left_in_data_directory()
        assert not left, f"These are still there: {', '.join(left)}."


@step(51, "Join the cluster", on=Role.JOINERS, when=ACTS)
def test_join(host: Host, cluster: Cluster, authority: Authority) -> None:
    """Add the host as a learner first, so that a failed start cannot cost the cluster its quorum.

    With two voters, losing either one stops all writes, so a failure at any point in this step rolls the join back.
    If any member is older than etcd 3.4.14, a learner would break a later forced start. The host is then added as a
    voter, once everything else is ready for its start.

    A learner that has received a Raft snapshot may be restarted once, so that it does not wait for etcd's publish timeout.
    If the database is large, the survivor saves the snapshot of step 63 during the last join.
    """
    survivor = cluster.survivor
    join = Join(host.etcd, cluster, authority)
    check_certificates = read_ahead(lambda: authority.problems_now(host.etcd))
    check_accepted = read_ahead(lambda: authority.check_accepted_by(host.etcd, survivor))
    with precondition("etcd is running on the survivor", after=44):
        assert survivor.processes
    # A plan defers these two checks, unless no earlier step could change their result.
    with precondition("the host's certificates are valid", after=None if join.has_final_certificates else 39):
        require(check_certificates())
    with precondition(
        "the survivor accepts the host's peer certificate", after=None if join.has_final_certificates else 44
    ):
        require(check_accepted())
    with EarlySnapshot(cluster) as snapshot:
        with action(
            "add the member, configure it, remove its fence, start it, and promote it once it has caught up",
            otherwise=JOIN_ADVICE,
            rollback=join.roll_back,
        ) as executor:
            snapshot.start_if_last(host.name)
            join.add_learner(executor)
            join.configure(executor)
            join.unfence(executor)
            join.start_and_catch_up(executor)
            join.promote(executor)
        with postcondition("the member serves a linearizable read", otherwise=JOIN_ADVICE):
            wait_until_healthy(host.etcd)
        with postcondition("the member's service or manifest is in place and starts it at boot", otherwise=JOIN_ADVICE):
            is_enabled = read_ahead(lambda: host.etcd_service.is_enabled)
            assert host.etcd_service.is_running, f"{host.etcd_service.name} is not active."
            assert is_enabled(), f"{host.etcd_service.name} is not enabled."
        if join.needs_comparison:
            with postcondition("the member is in the survivor's cluster and has the same data", otherwise=JOIN_ADVICE):
                wait_for_same_data(cluster, lambda: cluster.differing([survivor.name, host.name]), timeout=60)


# Next, only in special cases:
#   restore (52-53), patroni (53.5), restore (54-56), platform_kubernetes (56.5), platform_openshift (57-57.5),
#   certificates (58), manual_attempts (58.4)


@step(58.5, "Restart the survivor", on=Role.RESTARTED_LAST, when=FROM_SURVIVOR)
def test_restart_survivor(host: Host, cluster: Cluster) -> None:
    """Replace the forced process. It hands over the leadership as it stops, and the other members keep accepting writes."""
    with precondition(
        "every other member is healthy, so this one can restart",
        after=51,
        otherwise="Read etcd's log on those hosts and start etcd there. Then rerun.",
    ):
        wait_for_members(cluster, lambda: unhealthy_peers(cluster, host.etcd))
    with action("restart etcd without --force-new-cluster", otherwise=host.etcd.log_advice) as executor:
        executor.apply(operations.etcd.restart_if_forced(host.etcd.read_facts("process"), seconds_to_load(host.facts)))
    with postcondition("the member serves a linearizable read", otherwise=host.etcd.log_advice):
        wait_until_healthy(host.etcd)
    with postcondition("etcd is running without --force-new-cluster"):
        assert not host.etcd.is_forced(), "etcd is running with the flag."


# Next, only in special cases:
#   manual_attempts (58.6), full_quota (58.7-58.75), manual_attempts (58.8), static_pods (59)
