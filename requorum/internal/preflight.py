"""Choose the checks that a host must pass, by its part in the recovery or the restore. Steps call `preflight.NAME`."""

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
    consistent_index_notes,
    unknown_version_notes,
)
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.certificates.fixture import Authority
from requorum.hosts.procedures.registry import uncorrected
from requorum.hosts.procedures.restore.preflight import check_restorable
from requorum.hosts.procedures.scripts.checks import check_launcher_scripts
from requorum.hosts.recovery.backups.fetch import check_fetch_space, temporary_space_notes
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.joins.stale_members import (
    check_quorum_not_regained,
    check_unreachable_stopped,
    do_not_force_advice,
)
from requorum.hosts.recovery.roles import Role
from requorum.plugin.steps.reads import read_ahead
from requorum.run.causes import Repairable
from requorum.run.performance.findings import Performance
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


def check_reaches_survivor(host: Host, cluster: Cluster) -> list[Problem]:
    """Return the blocked connections to and from the survivor's peer port."""
    check_inbound = read_ahead(lambda: check_reaches_peer(cluster.survivor, host.etcd))
    return check_reaches_peer(host.etcd, cluster.survivor) + check_inbound()


def host_notes(host: Host, cluster: Cluster) -> Iterator[str | Problem]:
    """Yield what the operator should know about a host before it is changed. None of it stops the run."""
    yield from unknown_version_notes(host.facts)
    yield from consistent_index_notes(host.facts)
    if host.name == cluster.diagnosis.survivor:
        yield from temporary_space_notes(cluster.run)


def check_verdict(diagnosis: HostDiagnosis, expected: Verdict, survivor: str = "") -> list[Problem]:
    """Return a problem unless the diagnosis has the expected verdict and, if one is given, this survivor."""
    if expected is Verdict.LOST and (regained := check_quorum_not_regained(diagnosis, "verdict-unexpected")):
        return regained
    if diagnosis.verdict is not expected:
        headline = f"The verdict is {diagnosis.verdict.value}, not {expected.value}."
    elif survivor and diagnosis.survivor != survivor:
        headline = f"The survivor is now {diagnosis.survivor or 'undetermined'}, not {survivor}."
    else:
        return []
    advice = list(diagnosis.advice)
    if expected is Verdict.LOST:
        advice.append(do_not_force_advice())
    return [
        *diagnosis.plan(Repairable).faults,
        *diagnosis.plan(Performance).speed.failures,
        Problem("verdict-unexpected", "", "\n".join((headline, *diagnosis.proof)), "\n".join(advice)),
    ]
