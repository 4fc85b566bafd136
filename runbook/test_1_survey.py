"""Stage 1: check the diagnosis and the hosts.

This stage changes nothing, except that it fences removed members with stale data as soon as they are reachable.
"""

from __future__ import annotations

from requorum.api import (
    ACTS,
    ALWAYS,
    Authority,
    Cluster,
    Host,
    Role,
    Verdict,
    check_advertised_address,
    check_backup_not_shared,
    check_fetch_space,
    check_forceable,
    check_host,
    check_joinable,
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
    unknown_version_notes,
)


@step(10, "Check the verdict", on=Role.CONTROL_NODE, when=ALWAYS)
def test_verdict(cluster: Cluster, authority: Authority) -> None:
    """Stop unless the facts from all hosts establish a verdict under which it is safe to continue."""
    diagnosis = cluster.diagnosis
    with precondition("a verdict that allows the run to continue"):
        if not diagnosis.may_continue:
            require(diagnosis.problems)
        assert diagnosis.may_continue, "The diagnosis refuses to continue."
    if diagnosis.verdict is Verdict.HEALTHY and diagnosis.missing:  # Otherwise step 80 checks this.
        with precondition("no etcd is listening on an unreachable host that is not a member"):
            require(check_unreachable_stopped(cluster))
    if diagnosis.acts:
        note_each(cluster.run.client_notes())
        note_each(authority.missing_ca_notes)


@step(12, "Check that the host can be changed", on=Role.AFFECTED, when=ACTS, parallel=True)
def test_can_be_changed(host: Host, cluster: Cluster) -> None:
    """Check root access, programs, the service, room for the backup, and that etcd has not been forced manually.

    The survivor must also be able to restart with its data, certificates and service, and then to accept writes.
    """
    facts, diagnosis = host.facts, cluster.diagnosis
    restores = diagnosis.verdict is Verdict.RESTORE
    with precondition("the host can be changed safely"):
        problems = check_host(
            facts,
            cluster.backup.directory,
            survivor=diagnosis.survivor,
            assumed=cluster.is_outage_assumed,
            restores=restores,
            fetches=bool(cluster.run.inventory.backup.fetch),
        )
        problems += check_backup_not_shared(facts, cluster.run.backed_up, cluster.backup.directory)
        if host.name in diagnosis.members if restores else host.name == diagnosis.survivor:
            problems += check_advertised_address(facts, cluster.run.inventory)
            if diagnosis.verdict is Verdict.LOST:
                problems += check_forceable(facts)
        if host.name in (diagnosis.survivor, *diagnosis.joiners) and not restores:
            problems += check_quota(facts, cluster.survivor.surveyed)
        if host.name == diagnosis.survivor:
            problems += check_fetch_space(cluster.run)
        require(problems)
    note_each(unknown_version_notes(facts))
    note_each(consistent_index_notes(facts))
    if host.name == diagnosis.survivor:
        note_each(temporary_space_notes(cluster.run))


@step(13, "Check that the host can join", on=Role.INCOMING, when=ACTS, parallel=True)
def test_can_join(host: Host, cluster: Cluster, authority: Authority) -> None:
    """Check certificates, version, name, clock, disk space, permissions and network before anything changes.

    Step 39 issues missing certificates if the CA is available.
    """
    facts, survivor = host.facts, cluster.survivor
    restores = cluster.diagnosis.verdict is Verdict.RESTORE
    with precondition(
        "the host can become a member",
        otherwise="To leave this host out for now, list the other hosts under `rejoin:` in the inventory.",
    ):
        certificate_problems, made = authority.problems(host.etcd), authority.kinds(host.etcd)
        if restores:
            problems = check_restored_host(cluster, facts, certificate_problems, made=made)
        else:
            problems = check_joinable(facts, survivor.surveyed, certificate_problems, made=made)
            keeps_data = facts.has_data and host.name not in cluster.diagnosis.others
            problems += check_storage(facts, survivor.surveyed, keeps_data=keeps_data)
        require(problems)
    note_each(authority.notes(host.etcd))
    if restores:
        with precondition("the host can reach the peer port of every other member"):
            peers = [cluster.member(name) for name in cluster.diagnosis.members if name != host.name]
            require([problem for peer in peers for problem in check_reaches_peer(host.etcd, peer)])
        return
    with precondition("the host and the survivor can reach each other's peer port"):
        require(check_reaches_peer(host.etcd, survivor) + check_reaches_peer(survivor, host.etcd))
