"""Replace expired or wrong certificates on any member, with or without quorum."""

from requorum.api import (
    FROM_SURVIVOR,
    QUORUM,
    Cluster,
    Host,
    Role,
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
from requorum.internal import (
    Authority,
    CertificateRepair,
    Roles,
    Starter,
    check_not_forced,
    hosts_with_faults,
    needs_restart,
    read_revision,
    record_snapshot,
    role,
    save_snapshot,
    unresponsive_members,
)


@role
def faulty_certificates(roles: Roles) -> list[str]:
    """Select the members whose certificates are expired or wrong. Those of other hosts wait for step 47.6."""
    late = CertificateRepair.issued_late(roles)
    return [name for name in hosts_with_faults(roles.diagnosis, roles.reached) if name not in late]


@role
def old_files_in_use(roles: Roles) -> set[str]:
    """Select the running members that cannot see new certificate files."""
    return {name for name in unresponsive_members(roles.diagnosis, roles.reached) if needs_restart(roles.reached[name])}


@role
def start_first_once(roles: Roles) -> tuple[str, ...]:
    """Select the control node if some members restart, and others are started or waited for."""
    restarted = set(roles.hosts(old_files_in_use))
    return roles.hosts(Role.CONTROL_NODE) if restarted and set(roles.diagnosis.to_start) - restarted else ()


@role
def unresponsive_survivor(roles: Roles) -> set[str]:
    """Select the survivor if it was running, but could not be queried."""
    return {roles.diagnosis.survivor} & set(unresponsive_members(roles.diagnosis, roles.reached))


@step(30.55, "Replace the faulty certificates", on=faulty_certificates, when=FROM_SURVIVOR)
def test_replace_certificates(host: Host, cluster: Cluster, authority: Authority) -> None:
    """A running etcd reads the new files at its next connection. So an emptied or removed member must be fenced by now."""
    with precondition("every host that leaves the cluster is fenced", after=30):
        assert cluster.unfenced() == []
    with action("generate keys and requests, have the CA sign them, and install the certificates") as executor:
        if authority.is_renewing(host.etcd):  # An interrupted run may have installed them.
            authority.issue(executor, host.etcd)
    with postcondition("the certificates are valid, and match the host and their keys"):
        wait_for(lambda: authority.faults_now(host.etcd), [], timeout=30)
        note_each(authority.expired_client_notes(host.etcd), "manual-task")
        note_each(authority.remaining_tasks(host.etcd), "manual-task")


@step(30.74, "Start the stopped members before any restart", on=start_first_once, when=QUORUM)
def test_start_before_restarts(cluster: Cluster) -> None:
    """They keep the quorum during the restarts. If there is none to keep, they start in step 30.8."""
    repair, starter = CertificateRepair(cluster.run), Starter(cluster, without=cluster.run.hosts(old_files_in_use))
    with precondition("every host that does not keep its data is fenced", after=30):
        assert cluster.unfenced() == []
    with precondition("no member would start with --force-new-cluster", after=30):
        for etcd in starter.members:
            require(check_not_forced(etcd.read_facts("unit", "process")))
    with action("start the members that can join a running quorum") as executor:
        if repair.can_start_others_first():
            require(starter.start_in_order(executor))
            if not repair.with_old_peer_certificate():  # They could not connect to such a leader.
                require(starter.await_quorum(executor))
    if repair.can_start_others_first():
        with postcondition("etcd is running on those hosts"):
            assert [etcd.name for etcd in starter.members if not etcd.processes] == []


@step(30.75, "Restart etcd with the new certificates", on=old_files_in_use, when=QUORUM)
def test_restart_with_certificates(host: Host, cluster: Cluster, authority: Authority) -> None:
    """etcd keeps seeing a file that is mounted by itself, or that systemd has copied as a credential."""
    with action("restart etcd", otherwise=host.etcd.log_advice) as executor:
        executor.apply([*operations.etcd.stop(host.facts), *operations.etcd.start_without_quorum(host.facts)])
    if CertificateRepair(cluster.run).can_serve_after_restart(host.name):
        with postcondition("the member serves a linearizable read", otherwise=host.etcd.log_advice):
            wait_until_healthy(host.etcd)
        with postcondition("a client that trusts only the root CA does not reject the new certificates"):
            assert authority.check_trusted(host.etcd) == []


@step(30.85, "Save a snapshot now that etcd responds", on=unresponsive_survivor, when=QUORUM)
def test_save_late_snapshot(host: Host, cluster: Cluster) -> None:
    """No snapshot could be requested earlier, and a database in use cannot be copied. No data has been changed so far."""
    with action("save a snapshot and have it fetched") as executor:
        save_snapshot(executor, host.etcd, cluster, "before")
    with postcondition("the snapshot is readable"):
        revision = read_revision(host, cluster, cluster.backup.snapshot("before", host.facts) / "snapshot.db")
        record_snapshot(host.etcd, cluster, "before", revision)
