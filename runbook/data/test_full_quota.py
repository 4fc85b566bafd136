"""Repair a cluster whose database has reached its quota (NOSPACE), and raise the quota if --quota is given.
Step 58.75 corrects a setting in which the members differ, with the same restart as for the quota.

Step 47.26 alone defragments a healthy cluster. Otherwise, space is freed after the comparisons, which need old revisions,
and before the joins, which copy the database.
"""

from collections.abc import Callable, Iterable, Sequence

import requorum.internal as internal
from requorum.api import (
    ANSWERS,
    FROM_SURVIVOR,
    QUORUM,
    Cluster,
    Executor,
    Host,
    HostFacts,
    Role,
    Verdict,
    action,
    note,
    note_each,
    operations,
    postcondition,
    precondition,
    require,
    step,
    wait_for,
    wait_for_members,
    wait_until_healthy,
)
from requorum.internal import (
    AlignSettings,
    Defragmentation,
    FreeSpace,
    RaiseQuota,
    Roles,
    SettingRepair,
    role,
    take_turns,
    uncorrected,
    wait_until_writable,
)

PEER_ADVICE = "Read etcd's log on those hosts, and correct the fault. Then rerun."
INSTALLER_TASK = (
    "Set {} to {} in whatever generates etcd's settings, such as Ansible or kubeadm's "
    "ClusterConfiguration. Otherwise an upgrade may bring the old value back."
)


@role
def full_survivor(roles: Roles) -> set[str]:
    """Select the survivor, if space is to be freed."""
    return set(FreeSpace.select(roles)) & set(roles.hosts(Role.SURVIVOR))


@role
def compacting_survivor(roles: Roles) -> set[str]:
    """Select the survivor, unless the database has room and only the alarm is left."""
    return set() if FreeSpace.only_disarms(roles) else set(roles.hosts(full_survivor))


@role
def freeing_space_once(roles: Roles) -> tuple[str, ...]:
    """Select the control node, unless the database has room and only the alarm is left."""
    return roles.hosts(Role.CONTROL_NODE) if FreeSpace.select(roles) and not FreeSpace.only_disarms(roles) else ()


@role
def defragmenting_once(roles: Roles) -> tuple[str, ...]:
    """Select the control node, if the run only defragments a healthy cluster."""
    is_healthy = roles.diagnosis.verdict is Verdict.HEALTHY
    return roles.hosts(Role.CONTROL_NODE) if is_healthy and roles.diagnosis.to_defragment else ()


@role
def full_stopped(roles: Roles) -> set[str]:
    """Select the stopped voters whose space is to be freed."""
    return set(FreeSpace.select(roles)) & set(roles.hosts(Role.JOINERS))


@role
def quota_members(roles: Roles) -> set[str]:
    """Select the final members whose quota is raised."""
    return set(roles.hosts(RaiseQuota.role())) & set(roles.hosts(Role.FINAL_MEMBERS))


@role
def quota_new_members(roles: Roles) -> set[str]:
    """Select the new members whose quota is raised."""
    return set(roles.hosts(quota_members)) & set(roles.hosts(Role.NEW_MEMBERS))


@role
def quota_full_members(roles: Roles) -> set[str]:
    """Select the members whose quota is raised before the alarm is disarmed."""
    return set(roles.hosts(quota_members)) & set(FreeSpace.select(roles))


@role
def quota_other_members(roles: Roles) -> set[str]:
    """Select the members whose quota may still have to be raised after the joins."""
    done = () if RaiseQuota.is_better_after_joins(roles) else roles.hosts(quota_full_members)
    return set(roles.hosts(quota_members)) - {*roles.hosts(quota_new_members), *done}


@role
def edited_members(roles: Roles) -> set[str]:
    """Select the members that get a new quota or corrected settings."""
    return {*roles.hosts(quota_members), *roles.hosts(AlignSettings.role())}


@step(13.4, "Check that the member can restart", on=edited_members, when=FROM_SURVIVOR, parallel=True, read_only=True)
def test_can_restart_with_quota(host: Host, cluster: Cluster) -> None:
    """A running etcd can outlive the files that it was started with."""
    with precondition("etcd would start again after it is stopped"):
        require(uncorrected(cluster.run, RaiseQuota(cluster.run).check_can_restart(host.facts)))


@step(47.1, "Start the stopped member of a full cluster", on=full_stopped, when=FROM_SURVIVOR)
def test_start_full_member(host: Host) -> None:
    """If it started only after the others were defragmented, its database would raise the alarm again."""
    with action("start etcd", otherwise=host.etcd.log_advice) as executor:
        executor.apply(operations.space.start(host.facts))
    with postcondition("the member serves a linearizable read", otherwise=host.etcd.log_advice):
        wait_until_healthy(host.etcd)


