"""Take healthy members out on purpose, with --retire. By now, the new hosts have joined and the clients list them."""

from requorum.api import (
    QUORUM,
    Cluster,
    Host,
    action,
    note_each,
    operations,
    postcondition,
    precondition,
    step,
    wait_for,
    wait_until,
)
from requorum.internal import Roles, host_state, role, wait_until_writable


@role
def retiring(roles: Roles) -> set[str]:
    """Select the hosts that are retired."""
    return set(roles.diagnosis.retiring)


@step(73.2, "Retire the member", on=retiring, when=QUORUM)
def test_retire_member(host: Host, cluster: Cluster) -> None:
    """The member is removed before it is stopped, so the quorum never counts a member that is down.

    A removed member exits, and its supervisor restarts it until the fence follows. The survivor may be retired too, so a
    member that stays makes the removal.
    """
    # The inventory decides, so that a join which was postponed in this run prevents the retirement.
    staying = [name for name in cluster.run.inventory.host_names if name not in cluster.run.inventory.decisions.retire]
    successor = cluster.member(staying[0])
    with precondition(
        "every host that stays has a healthy member, and so has every host that has yet to leave",
        after=51,
        otherwise="Read etcd's log on those hosts and start etcd there. Then rerun.",
    ):
        wait_for(lambda: find_unhealthy(cluster, staying), [], timeout=30)
    with action("hand over any leadership, remove the member, and fence the host") as executor:
        executor.apply(operations.retirement.hand_over_leadership(host.facts, successor.surveyed))
        executor.apply(operations.retirement.remove_member(host.facts, successor.surveyed))
        executor.apply(operations.fence.fence_host(host.etcd.read_facts("unit", "process")))
    with postcondition("the host is not in the member list"):
        assert successor.members.of(host.facts.conf.peer_urls) is None
    with postcondition("etcd is stopped, its ports are closed, and the fence is active"):
        wait_until(host.etcd.is_fenced, timeout=30)
    with postcondition("the cluster accepts writes"):
        wait_until_writable(successor)
        note_each(host_state.retirement_tasks(cluster), topic="manual-task")


# The details of the step above


def find_unhealthy(cluster: Cluster, staying: list[str]) -> list[str]:
    """Return the hosts that stay or are still members, and do not serve a linearizable read. A learner serves none."""
    successor = cluster.member(staying[0])
    if not successor.is_healthy():
        return [successor.name]
    listed = successor.members
    voters = [facts.name for facts in cluster.reached if facts.name in staying or listed.of(facts.conf.peer_urls)]
    return [name for name in voters if not cluster.member(name).is_healthy()]
