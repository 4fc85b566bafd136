"""Stage 3: take the other members out of the cluster."""

from __future__ import annotations

from dataclasses import replace

from requorum.api import (
    ACTS,
    LOST,
    QUORUM,
    Authority,
    Cluster,
    Host,
    HostFacts,
    Role,
    Verdict,
    action,
    check_quorum_still_lost,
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


@step(30, "Fence the host", on=Role.OTHERS, when=ACTS, parallel=True, survivor_first=True)
def test_fence(host: Host, cluster: Cluster) -> None:
    """Stop etcd and keep it stopped across reboots. Emptied peers would bootstrap a cluster while the survivor is down.

    A member with data may have regained quorum with hosts that were unreachable in the survey. It is not stopped then.
    In a restore, the first host's step stops all hosts at once, even without `-n`: a pod can take a minute to stop.
    """
    with precondition("quorum has not returned since the survey"):
        if cluster.diagnosis.verdict is Verdict.LOST and host.facts.has_data:
            require(check_quorum_still_lost(cluster))
    with action("fence the host and stop etcd") as executor:
        executor.apply_concurrently(
            change
            for facts in fenced_by(host, cluster)
            for change in (*operations.fence.fence_host(facts), *liveness_probe.remove_probe(facts))
        )
    with postcondition("etcd is stopped, its ports are closed, and the fence is active"):
        wait_until(host.etcd.is_fenced, timeout=30)
    with postcondition("the fence is on disk, so it outlasts a reboot"):
        fence = host.file(host.facts.unit.runtime.fence)
        assert fence.is_file, f"{fence.path} is missing."


@step(31, "Remove the failed members", on=Role.HEALTHY_SURVIVOR, when=QUORUM)
def test_remove_failed(host: Host, cluster: Cluster) -> None:
    """With quorum, members are removed by ID. Without it, the forced start removes them."""
    removals = cluster.diagnosis.removals
    with action("remove the members that will not come back") as executor:
        executor.apply(operations.membership.remove(host.facts, removals))
    with postcondition("none of them is in the member list"):
        assert not {member.id for member in host.etcd.members.members} & {member.id for member in removals}


@step(32, "Set initial-cluster to the survivor", on=Role.EDITABLE_SURVIVOR, when=LOST)
def test_list_only_survivor(host: Host) -> None:
    """Configure the survivor as the only member of an existing cluster. This needs no restart."""
    with action("edit initial-cluster") as executor:
        executor.apply(operations.etcd.list_only_itself(host.etcd.read_facts("conf")))
    with postcondition("initial-cluster lists only the survivor"):
        config = host.etcd.conf
        assert (
            set(config.initial_cluster) == config.single_member_cluster
        )  # A member may have several peer URLs, in any order.


@step(36, "Write the host's new address", on=Role.MOVED, when=ACTS, parallel=True)
def test_write_new_address(host: Host, cluster: Cluster) -> None:
    """etcd is stopped first: on its new address it would call the old addresses of its peers."""
    with precondition("every host that leaves the cluster is fenced", after=30):
        assert cluster.unfenced() == []
    with action("stop etcd and replace the old addresses in its settings") as executor:
        executor.apply(operations.etcd.stop(host.facts))
        executor.apply(operations.addresses.write_new_address(host.etcd.read_facts("conf"), cluster.reached))
    with postcondition("the settings have the new address"):
        config, wanted = host.etcd.conf, host.facts.move.settings if host.facts.move else {}
        assert {setting: config.get(setting) for setting in wanted} == wanted


@step(37, "Remove the member's liveness probe", on=Role.PROBED_MEMBERS, when=QUORUM)
def test_remove_member_probe(host: Host) -> None:
    """With etcdctl 3.3 or later the probe needs every member, so it kills the voters while a joiner is not serving.

    Each edit restarts a pod, so they are made one at a time. With three voters left the cluster keeps its quorum.
    With two, writes wait for the restart.
    """
    with precondition("the cluster has quorum"):
        wait_until(host.etcd.is_healthy, timeout=60)
    with action("remove the probe from the manifest and save the original for step 59") as executor:
        executor.apply(liveness_probe.remove_probe_while_running(host.etcd.read_facts("unit", "process")))
    with postcondition("the pod runs without the probe and serves a linearizable read"):
        wait_until(host.etcd.is_healthy, timeout=60)
        assert not probe_needs_all_members(replace(host.facts, unit=host.etcd.unit))


@step(39, "Issue the host's certificates", on=Role.NEEDS_CERTIFICATES, when=ACTS)
def test_issue_certificates(host: Host, cluster: Cluster, authority: Authority) -> None:
    """Issue certificates for a new host as the installer would. The keys are generated on the host and never leave it."""
    with precondition("etcd is stopped", after=30):
        assert host.etcd.processes == ()
    with action("generate keys and requests, have the CA sign them, and install the certificates") as executor:
        order, signer = authority.order(host.etcd), authority.signer(host.etcd)
        executor.apply(operations.certificates.request(host.facts, order))
        executor.apply(operations.certificates.sign(signer.surveyed, host.etcd.read_facts("issuing"), order))
        executor.apply(operations.certificates.deliver(host.facts, order, authority.signed(host.etcd)))
        executor.apply(operations.certificates.install(host.facts, order, cluster.recovery))
    with postcondition("the certificates match the host and their keys, and both the host and the survivor trust them"):
        wait_for(lambda: authority.problems_now(host.etcd), [], timeout=30)
    with postcondition("the new keys are not open to every user"):
        for _, key, _ in order.files:
            assert not host.file(key).mode & 0o007, f"Every user has access to {key}."


def fenced_by(host: Host, cluster: Cluster) -> list[HostFacts]:
    """Return the hosts that step 30 fences when it runs for this host."""
    diagnosis = cluster.diagnosis
    if diagnosis.restore is None or diagnosis.survivor not in diagnosis.others:
        return [host.facts]
    return [facts for facts in cluster.reached if facts.name in diagnosis.others and host.name == diagnosis.survivor]
