"""Stage 5: add the other hosts as members, one at a time."""

from __future__ import annotations

from requorum.api import (
    ACTS,
    COPY_ADVICE,
    FROM_SURVIVOR,
    LOST,
    Authority,
    ClientHost,
    Cluster,
    EarlySnapshot,
    EtcdMember,
    Executor,
    Host,
    Learner,
    Role,
    Roles,
    action,
    check_copy_intact,
    check_copy_owner,
    check_reaches_peer,
    force_copy_again,
    operations,
    postcondition,
    precondition,
    record_backup,
    require,
    role,
    roll_back_join,
    save_log,
    seconds_to_load,
    showing_catch_up,
    step,
    unhealthy_peers,
    wait_for,
    wait_for_members,
    wait_until_healthy,
)

JOIN_ADVICE = (
    "Correct the fault on the host (see docs/guides/outage.md), then rerun.\n"
    "To leave this host out for now, list the other hosts under `rejoin:` in the inventory."
)


@role
def late_joiners(roles: Roles) -> set[str]:
    """Select the joiners without data that were only fenced before the forced start."""
    return set(roles.hosts(Role.JOINERS)) & set(roles.hosts(Role.PREPARED_LATE))


@step(49.2, "Back up the joining host's configuration", on=late_joiners, when=LOST, parallel=True)
def test_back_up_joiner(host: Host, cluster: Cluster) -> None:
    """As steps 13 and 21, for a host without data. Only its join needs this, so the cluster accepts writes first."""
    backup = cluster.backup.configuration
    with precondition("the host and the survivor can reach each other's peer port"):
        require(check_reaches_peer(host.etcd, cluster.survivor) + check_reaches_peer(cluster.survivor, host.etcd))
    with action("copy the configuration and have the copy fetched", otherwise=COPY_ADVICE) as executor:
        executor.apply(operations.backup.back_up_configuration(host.facts, cluster.backup))
        save_log(executor, host.facts, cluster, "before")
    with postcondition("the copy is intact and belongs to this member"):
        require(check_copy_intact(host, backup))
        require(check_copy_owner(host, backup))
        record_backup(backup, cluster.backup.fetched_copy(host.name, "config"), "the configuration as surveyed")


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
    survivor, join = cluster.survivor, Join(host.etcd, cluster, authority)
    with precondition("etcd is running on the survivor", after=44):
        assert survivor.processes
    with precondition("the host's certificates are valid", after=None if join.has_final_certificates else 39):
        require(authority.problems_now(host.etcd))
    with precondition(
        "the survivor accepts the host's peer certificate", after=None if join.has_final_certificates else 44
    ):
        require(authority.check_accepted_by(host.etcd, survivor))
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
            assert host.etcd_service.is_running, f"{host.etcd_service.name} is not active."
            assert host.etcd_service.is_enabled, f"{host.etcd_service.name} is not enabled."
        if join.needs_comparison:
            with postcondition("the member is in the survivor's cluster and has the same data", otherwise=JOIN_ADVICE):
                wait_for(lambda: cluster.differing([survivor.name, host.name]), [], timeout=60)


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


# The details of the steps above


class Join:
    """The operations that make one host a member, in the order of their use."""

    def __init__(self, etcd: EtcdMember, cluster: Cluster, authority: Authority) -> None:
        self.etcd, self.cluster = etcd, cluster
        self.joiner, self.survivor = etcd.surveyed, cluster.survivor.surveyed
        self.members = [cluster.member(name).surveyed for name in cluster.diagnosis.members]
        self.has_final_certificates = cluster.is_outage_assumed and not authority.kinds(etcd)
        """The cluster is healthy and already uses these certificates, so no earlier step would correct a fault."""

    def add_learner(self, executor: Executor) -> None:
        """Run `member add --learner`. A host that was an earlier run's survivor first gets its original WAL back."""
        if self.joiner.machine.saved_segment:  # Read again, because a new member's WAL has been moved aside since.
            executor.apply(operations.etcd.restore_wal_for_rejoin(self.etcd.read_facts("machine")))
        executor.apply(operations.membership.add_learner(self.survivor, self.joiner, self.members))

    def configure(self, executor: Executor) -> None:
        """Tell the host about its cluster, through initial-cluster or a first WAL. Give etcd its directories."""
        if self.etcd.name not in self.cluster.diagnosis.others:  # It was not fenced.
            executor.apply(operations.etcd.stop_failing_pod(self.joiner))
        executor.apply(operations.etcd.clear_leftover_force(self.joiner))
        self.listed = self.cluster.survivor.read_facts("members")
        executor.apply(operations.etcd.list_members_for_joiner(self.etcd.read_facts("conf"), self.listed))
        executor.apply(operations.etcd.give_directories(self.joiner))

    def unfence(self, executor: Executor) -> None:
        """Allow etcd to start."""
        executor.apply(operations.fence.unfence_host(self.joiner))

    def start_and_catch_up(self, executor: Executor) -> None:
        """Start etcd, and wait until it has the survivor's data. A cluster without learners adds the member only now."""
        executor.apply(operations.membership.add_voter(self.survivor, self.joiner, self.members))
        # The host's old data is out of use now, so no abort needs the record that it was once forced.
        executor.apply(operations.marker.remove_force_marker(self.joiner, self.listed))
        is_learner = any(
            member.is_learner and set(member.peer_urls) == set(self.joiner.conf.peer_urls)
            for member in self.listed.members
        )
        with showing_catch_up(self.cluster, self.etcd):
            executor.apply(operations.etcd.start_joiner(self.joiner, self.survivor, is_learner=is_learner))
            self.wait_until_ready()
        if self.cluster.run.auth_enabled and (
            restart := operations.etcd.load_received_auth(self.etcd.read_facts("unit", "process"), self.survivor)
        ):
            executor.apply(restart)
            self.wait_until_ready()

    def wait_until_ready(self) -> None:
        """Wait until a learner can be promoted. Some services count as started before etcd is serving."""
        wait_for(Learner(self.cluster, self.etcd).check_ready, [], timeout=30 + seconds_to_load(self.survivor))

    def promote(self, executor: Executor) -> None:
        """Run `member promote`, and start the host's clients of etcd. If they fail, their own steps try again."""
        through = Learner(self.cluster, self.etcd).find_promoter()
        executor.apply(operations.membership.promote(through, self.joiner, self.members))
        executor.attempt(ClientHost(self.cluster.run, self.etcd.name).after_join())

    def roll_back(self, executor: Executor) -> str:
        """Remove and fence the member again. If it has cost the cluster its quorum, force the survivor once more."""
        return roll_back_join(self.etcd, self.cluster, executor, lambda: force_copy_again(self.cluster))

    @property
    def needs_comparison(self) -> bool:
        """Whether its data cannot wait for the final comparison. It may become the leader when the survivor restarts."""
        return bool(self.cluster.run.hosts(Role.RESTARTED_LAST)) or not self.cluster.is_compared_next(self.etcd.name)
