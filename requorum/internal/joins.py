"""Make one host a member, in every deployment and whatever an earlier run has left on it. Steps call `joins.NAME`."""

from dataclasses import dataclass, replace

from requorum.common.problems import Problem
from requorum.etcd.alarms import find_full_members, has_room
from requorum.hosts.diagnosis.preflight.capacity import configured_quota, seconds_to_load
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.plugin.failed_join import roll_back_join
from requorum.hosts.plugin.waiting import wait_until_healthy, wait_until_writable
from requorum.hosts.procedures.certificates.fixture import Authority
from requorum.hosts.procedures.quota.rules import check_file_fits
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.joins.join import Learner, showing_catch_up, unhealthy_peers
from requorum.hosts.recovery.roles import Role
from requorum.internal import operations
from requorum.internal.forced_start import force_copy_again
from requorum.internal.inspections import prepare_for_rescue
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.reads import declarable, read_ahead
from requorum.plugin.steps.step import note
from requorum.plugin.steps.waiting import becomes_true, wait_for
from requorum.remote import UnexpectedOutputError
from requorum.run.executor import Executor
from requorum.run.performance.turns import plan_turn


@declarable
def check_certificates(host: Host, authority: Authority) -> list[Problem]:
    """Return the faults of the certificates that the host has now."""
    return authority.problems_now(host.etcd)


@declarable
def check_accepted(host: Host, cluster: Cluster, authority: Authority) -> list[Problem]:
    """Return a problem if the survivor would reject the host's peer certificate."""
    return authority.check_accepted_by(host.etcd, cluster.survivor)


@dataclass(frozen=True)
class Membership:
    """What an edit of initial-cluster is based on."""

    settings: HostFacts
    """The host, with its current settings."""
    listed: HostFacts
    """The survivor, with its current member list."""


def read_membership(etcd: EtcdMember, cluster: Cluster) -> Membership:
    """Read a host's settings and the survivor's member list at the same time."""
    read_settings = read_ahead(lambda: etcd.read_facts("conf"))
    listed = cluster.survivor.read_facts("members")
    return Membership(read_settings(), listed)


def read_final_membership(etcd: EtcdMember, cluster: Cluster) -> Membership:
    """Return `read_membership` without the members that this run is about to retire."""
    current = read_membership(etcd, cluster)
    api = current.listed.api
    if api.members is None:
        return current
    staying = replace(api.members, members=cluster.without_retiring(api.members.members))
    return replace(current, listed=replace(current.listed, api=replace(api, members=staying)))


@dataclass(frozen=True)
class ServiceState:
    """The answers of `host.etcd_service`."""

    name: str
    is_running: bool
    is_enabled: bool


def read_service(host: Host) -> ServiceState:
    """Ask `host.etcd_service` both of its questions at the same time."""
    service = host.etcd_service
    is_enabled = read_ahead(lambda: service.is_enabled)
    return ServiceState(service.name, service.is_running, is_enabled())


class Join:
    """The operations that make one host a member, in the order of their use."""

    def __init__(self, etcd: EtcdMember, cluster: Cluster, authority: Authority) -> None:
        self.etcd = etcd
        self.cluster = cluster
        self.joiner = etcd.surveyed
        self.survivor = cluster.survivor.surveyed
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
        current = read_membership(self.etcd, self.cluster)
        self.listed = current.listed
        edits = operations.etcd.list_members_for_joiner(current.settings, current.listed)
        executor.apply_together([*edits, *operations.etcd.give_directories(self.joiner)])

    def unfence(self, executor: Executor) -> None:
        """Allow etcd to start."""
        executor.apply_together(operations.fence.unfence_host(self.joiner))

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
        shrink_if_full(self.etcd, self.cluster, executor)
        executor.attempt(ClientHost(self.cluster.run, self.etcd.name).after_join())

    def roll_back(self, executor: Executor) -> str:
        """Remove and fence the member again. If it has cost the cluster its quorum, force the survivor once more."""
        result = roll_back_join(self.etcd, self.cluster, executor, lambda: force_copy_again(self.cluster))
        prepare_for_rescue(self.cluster, executor)  # Damage may be the cause, and the run ends here.
        return result

    @property
    def needs_comparison(self) -> bool:
        """Whether its data cannot wait for the final comparison. It may become the leader when the survivor restarts."""
        return bool(self.cluster.run.hosts(Role.RESTARTED_LAST)) or not self.cluster.is_compared_next(self.etcd.name)


_DEFRAGMENTATIONS = 3
"""etcd compacts in the background, and a defragmentation that comes too early frees only a part of the space."""


def shrink_if_full(etcd: EtcdMember, cluster: Cluster, executor: Executor) -> None:
    """Defragment a new voter that has reached its quota, and disarm its alarm. A plan cannot foresee this.

    A leader that has no Raft snapshot yet sends its whole WAL instead of its database. The new member repeats every write,
    so its file grows as large as the cluster's has ever been. Its compactions free the pages, but do not shrink the file.
    """
    if cluster.run.mode != "recovery" or not _is_full(etcd, configured_quota(etcd.surveyed)):
        return
    facts = etcd.read_facts("conf")  # This run may have raised the quota.
    quota = configured_quota(facts)
    if not _is_full(etcd, quota):
        return
    note("Replaying the cluster's history has filled this member's quota, so it is defragmented.")
    wait_until_healthy(etcd)
    for _ in range(_DEFRAGMENTATIONS):
        becomes_true(lambda: has_room(etcd.status.bytes_in_use, quota), timeout=5)
        serving = {etcd.name: etcd.status, cluster.survivor.name: cluster.survivor.status}
        turn = plan_turn(etcd.name, serving, is_outage=_is_full(etcd, quota))
        if turn.obstacles:
            break  # It is below its quota by now, and clients can write.
        executor.apply(operations.space.defragment(etcd.read_facts("conf", "process", "api"), turn))
        if has_room(etcd.status.db_bytes, quota):
            break
    require(check_file_fits(etcd.status.db_bytes, facts, quota))
    executor.apply(operations.space.disarm(cluster.survivor.surveyed))
    wait_until_writable(etcd)


def _is_full(etcd: EtcdMember, quota: int) -> bool:
    """Return whether the member has raised NOSPACE, or will do so at the next write."""
    try:
        status = etcd.status
    except UnexpectedOutputError:
        return False  # The step's postconditions report a member that does not respond.
    return status.db_bytes >= quota or status.member_id in find_full_members(status.errors)
