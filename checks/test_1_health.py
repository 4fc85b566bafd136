"""Is the cluster healthy? These checks change nothing and can run every day."""

from __future__ import annotations

from requorum.api import (
    ALWAYS,
    ANSWERS,
    CERTIFICATE_DAYS,
    ClientHost,
    Cluster,
    EtcdMember,
    Role,
    Verdict,
    boot_state_note,
    check_no_leftovers,
    check_no_pending_restarts,
    check_not_declared_lost,
    check_same_member_list,
    check_starts_at_boot,
    check_verdict,
    nospace_remedy,
    note_each,
    postcondition,
    precondition,
    reachability,
    require,
    step,
    wait_for,
)


@step(10, "The host is reachable", on=Role.INVENTORY, when=ALWAYS, parallel=True)
def test_reached(cluster: Cluster, target: str) -> None:
    """A host without a working SSH login cannot be recovered."""
    client_host = cluster.run.client_hosts.get(target)
    facts = client_host or cluster.run.survey[target]
    lost = client_host is None and cluster.declared_lost(target)
    with precondition("Requorum can log in to the host"):
        require(reachability(facts, lost=lost))
    note_each(check_not_declared_lost(facts, cluster.diagnosis.members, lost=lost))


@step(11, "The verdict is healthy", on=Role.CONTROL_NODE, when=ALWAYS)
def test_healthy(cluster: Cluster) -> None:
    """Every member serves a linearizable read, and no recovery has steps pending."""
    with postcondition("the verdict is healthy", otherwise=dry_run_advice()):
        require(check_verdict(cluster.diagnosis, Verdict.HEALTHY))


@step(12, "The member is healthy", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_member_healthy(etcd: EtcdMember) -> None:
    """Only a member that can reach a leader with quorum serves a linearizable read."""
    facts = etcd.surveyed
    with postcondition("the member serves a linearizable read", otherwise=f"Read etcd's log:\n{etcd.log_command}"):
        assert facts.api.is_healthy, f"The read failed, and etcd is {facts.unit.state}: {facts.api.error}"


@step(13, "The members have the same member list", on=Role.CONTROL_NODE, when=ANSWERS)
def test_same_member_list(cluster: Cluster) -> None:
    """Two different member lists mean two clusters, even if both are healthy."""
    with postcondition("all healthy members have the same member list"):
        require(check_same_member_list(cluster.reached))


@step(14, "The members have the same data", on=Role.CONTROL_NODE, when=ANSWERS)
def test_same_data(cluster: Cluster) -> None:
    """Healthy members can still have different data (etcd issue 14009)."""
    with postcondition(
        "all healthy members have the same hash at one revision",
        otherwise="Find out which members contain your data. Do not restart anything before that.",
    ):
        wait_for(cluster.differing_members, [], timeout=15)


@step(15, "The member has no alarm", on=Role.MEMBERS, when=ANSWERS, parallel=True)
def test_no_alarm(etcd: EtcdMember) -> None:
    """NOSPACE makes etcd refuse every write. CORRUPT means that members have different data."""
    facts = etcd.surveyed
    with postcondition(
        "no alarm is raised",
        otherwise=f"For CORRUPT, compare the members first.\nFor NOSPACE:\n{nospace_remedy(facts.conf)}",
    ):
        assert facts.api.status is not None, facts.api.error
        assert list(facts.api.status.errors) == []


@step(16, "No recovery has left anything behind", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_nothing_left(etcd: EtcdMember) -> None:
    """A leftover --force-new-cluster drops every other member at the next start. A fence keeps etcd stopped."""
    with postcondition(
        "the host has no fence, no --force-new-cluster and no recovery marker", otherwise=dry_run_advice()
    ):
        require(check_no_leftovers(etcd.surveyed))


@step(17, "etcd starts at boot", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_starts_at_boot(etcd: EtcdMember) -> None:
    """Otherwise each reboot takes a member away, until quorum is lost."""
    with postcondition("etcd is enabled at boot", otherwise=dry_run_advice()):
        require(check_starts_at_boot(etcd.surveyed))
    note_each([boot_state_note(etcd.surveyed)])


@step(18, "The certificates are valid", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_certificates(etcd: EtcdMember) -> None:
    """When certificates expire, every new connection fails, usually on all members on the same day."""
    with postcondition("clients and peers trust the certificates today"):
        require(etcd.certificate_problems())
    with postcondition(f"the certificates are valid for another {CERTIFICATE_DAYS} days"):
        require(etcd.check_certificate_expiry(CERTIFICATE_DAYS))


@step(19, "The client has no pending restart", on=Role.CLIENT_HOSTS, when=ALWAYS, parallel=True)
def test_no_pending_restart(client: ClientHost) -> None:
    """A client whose endpoints were edited keeps using the old members until it is restarted."""
    with postcondition("no restart is pending", otherwise=dry_run_advice()):
        require(check_no_pending_restarts(client.surveyed))


def dry_run_advice() -> str:
    """Return how to find out whether the runbook can correct a finding."""
    return (
        "To see whether a recovery can correct this, repeat the command with `runbook/ --preconditions` "
        "instead of `checks/`. That changes nothing."
    )