@step(47.2, "Compact the history", on=compacting_survivor, when=FROM_SURVIVOR)
def test_compact(host: Host) -> None:
    """Every key keeps its current value. The old revisions remain only in the backup."""
    with precondition("the cluster has quorum", after=44):
        wait_until_healthy(host.etcd)
    with action("drop every revision before the current one", otherwise=host.etcd.log_advice) as executor:
        executor.apply(operations.space.compact(host.facts))
    with postcondition("the member serves a linearizable read", otherwise=host.etcd.log_advice):
        wait_until_healthy(host.etcd)


@step(47.25, "Defragment the members, the leader last", on=freeing_space_once, when=FROM_SURVIVOR)
def test_defragment(cluster: Cluster) -> None:
    """A member answers no request while it is defragmented, so each one must serve again before the next begins."""
    repair = FreeSpace(cluster.run)
    defragment_in_turns(cluster, repair.members, is_outage=not repair.is_early)


@step(47.26, "Defragment the healthy members, the leader last", on=defragmenting_once, when=ANSWERS)
def test_defragment_healthy(cluster: Cluster) -> None:
    """This changes no key, so it needs neither a marker nor a backup. A member that would gain little is left out."""
    defragment_in_turns(cluster, cluster.diagnosis.members, is_outage=False)


@step(47.3, "Set the new member's quota", on=quota_new_members, when=FROM_SURVIVOR, parallel=True)
def test_set_new_member_quota(host: Host, cluster: Cluster) -> None:
    """The host is still fenced, so this needs no restart."""
    repair = RaiseQuota(cluster.run)
    with precondition("the host is fenced", after=30):
        assert host.etcd.is_fenced()
    with action("edit quota-backend-bytes") as executor:
        executor.apply(repair.edit(host.etcd.read_facts("conf")))
    with postcondition("etcd will start with the new quota"):
        assert repair.is_in_effect(read_settings(host)), "The settings have a smaller quota."


@step(47.35, "Restart the full member with the new quota", on=quota_full_members, when=FROM_SURVIVOR)
def test_raise_full_member_quota(host: Host, cluster: Cluster) -> None:
    """The quota is read only when etcd starts. A member that the quorum needs waits for step 58.7 if it has room."""
    restart_with_quota(host, cluster, FreeSpace(cluster.run).members, after=47.1, is_alarmed=True)


@step(47.4, "Disarm the NOSPACE alarm", on=full_survivor, when=FROM_SURVIVOR)
def test_disarm_nospace(host: Host, cluster: Cluster) -> None:
    """Writes are refused until the alarm is disarmed, however much space there is."""
    repair = FreeSpace(cluster.run)
    with precondition("every member's database is below its quota", after=47.25):
        for name in repair.members:
            require(repair.check_below_quota(cluster.member(name).read_facts("conf", "process", "api")))
    with action("disarm the alarm") as executor:
        executor.apply(operations.space.disarm(host.facts))
    with postcondition(
        "the cluster accepts writes", otherwise="If etcd reports that its space is exceeded, rerun with --quota SIZE."
    ):
        wait_until_writable(host.etcd)
        if not repair.is_early:
            note("The cluster accepts writes again.", topic="" if host.facts.api.is_healthy else "writable")
    with postcondition("the task that keeps the quota from filling again is listed"):
        note_each([repair.describe_largest_keys(host.name, cluster.backup)], topic="manual-task")


@step(58.7, "Restart the member with the new quota", on=quota_other_members, when=FROM_SURVIVOR)
def test_raise_quota(host: Host, cluster: Cluster) -> None:
    """Without the alarm, a restart can wait until every host has joined. The others then keep the quorum."""
    restart_with_quota(host, cluster, cluster.run.hosts(Role.FINAL_MEMBERS), after=51)


@step(58.75, "Restart the member with the corrected settings", on=AlignSettings.role(), when=QUORUM)
def test_correct_settings(host: Host, cluster: Cluster) -> None:
    """A member with fewer APIs or lower limits refuses requests that the others accept."""
    repair = AlignSettings(cluster.run)
    values = repair.values_for(host.facts)
    is_paused = restart_with_edit(host, cluster, repair, cluster.diagnosis.members, after=13.4)
    with postcondition("the member has the same APIs and limits as the others"):
        pending = repair.values_for(read_settings(host))
        assert not pending, f"etcd is running with another {', '.join(pending)}."
        note_each([INSTALLER_TASK.format(*item) for item in values.items()], topic="manual-task")
    if is_paused:
        wait_for_api_server(host, cluster)


@step(73.4, "List the task that keeps the new quota", on=RaiseQuota.role(once=True), when=FROM_SURVIVOR)
def test_list_quota_task(cluster: Cluster) -> None:
    """Requorum edits the files that etcd reads, and not the sources from which an installer writes them."""
    with postcondition("the task is listed"):
        note(INSTALLER_TASK.format("quota-backend-bytes", RaiseQuota(cluster.run).quota), topic="manual-task")


