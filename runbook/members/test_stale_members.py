"""What is left of the old cluster: removed members with their old data, hosts that lost their data, and learners."""

from requorum.api import (
    ACTS,
    FROM_SURVIVOR,
    Cluster,
    Host,
    Problem,
    Role,
    Verdict,
    action,
    note,
    operations,
    postcondition,
    precondition,
    require,
    step,
    wait_for,
    wait_until,
)
from requorum.internal import (
    Roles,
    check_unreachable_stopped,
    compare_stale_member,
    returned_stale_members,
    role,
    stop_manually_advice,
)


@role
def resumed_survivor(roles: Roles) -> set[str]:
    """Select the survivor if an earlier run has forced it, and this run has to start it as a cluster of one."""
    diagnosis = roles.diagnosis
    return (
        {diagnosis.survivor}
        if diagnosis.verdict is Verdict.UNFINISHED and diagnosis.down and not diagnosis.to_start
        else set()
    )


@role
def without_member(roles: Roles) -> set[str]:
    """Select the hosts that respond over SSH, but on which no member could be identified."""
    return set(roles.without_member)


@step(11, "Fence the removed member", on=Role.STALE_MEMBERS, when=ACTS, parallel=True)
def test_fence_stale_member(host: Host) -> None:
    """A removed member that cannot reach the survivor may form the old quorum with other removed members."""
    with action("fence the host and stop etcd", otherwise=stop_manually_advice()) as executor:
        executor.apply(operations.fence.fence_host(host.facts))
    with postcondition("etcd is stopped, its ports are closed, and the fence is active"):
        wait_until(host.etcd.is_fenced, timeout=30)
    with postcondition("the fence is on disk, so it outlasts a reboot"):
        fence = host.file(host.facts.unit.runtime.fence)
        assert fence.is_file, f"{fence.path} is missing."


@step(21.8, "Stop the host that cannot be fenced", on=without_member, when=ACTS, parallel=True, needs_login=False)
def test_stop_without_fence(host: Host) -> None:
    """The host's launcher could start an etcd without data. If it is known to have none, a guard kills any such etcd."""
    with action("guard an emptied host, and run the stop command if one is known") as executor:
        executor.apply(operations.without_member.stop(host.without_member))
    with postcondition("no etcd is running", otherwise="Stop etcd on this host, then rerun."):
        wait_until(host.is_free_of_etcd, timeout=5)


@step(22, "Fence the host without the cluster's data", on=Role.EMPTIED, when=ACTS, parallel=True)
def test_fence_emptied(host: Host, cluster: Cluster) -> None:
    """Whenever a liveness probe kills the survivor, hosts without data could bootstrap an empty cluster.

    If they have done so, that cluster is stopped here, before its data is copied. A running survivor is stopped first,
    because a leader that stops starts an election, in which the survivor would take part.
    """
    with action("fence the host and stop etcd") as executor:
        if cluster.diagnosis.is_survivor_exposed:
            executor.apply(operations.etcd.stop(cluster.survivor.surveyed))
        executor.apply(operations.fence.fence_host(host.facts))
    with postcondition("etcd is stopped, its ports are closed, and the fence is active"):
        wait_until(host.etcd.is_fenced, timeout=30)
    with postcondition("the fence is on disk, so it outlasts a reboot"):
        fence = host.file(host.facts.unit.runtime.fence)
        assert fence.is_file, f"{fence.path} is missing."


@step(44.2, "Remove any learners after an interruption", on=resumed_survivor, when=FROM_SURVIVOR)
def test_remove_learners_after_resume(host: Host) -> None:
    """An interrupted run has left the forced survivor stopped, so its member list was unknown until step 44 started it.

    Every other host joins as a new member, and no learner can be added while another exists.
    """
    with action("remove every learner") as executor:
        facts = host.etcd.read_facts("api")
        executor.apply(operations.membership.remove(facts, [member for member in facts.members if member.is_learner]))
    with postcondition("the survivor is the only member"):
        assert host.etcd.member_names() == [host.facts.conf.name]


@step(47, "Compare the removed member's data", on=Role.STALE_MEMBERS, when=FROM_SURVIVOR, parallel=True)
def test_compare_stale_member(host: Host, cluster: Cluster) -> None:
    """Report whether the removed member accepted writes that the survivor lacks. Nothing is merged."""
    with postcondition("its keys have been compared with the survivor's"):
        note(compare_stale_member(cluster, host.etcd))


@step(80, "Fence removed members that came back", on=Role.ANY_UNREACHABLE, when=ACTS)
def test_fence_returned_members(cluster: Cluster) -> None:
    """Repeat step 11 for hosts that were unreachable then. A run must not end next to an old quorum that it can stop."""
    with precondition("every removed member that came back can be inspected and locked"):
        returned = returned_stale_members(cluster)
    with action("fence each of these hosts and stop etcd") as executor:
        errors = {etcd.name: executor.attempt(operations.fence.fence_host(etcd.surveyed)) for etcd in returned}
        require(Problem("fence-failed", name, error, stop_manually_advice()) for name, error in errors.items() if error)
    with postcondition("on each of them etcd is stopped, its ports are closed, and the fence is active"):
        wait_for(lambda: [etcd.name for etcd in returned if not etcd.is_fenced()], [], timeout=30)
        for etcd in returned:
            note(f"{etcd.name} came back and is now fenced. Rerun to compare its data with the cluster's.")
    with postcondition("no etcd is listening on an unreachable host that is not a member"):
        require(check_unreachable_stopped(cluster))
