"""The operator has already forced or restored members by hand.

The hosts of a discarded history need no steps of their own: they are fenced, backed up and added like emptied hosts.
"""

from dataclasses import replace

from requorum.api import (
    FROM_SURVIVOR,
    QUORUM,
    Cluster,
    Executor,
    Host,
    Role,
    action,
    note,
    operations,
    postcondition,
    precondition,
    require,
    step,
    wait_for_members,
    wait_until_healthy,
)
from requorum.internal import HistoryRepair, ManualForceRepair, Moment, Roles, role, seconds_to_load, unhealthy_peers

PEER_ADVICE = "Read etcd's log on those hosts, correct the fault, and rerun. Do not restart this member."


@role
def manually_forced_members(roles: Roles) -> set[str]:
    """Select the members whose forced process keeps running until the hosts have joined."""
    staying = set(roles.hosts(Role.MEMBERS)) - {roles.diagnosis.survivor}
    forced = {name for name in roles.hosts(ManualForceRepair.role()) if name in staying and roles.reached[name].forced}
    return forced | ManualForceRepair.restarted_after_joins(roles)


@role
def unforced_late(roles: Roles) -> set[str]:
    """Select the serving pods with the flag that the quorum needs until the stopped members have started."""
    return {name for name, moment in ManualForceRepair.restarts(roles).items() if moment is Moment.AFTER_STARTS}


@role
def unforced_last(roles: Roles) -> set[str]:
    """Select the serving pods with the flag that the quorum needs until the hosts have joined."""
    waiting = ManualForceRepair.restarted_after_joins(roles)
    return {name for name in waiting if operations.manual_force.is_in_manifest(roles.reached[name])}


@role
def unforced_early(roles: Roles) -> set[str]:
    """Select the hosts with a manual --force-new-cluster, except the pods that the quorum still needs."""
    return set(roles.hosts(ManualForceRepair.role())) - {*roles.hosts(unforced_late), *roles.hosts(unforced_last)}


@role
def copied_originals(roles: Roles) -> list[str]:
    """Select the members whose data another host has started from."""
    return HistoryRepair.originals(roles)


@step(22.5, "Compare the stopped histories again", on=HistoryRepair.role(once=True), when=FROM_SURVIVOR)
def test_compare_histories(cluster: Cluster) -> None:
    """Clients may have written to another history between the survey and its fence."""
    with precondition("the survivor has every write of the other histories, or their loss is accepted", after=22):
        require(HistoryRepair(cluster.run).check_no_new_writes())


@step(29.05, "Remove the manual --force-new-cluster", on=unforced_early, when=FROM_SURVIVOR)
def test_remove_manual_force(host: Host, cluster: Cluster) -> None:
    """Every start with the flag drops the other members, so it is removed before any repair starts this member.

    A service keeps running. A pod has to stop for the edit of its manifest, so the hosts go one at a time.
    """
    remove_flag(host, cluster, fence_first=cluster.diagnosis.others)


@step(30.9, "Remove the flag from a pod that the quorum needed", on=unforced_late, when=FROM_SURVIVOR)
def test_remove_manual_force_late(host: Host, cluster: Cluster) -> None:
    """The members that were stopped now keep the quorum. No earlier step restarts a member that is serving."""
    diagnosis = cluster.diagnosis
    peers = sorted({*diagnosis.members, *diagnosis.to_start} - {host.name})
    with precondition("every other member is healthy, so this one can restart", after=30.8, otherwise=PEER_ADVICE):
        wait_for_members(cluster, lambda: [name for name in peers if not cluster.member(name).is_healthy()])
    remove_flag(host, cluster)


@step(58.4, "Remove the flag from a pod after the joins", on=unforced_last, when=FROM_SURVIVOR)
def test_remove_manual_force_last(host: Host, cluster: Cluster) -> None:
    """The new members now keep the quorum. No earlier step has restarted this pod."""
    with precondition("every other member is healthy, so this one can restart", after=51, otherwise=PEER_ADVICE):
        wait_for_members(cluster, lambda: unhealthy_peers(cluster, host.etcd))
    remove_flag(host, cluster)