# The details of the steps above


def defragment_in_turns(cluster: Cluster, members: Sequence[str], *, is_outage: bool) -> None:
    """Defragment the members that the diagnosis has chosen for their gain. Under the alarm, those are all of them."""
    plan = cluster.diagnosis.plan(Defragmentation)
    consent = cluster.run.inventory.consent

    def verify(name: str) -> None:
        wait_for_members(cluster, lambda: unhealthy(cluster, members))
        wait_for(lambda: plan.check_result(name, cluster.member(name).read_facts("api").api.status), [])

    with precondition("every member is healthy", after=47.1, otherwise=PEER_ADVICE):
        wait_for_members(cluster, lambda: unhealthy(cluster, members))
    with action("defragment one member at a time, and verify it", otherwise=PEER_ADVICE) as executor:
        for turn in take_turns(
            plan.names or members, lambda: cluster.read_statuses(members), consent, is_outage=is_outage
        ):
            executor.apply(operations.space.defragment(cluster.member(turn.name).surveyed, turn))
            if cluster.run.changes:
                verify(turn.name)
    with postcondition("every member reports the size of its database"):
        largest = max(cluster.member(name).status.db_bytes for name in members)
        note(f"The database now has {largest / 1e6:.2f} MB.")


def restart_with_quota(
    host: Host, cluster: Cluster, members: Iterable[str], *, after: float, is_alarmed: bool = False
) -> None:
    """Restart etcd with the new quota, unless it has that quota or can wait for the joins."""
    repair = RaiseQuota(cluster.run)
    is_postponed = False

    def postpone(facts: HostFacts) -> bool:
        nonlocal is_postponed
        is_postponed = is_alarmed and repair.can_postpone_restart(facts)
        return is_postponed

    is_paused = restart_with_edit(host, cluster, repair, members, after=after, postpone=postpone)
    if is_postponed:
        return
    with postcondition("the member has the new quota"):
        assert repair.is_in_effect(read_settings(host)), "etcd is running with a smaller quota."
    if is_paused and not is_alarmed:  # An API server may need writes to become ready.
        wait_for_api_server(host, cluster)


def restart_with_edit(
    host: Host,
    cluster: Cluster,
    repair: SettingRepair,
    members: Iterable[str],
    *,
    after: float,
    postpone: Callable[[HostFacts], bool] = lambda _: False,
) -> bool:
    """Stop etcd, edit its settings and start it, if that is pending. Return whether the host's API server restarted too.

    The stop comes first, because an edit of a running pod would restart it too.
    """
    peers = [name for name in members if name != host.name]
    control_plane, paused = internal.ControlPlane(cluster.run), list[str]()

    def start_again(executor: Executor) -> str:
        executor.apply(operations.space.start(host.facts))
        executor.apply(control_plane.start(paused))
        return "etcd is running again"

    with precondition("every other member is healthy, so this one can restart", after=after, otherwise=PEER_ADVICE):
        wait_for_members(cluster, lambda: unhealthy(cluster, peers))
    with precondition(
        "the other members are a quorum, if the cluster is large enough for that",
        after=after,
        otherwise="Bring the missing members up. Then rerun.",
    ):
        listed = host.etcd.members
        assert len(peers) >= min(listed.quorum, len(listed.voters) - 1), f"{len(peers) + 1} members are running."
    with action(
        "restart etcd with the new settings, unless it has them",
        otherwise=host.etcd.log_advice,
        rollback=start_again,
    ) as executor:
        facts = read_settings(host)
        if postpone(facts):
            note("The quorum needs this member, so it will restart after the joins.")
        elif repair.is_pending_on(facts):
            edits = repair.edit(facts)
            if pause := control_plane.stop_for_member_restart(host.name):
                paused.append(host.name)
            executor.apply([*pause, *operations.etcd.stop(facts), *edits, *operations.space.start(facts)])
            executor.apply(control_plane.start(paused))
    with postcondition("the member serves a linearizable read", otherwise=host.etcd.log_advice):
        wait_until_healthy(host.etcd)
    return bool(paused)


def wait_for_api_server(host: Host, cluster: Cluster) -> None:
    """Require that the API server which has restarted with this member is ready again."""
    with postcondition("the host's API server is ready, so the next one can stop"):
        wait_for(internal.ControlPlane(cluster.run).verifier([host.name]).check_ready, [], timeout=240)


def read_settings(host: Host) -> HostFacts:
    """Read everything again on which a member's effective settings depend."""
    return host.etcd.read_facts("conf", "unit", "process", "api")


def unhealthy(cluster: Cluster, names: Iterable[str]) -> list[str]:
    """Return those of these members that serve no linearizable read."""
    return [name for name in names if not cluster.member(name).is_healthy()]
