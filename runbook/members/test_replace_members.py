"""Replace members that have data: those that crash on it, differ from the others, or were named with --replace.

The ordinary steps fence these hosts, remove their members and let them rejoin. The steps here add what a member needs
that may still be running.
"""

from requorum.api import (
    QUORUM,
    Cluster,
    Host,
    action,
    operations,
    postcondition,
    precondition,
    record_backup,
    require,
    step,
    wait_for,
)
from requorum.internal import Roles, check_copy_complete, copy_data, role


@role
def replaced(roles: Roles) -> set[str]:
    """Select the hosts whose members are replaced."""
    return {member.host for member in roles.diagnosis.replaced} & set(roles.diagnosis.others)


@role
def replaced_voting(roles: Roles) -> set[str]:
    """Select the hosts whose members are replaced, but are still part of the quorum."""
    return {name for name in roles.hosts(replaced) if roles.reached[name].api.is_healthy}


@role
def outnumbered_survivor(roles: Roles) -> set[str]:
    """Select the survivor if the members that stay are too few for a quorum of the present members."""
    diagnosis = roles.diagnosis
    listed = roles.reached[diagnosis.survivor].api.members if roles.hosts(replaced_voting) else None
    return {diagnosis.survivor} if listed and len(diagnosis.members) < listed.quorum else set()


@step(29.1, "Hand over any leadership", on=replaced_voting, when=QUORUM, stage="3 remove members")
def test_hand_over_leadership(host: Host, cluster: Cluster) -> None:
    """A leader sends its own database to members that lag or join. A handover also spares clients an election."""
    with precondition("the members that stay are healthy"):
        wait_for(lambda: unhealthy_members(cluster), [], timeout=15)
    handover = operations.membership.hand_over_leadership(host.facts, cluster.survivor.surveyed)
    with action("move the leadership to the survivor, if this member has it") as executor:
        executor.apply(handover)
    if handover:
        with postcondition("this member is not the leader"):
            assert host.etcd.status.leader != host.facts.member_id


@step(29.2, "Remove the members while they still vote", on=outnumbered_survivor, when=QUORUM, stage="3 remove members")
def test_remove_while_voting(host: Host, cluster: Cluster) -> None:
    """Fencing them first would cost the quorum. Each removal shrinks the quorum instead, and failed members go first."""
    voting = {cluster.member(name).surveyed.member_id for name in cluster.run.hosts(replaced_voting)}
    with action("remove the members, one at a time") as executor:
        in_order = sorted(cluster.diagnosis.removals, key=lambda member: member.id in voting)
        executor.apply(operations.membership.remove(host.facts, in_order))
    with postcondition("the members that stay are healthy"):
        wait_for(lambda: unhealthy_members(cluster), [], timeout=30)


@step(30.2, "Back up the replaced member's data", on=replaced, when=QUORUM, parallel=True, stage="3 remove members")
def test_back_up_replaced_data(host: Host, cluster: Cluster) -> None:
    """The files keep changing while etcd runs or restarts, so they are copied after the fence. They may be damaged."""
    with action("copy the data directory and have the copy fetched") as executor:
        copy_data(executor, host, cluster)
    with postcondition("the copy contains the WAL, if the member has one"):
        require(check_copy_complete(cluster, host.etcd))
        for copy in operations.backup.data_copies(host.facts, cluster.backup):
            record_backup(copy.place, None, "the replaced member's files")


# The details of the steps above


def unhealthy_members(cluster: Cluster) -> list[str]:
    """Return the members that stay and do not serve a linearizable read now."""
    return [name for name in cluster.diagnosis.members if not cluster.member(name).is_healthy()]
