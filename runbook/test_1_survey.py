"""Stage 1: check the diagnosis and the hosts. These steps change nothing."""

from __future__ import annotations

from collections.abc import Iterator

from requorum.api import (
    ACTS,
    ALWAYS,
    Authority,
    Cluster,
    Host,
    Problem,
    Role,
    Verdict,
    check_advertised_address,
    check_backup_not_shared,
    check_fetch_space,
    check_forceable,
    check_host,
    check_joinable,
    check_launcher_scripts,
    check_quota,
    check_reaches_peer,
    check_restored_host,
    check_storage,
    check_unreachable_stopped,
    consistent_index_notes,
    note_each,
    precondition,
    require,
    step,
    temporary_space_notes,
    uncorrected,
    unknown_version_notes,
)


@step(10, "Check the verdict", on=Role.CONTROL_NODE, when=ALWAYS, read_only=True, needs_login=False)
def test_verdict(cluster: Cluster, authority: Authority) -> None:
    """Stop unless the facts from all hosts establish a verdict under which it is safe to continue."""
    diagnosis = cluster.diagnosis
    with precondition("a verdict that allows the run to continue"):
        if not diagnosis.may_continue:
            require(diagnosis.problems)
        assert diagnosis.may_continue, "The diagnosis refuses to continue."
    if diagnosis.verdict is Verdict.HEALTHY and diagnosis.missing:  # A recovery checks this at its end.
        with precondition("no etcd is listening on an unreachable host that is not a member"):
            require(check_unreachable_stopped(cluster))
    if diagnosis.acts:
        note_each(cluster.run.client_notes())
        note_each(authority.missing_ca_notes)


@step(
    12,
    "Check that the host can be changed",
    on=Role.AFFECTED,
    when=ACTS,
    parallel=True,
    read_only=True,
    needs_login=False,
)
def test_can_be_changed(host: Host, cluster: Cluster) -> None:
    """Check root access, programs, the service, room for the backup, and that etcd has not been forced manually.

    The survivor must also be able to restart with its data, certificates and service, and then to accept writes.
    """
    with precondition("the host can be changed safely"):
        require(uncorrected(cluster.run, [*check_changeable(host, cluster), *check_fit_for_role(host, cluster)]))
    with precondition("no script that starts etcd would delete its data"):
        require(check_launcher_scripts(cluster, host.facts))
    note_each(unknown_version_notes(host.facts))
    note_each(consistent_index_notes(host.facts))
    if host.name == cluster.diagnosis.survivor:
        note_each(temporary_space_notes(cluster.run))


@step(13, "Check that the host can join", on=Role.INCOMING, when=ACTS, parallel=True, read_only=True)
def test_can_join(host: Host, cluster: Cluster, authority: Authority) -> None:
    """Check certificates, version, name, clock, disk space, permissions and network before anything changes.

    Missing certificates are no obstacle if the CA is available, because they are issued before the join.
    """
    with precondition(
        "the host can become a member",
        otherwise="To leave this host out for now, list the other hosts under `rejoin:` in the inventory.",
    ):
        require(uncorrected(cluster.run, check_can_be_member(host, cluster, authority)))
    note_each(authority.notes(host.etcd))
    if cluster.is_outage_assumed or host.name not in cluster.run.hosts(Role.PREPARED_LATE):  # Otherwise step 49.2 does.
        with precondition("the host and the members that it joins can reach each other's peer port"):
            require(check_peer_ports(host, cluster))


# The details of the steps above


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
        return check_restored_host(cluster, facts, certificate_problems, made=made)
    keeps_data = facts.has_data and host.name not in cluster.diagnosis.others
    problems = check_joinable(facts, survivor, certificate_problems, made=made)
    return problems + check_storage(facts, survivor, keeps_data=keeps_data)


def check_peer_ports(host: Host, cluster: Cluster) -> list[Problem]:
    """Return the blocked connections to and from the survivor. In a restore, each host tries all the others instead."""
    if cluster.diagnosis.verdict is Verdict.RESTORE:
        peers = [cluster.member(name) for name in cluster.diagnosis.members if name != host.name]
        return [problem for peer in peers for problem in check_reaches_peer(host.etcd, peer)]
    return check_reaches_peer(host.etcd, cluster.survivor) + check_reaches_peer(cluster.survivor, host.etcd)
