"""Is the cluster healthy? These checks change nothing and can run every day."""

from requorum.api import (
    ALWAYS,
    ANSWERS,
    Cluster,
    Host,
    Role,
    Verdict,
    check_starts_at_boot,
    command_for,
    note_each,
    postcondition,
    precondition,
    require,
    skip,
    step,
)
from requorum.internal import (
    CERTIFICATE_DAYS,
    NO_CERTIFICATES,
    Authority,
    advise_if_removed,
    boot_state_note,
    check_no_leftovers,
    check_no_pending_restarts,
    check_not_declared_lost,
    check_same_member_list,
    check_unique_names,
    describe_left_out,
    find_left_behind,
    preflight,
    reachability,
    skip_comparison,
)


@step(10, "The host is reachable", on=Role.INVENTORY, when=ALWAYS, parallel=True)
def test_reached(host: Host, cluster: Cluster) -> None:
    """A host without a working SSH login cannot be recovered."""
    facts = cluster.run.all_hosts[host.name]
    lost = host.is_etcd_host and cluster.declared_lost(host.name)
    is_left_behind = host.name in find_left_behind(cluster.diagnosis, cluster.reached)
    retirement = advise_if_removed(host.name, cluster.run.inventory, cluster.diagnosis)
    with precondition("Requorum can log in to the host"):
        require(reachability(facts, lost=lost, is_left_behind=is_left_behind, retirement=retirement))
    note_each(check_not_declared_lost(facts, cluster.diagnosis.members, lost=lost))


@step(10.5, "The host of a group is reachable", on=Role.GROUP_HOSTS, when=ALWAYS, parallel=True)
def test_group_host_reached(host: Host) -> None:
    """A site step fails on a host that it cannot reach. That does not stop a recovery."""
    with precondition("Requorum can log in to the host"):
        host.check_output("true")


@step(11, "The verdict is healthy", on=Role.CONTROL_NODE, when=ALWAYS)
def test_healthy(cluster: Cluster) -> None:
    """Every member serves a linearizable read, and no recovery has steps pending."""
    with postcondition("the verdict is healthy", otherwise=dry_run_advice()):
        require(preflight.check_verdict(cluster.diagnosis, Verdict.HEALTHY))


@step(12, "The member is healthy", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_member_healthy(host: Host) -> None:
    """Only a member that can reach a leader with quorum serves a linearizable read."""
    facts = host.facts
    with postcondition("the member serves a linearizable read", otherwise=dry_run_advice()):
        assert facts.api.is_healthy, f"The read failed, and etcd's state is `{facts.unit.state}`: {facts.api.error}"


@step(13, "The members have the same member list", on=Role.CONTROL_NODE, when=ANSWERS)
def test_same_member_list(cluster: Cluster) -> None:
    """Two different member lists mean two clusters, even if both are healthy."""
    with postcondition("all healthy members have the same member list"):
        require(check_same_member_list(cluster.reached))
    with postcondition("each member has its own name"):
        for facts in cluster.reached:
            require(check_unique_names(facts.api.members.members if facts.api.members else ()))
    if left_out := describe_left_out(cluster, lambda facts: facts.api.members):
        skip(left_out)


@step(14, "The members have the same data", on=Role.CONTROL_NODE, when=ANSWERS)
def test_same_data(cluster: Cluster) -> None:
    """Healthy members can still have different data (etcd issue 14009)."""
    with postcondition(
        "all healthy members have the same hash at one revision",
        otherwise=dry_run_advice(),
    ):
        differing, skipped = cluster.compare_members()
        assert not differing, "\n".join(differing)
        if skipped:
            skip_comparison(skipped)
    members = cluster.diagnosis.members
    if left_out := describe_left_out(cluster, lambda facts: facts.name in members):
        skip_comparison(left_out)


@step(15, "The member has no alarm", on=Role.MEMBERS, when=ANSWERS, parallel=True)
def test_no_alarm(host: Host) -> None:
    """NOSPACE makes etcd refuse every write. CORRUPT means that members have different data."""
    facts = host.facts
    with postcondition(
        "no alarm is raised",
        otherwise=dry_run_advice(),
    ):
        assert facts.api.status is not None, facts.api.error
        assert list(facts.api.status.errors) == []


@step(16, "No recovery has left anything behind", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_nothing_left(host: Host) -> None:
    """A leftover --force-new-cluster drops every other member at the next start. A fence keeps etcd stopped."""
    with postcondition(
        "the host has no fence, no --force-new-cluster and no recovery marker", otherwise=dry_run_advice()
    ):
        require(check_no_leftovers(host.facts))
    if host.facts.machine.uid != 0:
        skip("only root can read the recovery marker and etcd's environment")


@step(17, "etcd starts at boot", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_starts_at_boot(host: Host) -> None:
    """Otherwise each reboot takes a member away, until quorum is lost."""
    runtime = host.facts.unit.runtime
    with postcondition("etcd is enabled at boot", otherwise=dry_run_advice()):
        require(check_starts_at_boot(host.facts))  # This also covers a static pod's manifest.
        if runtime.manifest_missing:
            skip("etcd's static pod manifest is missing")
        if unknown := boot_state_note(host.facts):  # `is_enabled` would be true for a static unit.
            skip(unknown)
        assert host.service(runtime.unit).is_enabled, f"{runtime.unit} is not enabled."


@step(18, "The certificates are valid", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_certificates(host: Host, authority: Authority) -> None:
    """When certificates expire, every new connection fails, usually on all members on the same day."""
    with postcondition("clients and peers trust the certificates today"):
        note_each(authority.expired_client_notes(host.etcd))
        require(host.etcd.certificate_problems())
        if host.facts.certificates.is_unread:
            skip("The certificates could not be read.")
        if not host.facts.certificates.files:
            skip(NO_CERTIFICATES)
    with postcondition(f"the certificates are valid for another {CERTIFICATE_DAYS} days"):
        require(host.etcd.check_certificate_expiry(CERTIFICATE_DAYS))


@step(19, "The client has no pending restart", on=Role.CLIENT_HOSTS, when=ALWAYS, parallel=True)
def test_no_pending_restart(host: Host) -> None:
    """A client whose endpoints were edited keeps using the old members until it is restarted."""
    with postcondition("no restart is pending", otherwise=dry_run_advice()):
        require(check_no_pending_restarts(host.client.surveyed))


def dry_run_advice() -> str:
    """Return how to find out whether the runbook can correct a finding."""
    return f"To see whether a recovery can correct this, run `{command_for('plan')}`. That changes nothing."
