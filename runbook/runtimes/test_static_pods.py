"""etcd as a static pod: its probes kill a member without quorum, and an edit of its manifest restarts it."""

from dataclasses import replace

from requorum.api import (
    ACTS,
    FROM_SURVIVOR,
    LOST,
    QUORUM,
    Cluster,
    Host,
    Role,
    action,
    note,
    note_each,
    operations,
    paths,
    postcondition,
    precondition,
    step,
    wait_for,
    wait_for_members,
    wait_until,
    wait_until_healthy,
)
from requorum.internal import initial_cluster_tasks, liveness_probe, probe_needs_all_members, unhealthy_peers


@step(23, "Remove the survivor's liveness probe", on=Role.PROBED_SURVIVOR, when=LOST)
def test_remove_survivor_probe(host: Host, cluster: Cluster) -> None:
    """Without quorum the probe kills etcd about once a minute, even during the backup. Step 59 restores it."""
    with precondition("every reachable host without data is fenced", after=22):
        wait_for_emptied_hosts(cluster)
    with action("stop etcd, remove the probe from its manifest, and start it again") as executor:
        executor.apply(operations.etcd.stop(host.facts))
        executor.apply(liveness_probe.remove_probe(host.facts))
        if error := executor.attempt(operations.etcd.start_without_quorum(host.facts)):
            note(f"etcd did not start again, but is not needed before the forced start: {error}")
    with postcondition("the manifest has no liveness probe"):
        assert not host.etcd.unit.probed
    with postcondition("the original manifest is saved"):
        assert host.file(paths.SAVED_MANIFEST).is_file, f"{paths.SAVED_MANIFEST} is missing."


@step(23.5, "Stop the survivor before a probe kills it", on=Role.FAILING_SURVIVOR, when=LOST)
def test_stop_failing_survivor(host: Host, cluster: Cluster) -> None:
    """kubeadm's startup probe kills an etcd that has found no quorum after four minutes, even during the backup."""
    with precondition("every reachable host without data is fenced", after=22):
        wait_for_emptied_hosts(cluster)
    with action("stop etcd, which is not needed before the forced start") as executor:
        executor.apply(operations.etcd.stop(host.facts))
    with postcondition("etcd is stopped, and its manifest is moved out"):
        wait_until(host.etcd.is_fenced, timeout=30)


@step(37, "Remove the member's liveness probe", on=Role.PROBED_MEMBERS, when=QUORUM, stage="3 remove members")
def test_remove_member_probe(host: Host) -> None:
    """With etcdctl 3.3 or later the probe needs every member, so it kills the voters while a joiner is not serving.

    Each edit restarts a pod, so they are made one at a time. With three voters left the cluster keeps its quorum.
    With two, writes wait for the restart.
    """
    with precondition("the cluster has quorum"):
        wait_until_healthy(host.etcd)
    with action("remove the probe from the manifest and save the original for step 59") as executor:
        executor.apply(liveness_probe.remove_probe_while_running(host.etcd.read_facts("unit", "process")))
    with postcondition("the pod runs without the probe and serves a linearizable read"):
        wait_until_healthy(host.etcd)
        assert not probe_needs_all_members(replace(host.facts, unit=host.etcd.unit))


@step(40.5, "Set initial-cluster in the survivor's manifest", on=Role.KUBEADM_SURVIVOR, when=LOST)
def test_list_only_survivor_in_manifest(host: Host) -> None:
    """This is step 32 for kubeadm, where the edit would have restarted a running pod."""
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    with action("edit initial-cluster and initial-cluster-state") as executor:
        executor.apply(operations.etcd.clear_leftover_force(host.facts))
        executor.apply(operations.etcd.list_only_itself(host.etcd.read_facts("conf")))
    with postcondition("the survivor cannot bootstrap a cluster if it ever starts without its data"):
        config = host.etcd.conf
        assert set(config.initial_cluster) == config.single_member_cluster
        assert config.get("initial-cluster-state") == "existing"


@step(59, "Restore the probe once all have joined", on=Role.FINAL_PODS, when=ACTS, stage="6 finish")
def test_restore_probe(host: Host, cluster: Cluster) -> None:
    """Each edit restarts a pod, so they are made one at a time. Until every host is a member the probe may kill etcd."""
    if not cluster.ends_complete:
        note("The liveness probe is not restored until every host is a member.")
    with precondition(
        "every other member is healthy, so this one can restart",
        after=51,
        otherwise="Read etcd's log on those hosts and start etcd there. Then rerun to restore the probe.",
    ):
        if cluster.ends_complete:
            wait_for_members(cluster, lambda: unhealthy_peers(cluster, host.etcd))
    with action("restore the original manifest if every host is a member") as executor:
        if cluster.ends_complete:
            executor.apply(liveness_probe.restore_probe(host.etcd.read_facts("unit", "process")))
    with postcondition("etcd serves a linearizable read, and has its probe if every host is a member"):
        wait_until_healthy(host.etcd)
        if cluster.ends_complete:
            assert not host.file(paths.SAVED_MANIFEST).exists, f"The original is still in {paths.SAVED_MANIFEST}."


@step(
    60.5,
    "Check initial-cluster in the manifest",
    on=Role.KUBEADM_MEMBERS,
    when=FROM_SURVIVOR,
    parallel=True,
    stage="6 finish",
)
def test_check_manifest_list(host: Host, cluster: Cluster) -> None:
    """An edit would restart kubeadm's pod, so it is left to the operator. Steps 40.5 and 51 have edited the stopped pods."""
    with postcondition("any setting that would harm a start without data is reported"):
        members = cluster.without_retiring(cluster.survivor.members.members)
        tasks = initial_cluster_tasks(host.etcd.read_facts("conf"), members)
        note_each(tasks, topic="manual-task")


def wait_for_emptied_hosts(cluster: Cluster) -> None:
    """Wait until the hosts without data are fenced. A start that a kubelet began before the fence may bring etcd back once."""
    emptied = cluster.run.hosts(Role.EMPTIED)
    wait_for(lambda: [name for name in cluster.unfenced() if name in emptied], [], timeout=30)
