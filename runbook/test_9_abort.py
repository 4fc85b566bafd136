"""Stage 9 · Abort: what an unfinished recovery did is undone, last things first. These steps, and no others, are --abort.

What cannot be undone is a change of the member list: step 42, or, with a quorum, steps 31, 46 and 51.
"""

from __future__ import annotations

from requorum import operations
from requorum.engine.baseline import ClientBaselines, HostBaseline, check_unmarked_survivor
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.platforms.ansible.fixture import AnsibleGroup
from requorum.platforms.flannel import operations as flannel_operations
from requorum.platforms.openshift import operations as openshift_operations
from requorum.plugin import ABORT, action, eventually, note, postcondition, precondition, step
from requorum.runtimes.static_pod import probe as pod_probe

BY_HAND = (
    "etcd.conf, master-config.yaml, flanneld: compare it with the backup, or with how it was found, put right by hand what is "
    "to be in it, and abort again; the log: finish the recovery, with the same command without --abort"
)


@step(90, "Prove that the recovery can be undone", on="bastion", when=ABORT)
def test_can_be_undone(cluster: Cluster, former_clients: ClientBaselines) -> None:
    """The member list is the one that the recovery found: the point of no return is not behind it."""
    rollback_plan = cluster.run.rollback_plan
    with precondition("a recovery that can still be undone", otherwise="\n".join(rollback_plan.advice)):
        assert not rollback_plan.problems, "\n".join(rollback_plan.problems)
    with precondition(
        "a survivor that bears the mark, or is as it was found", otherwise=rollback_plan.missing_marker_advice
    ):
        unsigned = check_unmarked_survivor(cluster.run)
        assert not unsigned, "\n".join(unsigned)
    if cluster.run.ansible is not None:
        with precondition("an Ansible inventory that can be put back", otherwise=cluster.run.ansible.advice):
            problems = AnsibleGroup(cluster.run).rollback_obstacles()
            assert not problems, "\n".join(problems)
    with precondition("what names members beside the cluster can be put back", otherwise=BY_HAND):
        edited = former_clients.problems()
        assert not edited, "\n".join(edited)
    for line in rollback_plan.left:
        note(line)


@step(91, "Check what is to be put back", on="signed", when=ABORT, parallel=True)
def test_what_is_put_back(former: HostBaseline) -> None:
    """Nothing is guessed: what was found is in the mark, and what was edited in the backup."""
    with precondition("etcd.conf and the log as they were found, or as the recovery left them", otherwise=BY_HAND):
        problems = former.problems()
        assert not problems, "\n".join(problems)


@step(92, "Take the force off the start path", on="signed", when=ABORT, parallel=True)
def test_clear_start_path(etcd: EtcdMember) -> None:
    """Undoes step 42 up to the forced start."""
    with precondition("no process forces a new cluster"):
        assert not etcd.forced()
    with action("remove the force") as executor:
        executor.apply(operations.etcd.clear_start_path(etcd.surveyed))
    with postcondition("no start path forces"):
        assert not etcd.unit.forced


@step(93, "Put the log back", on="signed", when=ABORT, parallel=True)
def test_restore_log(etcd: EtcdMember) -> None:
    """Undoes step 41, where that kept the segment to which it appended; else its record says what is true anyway."""
    with action("put the original segment back, where there is one") as executor:
        executor.apply(operations.etcd.restore_wal(etcd.surveyed))


@step(94, "Put etcd.conf back", on="signed", when=ABORT)
def test_restore_configuration(etcd: EtcdMember, former: HostBaseline, cluster: Cluster) -> None:
    """Undoes steps 32, 33, 35, 39, and what 23, 30 and 40 took out of a manifest, before etcd starts; and what 61 enabled.

    One host after the other: masters and Flannel may be restarted here. A manifest that the node service runs waits for step
    96: put back on all hosts at once, all members would restart. Without a quorum its pod is stopped for it.
    """
    kept, restarts = former.conf, cluster.run.rollback_plan.restarts
    with action(
        "restore what was edited or enabled: etcd.conf from the backup, master-config.yaml, Flannel's, manifest, certificates"
    ) as executor:
        executor.apply(operations.backup.restore_configuration(etcd.surveyed, former.place, kept))
        executor.apply(openshift_operations.roll_back(etcd.surveyed, restarts=restarts))
        executor.apply(flannel_operations.roll_back(etcd.surveyed, restarts=restarts))
        executor.apply(operations.certificates.roll_back(etcd.surveyed))
        executor.apply(pod_probe.stop_to_restore_probe(etcd.surveyed))
        executor.apply(pod_probe.restore_probe_while_parked(etcd.read_facts("unit")))
        executor.apply(operations.etcd.restore_boot_state(etcd.surveyed))
    with postcondition("etcd.conf is what the recovery found"):
        assert etcd.conf.sha256 == former.found.conf


