"""Choose the checks that a host must pass, by its part in the recovery or the restore."""

from collections.abc import Collection, Iterator

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.lineage import check_advertised_address
from requorum.hosts.diagnosis.preflight.capacity import check_quota
from requorum.hosts.diagnosis.preflight.hosts import (
    check_backup_not_shared,
    check_forceable,
    check_host,
    check_joinable,
    check_storage,
)
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.certificates.fixture import Authority
from requorum.hosts.procedures.restore.preflight import check_restorable
from requorum.hosts.recovery.backups.fetch import check_fetch_space
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.joins.stale_members import check_unreachable_stopped
from requorum.hosts.recovery.roles import Role
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import precondition
from requorum.run.unknown import MissingFactError
from requorum.run.verdict import Verdict


def check_changeable(host: Host, cluster: Cluster) -> list[Problem]:
    """Return what would keep Requorum from backing up this host, or from stopping and starting its etcd."""
    problems = check_host(
        host.facts,
        cluster.backup.directory,
        survivor=cluster.diagnosis.survivor,
        assumed=cluster.is_outage_assumed,
        restores=cluster.diagnosis.verdict is Verdict.RESTORE,
        fetches=bool(cluster.run.inventory.backup.fetch),
    )
    return problems + check_backup_not_shared(host.facts, cluster.run.backed_up, cluster.backup.directory)


def check_fit_for_role(host: Host, cluster: Cluster) -> Iterator[Problem]:
    """Yield the problems that matter only on a host that starts the cluster, or that receives its data."""
    facts, diagnosis = host.facts, cluster.diagnosis
    is_survivor, restored = host.name == diagnosis.survivor, cluster.run.hosts(Role.RESTORED)
    if host.name in (restored or [diagnosis.survivor]):
        yield from check_advertised_address(facts, cluster.run.inventory)
    if is_survivor and diagnosis.verdict is Verdict.LOST:
        yield from check_forceable(facts)
    if (is_survivor or host.name in diagnosis.joiners) and not restored:
        yield from check_quota(facts, cluster.survivor.surveyed)
    if is_survivor:
        yield from check_fetch_space(cluster.run)


def check_can_be_member(host: Host, cluster: Cluster, authority: Authority) -> list[Problem]:
    """Return why the host cannot take the survivor's data or, in a restore, the snapshot's."""
    facts, survivor = host.facts, authority.as_renewed(cluster.survivor)
    certificate_problems, made = authority.problems(host.etcd), authority.kinds(host.etcd)
    if cluster.diagnosis.verdict is Verdict.RESTORE:
        snapshot = cluster.diagnosis.snapshot
        if snapshot is None:
            raise MissingFactError("control node", "a snapshot to restore", "none")
        members = [other for other in cluster.reached if other.name in cluster.diagnosis.members]
        return check_restorable(facts, members, cluster.survivor.surveyed, snapshot, certificate_problems, made=made)
    keeps_data = facts.has_data and host.name not in cluster.diagnosis.others
    problems = check_joinable(facts, survivor, certificate_problems, made=made)
    return problems + check_storage(facts, survivor, keeps_data=keeps_data)


def check_peer_ports(host: Host, cluster: Cluster) -> list[Problem]:
    """Return the blocked connections to and from the survivor. In a restore, each host tries all the others instead."""
    if cluster.diagnosis.verdict is Verdict.RESTORE:
        peers = [cluster.member(name) for name in cluster.diagnosis.members if name != host.name]
        return [problem for peer in peers for problem in check_reaches_peer(host.etcd, peer)]
    return check_reaches_peer(host.etcd, cluster.survivor) + check_reaches_peer(cluster.survivor, host.etcd)


def check_reaches_peer(etcd: EtcdMember, peer: EtcdMember) -> list[Problem]:
    """Return a problem for each peer address of `peer` that cannot be reached from `etcd`."""
    return [
        Problem(
            "peer-port-blocked",
            etcd.name,
            f"{address} ({peer.name}) cannot be reached from this host.",
            "Check that this is the right address, and look at the route and the firewall in both directions. Then rerun.",
        )
        for address in etcd.unreachable_peer_urls(peer)
    ]


def verify_missing_hosts_stopped(cluster: Cluster) -> None:
    """If a healthy cluster lacks some of the inventory's hosts, require that no etcd listens on the unreachable ones."""
    if cluster.diagnosis.verdict is Verdict.HEALTHY and cluster.diagnosis.missing:
        with precondition("no etcd is listening on an unreachable host that is not a member"):
            require(check_unreachable_stopped(cluster))