@step(58.6, "Restart the manually forced member", on=manually_forced_members, when=FROM_SURVIVOR)
def test_restart_forced_member(host: Host, cluster: Cluster) -> None:
    """Replace the forced process while the other members keep the quorum."""
    with precondition(
        "every other member is healthy, so this one can restart",
        after=51,
        otherwise="Read etcd's log on those hosts, correct the fault, and rerun.",
    ):
        wait_for_members(cluster, lambda: unhealthy_peers(cluster, host.etcd))
    with action("restart etcd if it still runs with the flag", otherwise=host.etcd.log_advice) as executor:
        executor.apply(operations.etcd.restart_if_forced(host.etcd.read_facts("process"), seconds_to_load(host.facts)))
    with postcondition("the member serves without --force-new-cluster", otherwise=host.etcd.log_advice):
        wait_until_healthy(host.etcd)
        assert not host.etcd.is_forced(), "etcd is running with the flag."


@step(58.8, "Restart the member if a copy has renamed it", on=copied_originals, when=QUORUM)
def test_restart_renamed_member(host: Host, cluster: Cluster) -> None:
    """A copy announces its own name and client URLs under the original's ID. Only a start announces them again."""
    repair = HistoryRepair(cluster.run)
    with precondition("every other member is healthy, so this one can restart", after=51, otherwise=PEER_ADVICE):
        wait_for_members(cluster, lambda: unhealthy_peers(cluster, host.etcd))
    with action("restart etcd if it is listed as another host", otherwise=host.etcd.log_advice) as executor:
        facts = host.etcd.read_facts("members")
        if repair.is_renamed(facts, cluster.reached):
            if repair.can_restart_originals:
                executor.apply(operations.etcd.restart(facts, seconds_to_load(facts)))
            else:
                task = (
                    f"{host.name} is listed with another host's name or client URL. Restart its etcd when writes can pause:\n"
                    f"  {facts.advisor.restart_command(facts)}"
                )
                note(task, topic="manual-task")
    if repair.can_restart_originals:
        with postcondition("the member serves under its own name and client URLs", otherwise=host.etcd.log_advice):
            wait_until_healthy(host.etcd)
            assert not repair.is_renamed(host.etcd.read_facts("members"), cluster.reached), (
                "It is listed as another host."
            )


# The details of the steps above


def remove_flag(host: Host, cluster: Cluster, fence_first: tuple[str, ...] = ()) -> None:
    """Edit the settings. A pod is stopped for that, and is started again if it was a serving member."""
    facts = host.facts
    stops = operations.manual_force.is_in_manifest(facts)
    keeps_serving = facts.api.is_healthy and host.name in cluster.diagnosis.members
    with action("remove the flag from etcd's settings", otherwise=host.etcd.log_advice) as executor:
        if stops:
            stop_pod(executor, host, cluster, fence_first)
        current = host.etcd.read_facts("conf", "unit")
        other_files = ManualForceRepair(cluster.run).read_other_files(facts if cluster.run.model else current)
        executor.apply(operations.manual_force.remove_flag(current, other_files))
        if stops and keeps_serving:
            executor.apply(operations.etcd.restart_if_forced(replace(current, processes=()), seconds_to_load(facts)))
    with postcondition("no setting enables the flag", otherwise="Remove it there by hand, then rerun."):
        places = host.etcd.read_facts("conf", "unit").unit.forces
        assert not places, f"It is still in {', '.join(places)}."
    if stops and keeps_serving:
        with postcondition("the member serves a linearizable read", otherwise=host.etcd.log_advice):
            wait_until_healthy(host.etcd)


def stop_pod(executor: Executor, host: Host, cluster: Cluster, fence_first: tuple[str, ...]) -> None:
    """Stop the pod. The hosts that are to rejoin are fenced first, because emptied ones could bootstrap a cluster."""
    for name in fence_first:
        if not (other := cluster.member(name).surveyed).api.is_healthy:
            executor.apply(operations.fence.fence_host(other))
    executor.apply(operations.etcd.stop(host.facts))
