"""Stage 1: check the diagnosis and the hosts. These steps change nothing."""

from requorum.api import ACTS, ALWAYS, Cluster, Host, Role, Verdict, note_each, precondition, require, step
from requorum.internal import Authority, preflight


@step(
    10,
    "Check the verdict",
    on=Role.CONTROL_NODE,
    when=ALWAYS,
    read_only=True,
    needs_login=False,
    by_hand="""
        etcdctl --endpoints="$ALL" endpoint status --write-out=table || true
        # Force a new cluster only if there is no leader. Its survivor has the highest Raft term, then the highest index.
    """,
)
def test_verdict(cluster: Cluster, authority: Authority) -> None:
    """Stop unless the facts from all hosts establish a verdict under which it is safe to continue."""
    diagnosis = cluster.diagnosis
    with precondition("a verdict that allows the run to continue"):
        if not diagnosis.may_continue:
            require(diagnosis.problems)
        assert diagnosis.may_continue, "The diagnosis refuses to continue."
    if diagnosis.verdict is Verdict.HEALTHY and diagnosis.missing:  # A recovery checks this in step 80.
        with precondition("no etcd is listening on an unreachable host that is not a member"):
            require(preflight.check_unreachable_stopped(cluster))
    if diagnosis.acts:
        note_each(cluster.run.client_notes())
        note_each(authority.missing_ca_notes)


# Next, only in special cases:
#   members/stale_members (11)


@step(
    12,
    "Check that the host can be changed",
    on=Role.AFFECTED,
    when=ACTS,
    parallel=True,
    read_only=True,
    needs_login=False,
    by_hand="""
        systemctl cat etcd  # Neither the unit nor its settings may force a new cluster.
        df -h  # There must be room for a copy of the data.
    """,
)
def test_can_be_changed(host: Host, cluster: Cluster) -> None:
    """Check root access, programs, the service, room for the backup, and that etcd has not been forced manually.

    The survivor must also be able to restart with its data, certificates and service, and then to accept writes.
    """
    with precondition("the host can be changed safely"):
        problems = [*preflight.check_changeable(host, cluster), *preflight.check_fit_for_role(host, cluster)]
        require(preflight.uncorrected(cluster.run, problems))
    with precondition("no script that starts etcd would delete its data"):
        require(preflight.check_launcher_scripts(cluster, host.facts))
    note_each(preflight.host_notes(host, cluster))


@step(
    13,
    "Check that the host can join",
    on=Role.INCOMING,
    when=ACTS,
    parallel=True,
    read_only=True,
    by_hand="etcd --version  # It must be the survivor's version.",
)
def test_can_join(host: Host, cluster: Cluster, authority: Authority) -> None:
    """Check certificates, version, name, clock, disk space, permissions and network before anything changes.

    Missing certificates are no obstacle if the CA is available, because they are issued before the join.
    """
    with precondition(
        "the host can become a member",
        otherwise="To leave this host out for now, list the other hosts under `rejoin:` in the inventory.",
    ):
        require(preflight.uncorrected(cluster.run, preflight.check_can_be_member(host, cluster, authority)))
    note_each(authority.notes(host.etcd))
    # For a host without data, step 49.2 checks the ports once the cluster accepts writes again.
    if cluster.is_outage_assumed or host.name not in cluster.run.hosts(Role.PREPARED_LATE):
        with precondition("the host and the members that it joins can reach each other's peer port"):
            require(preflight.check_peer_ports(host, cluster))


# Next, only in special cases:
#   data/full_quota (13.4), members/stopped_members (13.5), members/changed_addresses (13.6),
#   members/with_quorum (14), clients/platform_openshift (15), clients/platform_ansible (16),
#   clients/platform_flannel (17), clients/platform_kubernetes (18), data/salvage (18.5), data/restore (19)
