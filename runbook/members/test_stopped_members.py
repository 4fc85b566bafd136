"""Start stopped members with the data that they have, with or without quorum. Nothing is forced."""

from requorum.api import (
    FROM_SURVIVOR,
    QUORUM,
    Cluster,
    Host,
    Role,
    action,
    operations,
    postcondition,
    precondition,
    record_backup,
    require,
    step,
    wait_for,
    wait_until_healthy,
)
from requorum.internal import (
    Roles,
    Starter,
    check_copy_complete,
    check_not_forced,
    check_ownership,
    copy_data,
    is_stopped,
    preflight,
    role,
    with_wrong_owner,
)


@role
def stopped_members(roles: Roles) -> set[str]:
    """Select the members that are started."""
    return set(roles.diagnosis.to_start)


@role
def copied_members(roles: Roles) -> set[str]:
    """Select the stopped members and, if there is no quorum to save a snapshot, a survivor that cannot be writing."""
    diagnosis = roles.diagnosis
    stopped = {name for name in diagnosis.to_start if is_stopped(roles.reached[name])}
    return (
        stopped | {diagnosis.survivor}
        if diagnosis.to_start and diagnosis.down and diagnosis.survivor not in diagnosis.to_start
        else stopped
    )


@role
def wrong_owner(roles: Roles) -> set[str]:
    """Select the members that keep data which etcd's user cannot open."""
    return set(with_wrong_owner(roles.diagnosis, roles.reached))


@role
def start_once(roles: Roles) -> set[str]:
    """Select the control node if any member is started."""
    return set(roles.hosts(Role.CONTROL_NODE)) if roles.diagnosis.to_start else set()


@step(
    13.5,
    "Check that the member can reach its peers",
    on=stopped_members,
    when=QUORUM,
    parallel=True,
    read_only=True,
    needs_login=False,
)
def test_can_reach_peers(host: Host, cluster: Cluster) -> None:
    """The diagnosis has checked the binary, the disk, the ports and the certificates."""
    with precondition("the host can reach the peer port of every other member"):
        peers = [cluster.member(name) for name in cluster.diagnosis.members if name != host.name]
        if blocked := [problem for peer in peers for problem in preflight.check_reaches_peer(host.etcd, peer)]:
            require(Starter(cluster).check_network() or blocked)


@step(24.5, "Back up the data before the start", on=copied_members, when=QUORUM, parallel=True, needs_login=False)
def test_back_up_before_start(host: Host, cluster: Cluster) -> None:
    """The copy keeps the owners and modes, and any WAL entries that a new leader overwrites."""
    with action("copy the data directory and have the copy fetched") as executor:
        copy_data(executor, host, cluster)
    with postcondition("the copy contains the WAL and the database"):
        require(check_copy_complete(cluster, host.etcd))
        record_backup(cluster.backup.data(host.facts), None, "the data before the start")


@step(
    30.7, "Correct the owner and mode of the data", on=wrong_owner, when=FROM_SURVIVOR, parallel=True, needs_login=False
)
def test_correct_owner(host: Host) -> None:
    """An etcd that keeps failing is stopped first. Otherwise it would start by itself, before its turn."""
    with action("stop a failing etcd, and give its data to its user") as executor:
        if is_stopped(host.facts) and not host.etcd.is_healthy():
            executor.apply(operations.etcd.stop(host.facts))
        executor.apply(operations.restart.give_data(host.facts))
    with postcondition("etcd's user owns the data, and can read and write it"):
        require(check_ownership(host.etcd.read_facts("machine")))


@step(30.8, "Start the stopped members", on=start_once, when=QUORUM, needs_login=False)
def test_start_members(cluster: Cluster) -> None:
    """The member with the newest WAL starts first. A voter without data is fenced, because it would elect anyone.

    If a member exits again, the run starts a copy of its data in the sandbox, and stops to show what is at fault.
    """
    starter, diagnosis = Starter(cluster), cluster.diagnosis
    with precondition("every host that does not keep its data is fenced", after=30):
        assert cluster.unfenced() == []
    with precondition("no member would start with --force-new-cluster", after=30):
        for etcd in starter.members:
            if not starter.clears_force(etcd):
                require(check_not_forced(etcd.read_facts("unit", "process")))
    with action("start or restart etcd on one host after another, and wait until each member serves") as executor:
        require(starter.start_in_order(executor))
        require(starter.await_quorum(executor))
    if diagnosis.lacks_login:  # No key can be read. Step 62.5 verifies the quorum.
        with postcondition("etcd is running on every started host"):
            wait_for(lambda: [etcd.name for etcd in starter.members if not etcd.processes], [], timeout=30)
        return
    with postcondition("every started member serves a linearizable read"):
        for etcd in starter.members:
            wait_until_healthy(etcd)
    if diagnosis.down:
        with postcondition("the member list is the one that the plan is based on"):
            require(starter.check_member_list())
        with postcondition("the members have the same data", otherwise="Rerun to see how they differ."):
            wait_for(lambda: cluster.differing(diagnosis.members), [], timeout=15)
