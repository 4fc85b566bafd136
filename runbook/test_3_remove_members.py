"""Stage 3: take the other members out of service. The forced start then drops them from the member list."""

from __future__ import annotations

from collections.abc import Iterator

from requorum.api import (
    ACTS,
    LOST,
    Change,
    Cluster,
    Host,
    Role,
    Verdict,
    action,
    check_quorum_still_lost,
    liveness_probe,
    operations,
    postcondition,
    precondition,
    require,
    step,
    wait_until,
)


@step(30, "Fence the host", on=Role.OTHERS, when=ACTS, parallel=True, survivor_first=True)
def test_fence(host: Host, cluster: Cluster) -> None:
    """Stop etcd and keep it stopped across reboots. Emptied peers would bootstrap a cluster while the survivor is down.

    A member with data may have regained quorum with hosts that were unreachable in the survey. It is not stopped then.
    """
    with precondition("quorum has not returned since the survey"):
        if cluster.diagnosis.verdict is Verdict.LOST and host.facts.has_data:
            require(check_quorum_still_lost(cluster))
    with action("fence the host and stop etcd") as executor:
        executor.apply_concurrently(fence_changes(host, cluster))
    with postcondition("etcd is stopped, its ports are closed, and the fence is active"):
        wait_until(host.etcd.is_fenced, timeout=30)
    with postcondition("the fence is on disk, so it outlasts a reboot"):
        fence = host.file(host.facts.unit.runtime.fence)
        assert fence.is_file, f"{fence.path} is missing."


@step(32, "Set initial-cluster to the survivor", on=Role.EDITABLE_SURVIVOR, when=LOST)
def test_list_only_survivor(host: Host) -> None:
    """Configure the survivor as the only member of an existing cluster. This needs no restart."""
    with action("edit initial-cluster") as executor:
        executor.apply(operations.etcd.list_only_itself(host.etcd.read_facts("conf")))
    with postcondition("initial-cluster lists only the survivor"):
        config = host.etcd.conf
        assert set(config.initial_cluster) == config.single_member_cluster  # It may have several peer URLs.


# The details of the steps above


def fence_changes(host: Host, cluster: Cluster) -> Iterator[Change]:
    """Yield the changes that fence the host, and that keep a liveness probe from killing etcd when it joins later.

    In a restore, the first host's step fences all hosts at once, because each can take a minute to stop.
    """
    diagnosis, hosts = cluster.diagnosis, [host.facts]
    if diagnosis.restore is not None and diagnosis.survivor in diagnosis.others:
        hosts = [
            facts for facts in cluster.reached if facts.name in diagnosis.others and host.name == diagnosis.survivor
        ]
    for facts in hosts:
        yield from (*operations.fence.fence_host(facts), *liveness_probe.remove_probe(facts))
