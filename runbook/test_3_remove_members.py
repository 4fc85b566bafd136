"""Stage 3: take the other members out of the cluster."""

from __future__ import annotations

from dataclasses import replace

from requorum.api import (
    ACTS,
    LOST,
    QUORUM,
    Authority,
    Cluster,
    EtcdMember,
    Role,
    Verdict,
    action,
    check_quorum_still_lost,
    fence,
    liveness_probe,
    operations,
    postcondition,
    precondition,
    probe_needs_all_members,
    require,
    step,
    wait_for,
    wait_until,
)


@step(30, "Fence the host", on=Role.OTHERS, when=ACTS, parallel=True)
def test_fence(etcd: EtcdMember, cluster: Cluster) -> None:
    """Stop etcd and keep it stopped across reboots. Emptied peers would bootstrap a cluster while the survivor is down.

    A member with data may have regained quorum with hosts that were unreachable in the survey. It is not stopped then.
    """
    with precondition("quorum has not returned since the survey"):
        if cluster.diagnosis.verdict is Verdict.LOST and etcd.surveyed.has_data:
            require(check_quorum_still_lost(cluster))
    fence(etcd, remove_probe=True)


@step(31, "Remove the failed members", on=Role.HEALTHY_SURVIVOR, when=QUORUM)
def test_remove_failed(etcd: EtcdMember, cluster: Cluster) -> None:
    """With quorum, members are removed by ID. Without it, the forced start removes them."""
    removals = cluster.diagnosis.removals
    with action("remove the members that will not come back") as executor:
        executor.apply(operations.membership.remove(etcd.surveyed, removals))
    with postcondition("none of them is in the member list"):
        assert not {member.id for member in etcd.members.members} & {member.id for member in removals}


@step(32, "Set initial-cluster to the survivor", on=Role.SURVIVOR, when=LOST)
def test_list_only_survivor(etcd: EtcdMember) -> None:
    """Configure the survivor as the only member of an existing cluster. This needs no restart."""
    with action("edit initial-cluster") as executor:
        executor.apply(operations.etcd.list_only_itself(etcd.read_facts("conf")))
    with postcondition("initial-cluster lists only the survivor"):
        config = etcd.conf
        assert (
            set(config.initial_cluster) == config.single_member_cluster
        )  # A member may have several peer URLs, in any order.


@step(37, "Remove the member's liveness probe", on=Role.PROBED_MEMBERS, when=QUORUM)
def test_remove_member_probe(etcd: EtcdMember) -> None:
    """With etcdctl 3.3 or later the probe needs every member, so it kills the voters while a joiner is not serving.

    Each edit restarts a pod, so they are made one at a time. With three voters left the cluster keeps its quorum.
    With two, writes wait for the restart.
    """
    with precondition("the cluster has quorum"):
        wait_until(etcd.is_healthy, timeout=60)
    with action("remove the probe from the manifest and save the original for step 59") as executor:
        executor.apply(liveness_probe.remove_probe_while_running(etcd.read_facts("unit", "process")))
    with postcondition("the pod runs without the probe and serves a linearizable read"):
        wait_until(etcd.is_healthy, timeout=60)
        assert not probe_needs_all_members(replace(etcd.surveyed, unit=etcd.unit))


@step(39, "Issue the host's certificates", on=Role.NEEDS_CERTIFICATES, when=ACTS)
def test_issue_certificates(etcd: EtcdMember, cluster: Cluster, authority: Authority) -> None:
    """Issue certificates for a new host as the installer would. The keys are generated on the host and never leave it."""
    with precondition("etcd is stopped", after=30):
        assert etcd.processes == ()
    with action("generate keys and requests, have the CA sign them, and install the certificates") as executor:
        order, signer = authority.order(etcd), authority.signer(etcd)
        executor.apply(operations.certificates.request(etcd.surveyed, order))
        executor.apply(operations.certificates.sign(signer.surveyed, etcd.read_facts("issuing"), order))
        executor.apply(operations.certificates.deliver(etcd.surveyed, order, authority.signed(etcd)))
        executor.apply(operations.certificates.install(etcd.surveyed, order, cluster.recovery))
    with postcondition("the certificates match the host and their keys, and both the host and the survivor trust them"):
        wait_for(lambda: authority.problems_now(etcd), [], timeout=30)
