"""Stage 3: take the other members out of service. The forced start then drops them from the member list."""

from requorum.api import (
    ACTS,
    LOST,
    Cluster,
    Host,
    Role,
    Verdict,
    action,
    operations,
    postcondition,
    precondition,
    require,
    step,
    wait_until,
)
from requorum.internal import check_quorum_still_lost, host_state


@step(
    30,
    "Fence the host",
    on=Role.OTHERS,
    when=ACTS,
    parallel=True,
    survivor_first=True,
    by_hand="systemctl stop etcd && systemctl disable etcd",
)
def test_fence(host: Host, cluster: Cluster) -> None:
    """Stop etcd and keep it stopped across reboots. Emptied peers would bootstrap a cluster while the survivor is down.

    A member with data may have regained quorum with hosts that were unreachable in the survey. It is not stopped then.
    """
    with precondition("quorum has not returned since the survey"):
        if cluster.diagnosis.verdict is Verdict.LOST and host.facts.has_data:
            require(check_quorum_still_lost(cluster))
    with action("fence the host and stop etcd") as executor:
        # Write a drop-in that keeps the unit from starting. Then run `systemctl daemon-reload` and `systemctl stop`.
        executor.apply_concurrently(host_state.fence_changes(host, cluster), together=True)
    with postcondition("etcd is stopped, its ports are closed, and the fence is active"):
        wait_until(host.etcd.is_fenced, timeout=30)
    with postcondition("the fence is on disk, so it outlasts a reboot"):
        fence = host.file(host.facts.unit.runtime.fence)
        assert fence.is_file, f"{fence.path} is missing."


# Next, only in special cases:
#   runtimes/launcher (30.1), members/replace_members (30.2), data/salvage (30.3),
#   clients/platform_kubernetes (30.5), certificates/wrong_certificates (30.55), members/stopped_members (30.7),
#   certificates/wrong_certificates (30.74-30.75), members/stopped_members (30.8),
#   certificates/wrong_certificates (30.85), certificates/expiring_certificates (30.87),
#   members/manual_attempts (30.9), members/with_quorum (31), members/corrupt_alarm (31.5)


@step(
    32,
    "Set initial-cluster to the survivor",
    on=Role.EDITABLE_SURVIVOR,
    when=LOST,
    by_hand="""
        sed -i "s|^ETCD_INITIAL_CLUSTER=.*|ETCD_INITIAL_CLUSTER=$NAME=$PEER_URL|" "$CONF"
        sed -i "s|^ETCD_INITIAL_CLUSTER_STATE=.*|ETCD_INITIAL_CLUSTER_STATE=existing|" "$CONF"
    """,
)
def test_list_only_survivor(host: Host) -> None:
    """Configure the survivor as the only member of an existing cluster. This needs no restart."""
    with action("edit initial-cluster") as executor:
        executor.apply(operations.etcd.list_only_itself(host.etcd.read_facts("conf")))
    with postcondition("initial-cluster lists only the survivor"):
        config = host.etcd.conf
        assert set(config.initial_cluster) == config.single_member_cluster  # It may have several peer URLs.


# Next, only in special cases:
#   clients/platform_openshift (33), clients/platform_ansible (34), clients/platform_flannel (35),
#   members/changed_addresses (36), runtimes/static_pods (37), certificates/certificates (39)
