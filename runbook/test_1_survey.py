"""Stage 1: check the diagnosis and the hosts. These steps change nothing."""

from requorum.api import ACTS, ALWAYS, Cluster, Host, Role, note_each, precondition, require, step
from requorum.internal import (
    Authority,
    check_can_be_member,
    check_changeable,
    check_fit_for_role,
    check_launcher_scripts,
    check_peer_ports,
    consistent_index_notes,
    temporary_space_notes,
    uncorrected,
    unknown_version_notes,
    verify_missing_hosts_stopped,
)


@step(10, "Check the verdict", on=Role.CONTROL_NODE, when=ALWAYS, read_only=True, needs_login=False)
def test_verdict(cluster: Cluster, authority: Authority) -> None:
    """Stop unless the facts from all hosts establish a verdict under which it is safe to continue."""
    diagnosis = cluster.diagnosis
    with precondition("a verdict that allows the run to continue"):
        if not diagnosis.may_continue:
            require(diagnosis.problems)
        assert diagnosis.may_continue, "The diagnosis refuses to continue."
    verify_missing_hosts_stopped(cluster)  # Only if the cluster is healthy. A recovery does this in step 80.
    if diagnosis.acts:
        note_each(cluster.run.client_notes())
        note_each(authority.missing_ca_notes)


# Next, only in special cases:
#   stale_members (11)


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
    # For a host without data, step 49.2 checks the ports once the cluster accepts writes again.
    if cluster.is_outage_assumed or host.name not in cluster.run.hosts(Role.PREPARED_LATE):
        with precondition("the host and the members that it joins can reach each other's peer port"):
            require(check_peer_ports(host, cluster))


# Next, only in special cases:
#   full_quota (13.4), stopped_members (13.5), changed_addresses (13.6), with_quorum (14), platform_openshift (15),
#   platform_ansible (16), platform_flannel (17), platform_kubernetes (18), salvage (18.5), restore (19)
