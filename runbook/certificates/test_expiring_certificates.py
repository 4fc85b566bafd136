"""Renew certificates before they expire, one member at a time, if `--renew-certificates` asks for it."""

from requorum.api import (
    QUORUM,
    Cluster,
    Host,
    action,
    note_each,
    operations,
    postcondition,
    precondition,
    require,
    step,
    wait_for,
    wait_until_healthy,
)
from requorum.internal import Authority, Roles, expiring_members, needs_restart, role


@role
def expiring_certificates(roles: Roles) -> tuple[str, ...]:
    """Select the members whose certificates are renewed before they expire."""
    return expiring_members(roles.diagnosis)


@step(30.87, "Renew the expiring certificates", on=expiring_certificates, when=QUORUM)
def test_renew_certificates(host: Host, cluster: Cluster, authority: Authority) -> None:
    """A member must serve with its new certificates before the next one is touched. etcd restarts only if it has to."""
    with precondition("every member serves a linearizable read", after=30.8):
        for name in (*cluster.diagnosis.members, *cluster.diagnosis.to_start):
            wait_until_healthy(cluster.member(name))
    with precondition("the member's ports show which certificates it presents", after=30.8):
        assert authority.check_reachable(host.etcd) == []
    advice = authority.renewal_advice(host.etcd)
    with action("issue new certificates, and restart etcd if it cannot see them", otherwise=advice) as executor:
        if authority.is_renewing(host.etcd):  # An interrupted run may have installed them.
            authority.issue(executor, host.etcd)
        if needs_restart(host.facts) and authority.check_served(host.etcd):
            executor.apply([*operations.etcd.stop(host.facts), *operations.etcd.start_without_quorum(host.facts)])
    with postcondition("the certificates are valid, and match the host and their keys", otherwise=advice):
        wait_for(lambda: authority.faults_now(host.etcd), [], timeout=30)
        note_each(authority.remaining_tasks(host.etcd), "manual-task")
    with postcondition("the member serves a linearizable read", otherwise=advice):
        wait_until_healthy(host.etcd)
    advice = authority.renewal_advice(host.etcd, may_abort=False)
    with postcondition("a client that trusts only the root CA accepts the new certificates", otherwise=advice):
        wait_for(lambda: authority.check_served(host.etcd), [], timeout=30)
    if others := [name for name in cluster.diagnosis.members if name != host.name]:
        with postcondition("another member accepts the new peer certificate"):  # Open connections would hide a refusal.
            require(authority.check_accepted_by(host.etcd, cluster.member(others[0])))