@step(95, "Start the survivor as it was", on="kept", when=ABORT)
def test_start_survivor(etcd: EtcdMember, former: HostBaseline) -> None:
    """Undoes steps 23 and 40. Before any fence is lifted: emptied peers found a new cluster while nobody answers them."""
    with action("start etcd, if it ran when the recovery came") as executor:
        executor.apply(operations.fence.restore_fence(etcd.read_facts("unit")))
        executor.apply(operations.etcd.restore_run_state(etcd.surveyed))
    with postcondition("it answers its peers, if it ran when the recovery came"):
        assert not former.found.starts or eventually(lambda: len(etcd.listeners()), within=60) == 1


@step(96, "Return the liveness probe of a pod that runs", on="signed", when=ABORT)
def test_return_probe_of_living(etcd: EtcdMember) -> None:
    """Undoes step 37. One pod after the other, since each restarts: beside the others a quorum goes on."""
    with action("put the manifest back as it was found, where the node service runs it") as executor:
        executor.apply(pod_probe.restore_probe(etcd.read_facts("unit", "process")))
    with postcondition("it answers a linearizable read, if it did when this abort began"):
        assert not etcd.surveyed.api.is_healthy or eventually(etcd.is_healthy, within=60) == True  # noqa: E712 (read again)


@step(97, "Move the data back", on="set aside", when=ABORT, parallel=True)
def test_move_data_back(etcd: EtcdMember, former: HostBaseline) -> None:
    """Undoes step 50, which comes before the point of no return only where a quorum answers and nobody was removed.

    A join that was taken back (step 51) has left data of its own there, which is kept, too.
    """
    with action(
        "move back what was moved aside, fenced meanwhile; what a join has left there is kept beside it"
    ) as executor:
        executor.apply(operations.etcd.restore_data(etcd.read_facts("unit", "process")))
    with postcondition("the data directory holds what it held, or what somebody has put back since"):
        now = etcd.read_facts("machine")
        assert now.has_data == former.data
        assert not now.moved_aside


@step(98, "Lift the fence", on="set aside", when=ABORT, parallel=True)
def test_lift_fence(etcd: EtcdMember) -> None:
    """Undoes steps 22 and 30; and step 51, where that has lifted a fence that the recovery found: it is raised again."""
    with action(
        "lift the fence, or raise the one that was found; start etcd, if it ran then and has its data"
    ) as executor:
        executor.apply(operations.fence.restore_fence(etcd.read_facts("unit")))
        executor.apply(operations.etcd.restore_run_state(etcd.surveyed))


@step(99, "Prove that the host is as it was found", on="signed", when=ABORT, parallel=True)
def test_as_found(former: HostBaseline) -> None:
    """Against what the first survey of the recovery saw, as its mark has it."""
    with postcondition("the configuration, the unit, the data and etcd itself are as they were found"):
        assert eventually(former.differences, within=30) == []


@step(100, "Put the Ansible inventory back", on="ansible", when=ABORT)
def test_restore_group(ansible: AnsibleGroup) -> None:
    """Undoes step 34, before the marks go: an abort that is cut off here is carried on."""
    with action("put the group [etcd] back as it was found") as executor:
        executor.apply(ansible.undo())


@step(101, "Put masters and Flannel back beside the cluster", on="beside", when=ABORT)
def test_restore_beside(client: ClientHost, former_clients: ClientBaselines, cluster: Cluster) -> None:
    """Undoes steps 33 and 35 there, and 48 and 49 with a quorum, before the marks go."""
    restarts = cluster.run.rollback_plan.restarts
    with action("restore master-config.yaml and Flannel's configuration, where they were edited") as executor:
        executor.apply(openshift_operations.roll_back(client.surveyed, restarts=restarts))
        executor.apply(flannel_operations.roll_back(client.surveyed, restarts=restarts))
        executor.apply(operations.marker.clear_unfinished(client.surveyed))
    with postcondition("nothing is noted down any more"):
        assert former_clients.differences(client) == []


@step(102, "Strike the mark", on="signed", when=ABORT, parallel=True)
def test_strike_after_abort(etcd: EtcdMember) -> None:
    """Undoes step 20: the recovery is over. The backups stay."""
    with action("remove the mark of the recovery") as executor:
        executor.apply(operations.image_tools.remove_tools(etcd.surveyed))
        if failed := executor.attempt(operations.backup.remove_partial_copies(etcd.surveyed)):
            note(f"half copies are left in the directory for backups: {failed}")
        executor.apply(operations.marker.remove_marker_after_abort(etcd.surveyed))
    with postcondition("no mark is left"):
        assert etcd.marker is None
