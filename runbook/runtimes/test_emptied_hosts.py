"""Hosts that have lost their data, and whose settings nothing shows while etcd is down."""

import requorum.internal as internal
from requorum.api import (
    ABORT,
    FROM_SURVIVOR,
    Cluster,
    Executor,
    Host,
    action,
    operations,
    paths,
    postcondition,
    skip,
    step,
    wait_until,
)
from requorum.internal import Roles, forced_start, role, roll_back_join


@role
def emptied_joiners(roles: Roles) -> set[str]:
    """Select the hosts that are to join, and that have no data and unknown settings."""
    return set(roles.emptied_joiners)


@role
def guarded(roles: Roles) -> set[str]:
    """Select the hosts on which no member could be identified, and which a recovery may have guarded."""
    return set(roles.without_member)


@step(49.5, "Learn the settings from a trial start", on=emptied_joiners, when=FROM_SURVIVOR, stage="5 rejoin")
def test_learn_settings(host: Host, cluster: Cluster) -> None:
    """The cluster already accepts writes, and the other emptied hosts stay stopped.

    The guard reads the arguments, variables, user and directory of etcd's process, and kills it before it can serve.
    As in every start of a launcher, the other members' client ports cannot be reached meanwhile.
    If the host cannot join, this step is skipped, and the recovery goes on without it.
    """
    trial = internal.TrialStart(cluster.run, host.name)

    def roll_back(executor: Executor) -> str:
        trial.add_to_run()
        return roll_back_join(host.etcd, cluster, executor, lambda: forced_start.force_copy_again(cluster))

    with action("start etcd once, read its settings, and fence the host", rollback=roll_back) as executor:
        members = cluster.survivor.read_facts("members").members
        trial.learn(executor)
        trial.fence(executor)
    with postcondition(
        "the launcher has not changed the member list",
        otherwise="Remove `member add` and `member remove` from the host's start script, then rerun.",
    ):
        wait_until(cluster.survivor.is_healthy, timeout=5)
        assert {member.id for member in cluster.survivor.members.members} == {member.id for member in members}
    with postcondition("the settings are known, and the host is fenced"):
        if trial.obstacles:
            skip("\n".join(["The host is left out.", *trial.obstacles]))
        wait_until(trial.is_fenced, timeout=30)
    trial.add_to_run()


@step(98.2, "End any guard", on=guarded, when=ABORT, parallel=True)
def test_end_guard(host: Host) -> None:
    """Undo the guard of step 21.8, now that the survivor runs again. The launcher stays stopped."""
    with action("end the guard") as executor:
        executor.apply(operations.without_member.end_guard(host.without_member))
    with postcondition("the guard has exited"):
        assert not host.file(paths.GUARD).exists, f"{paths.GUARD} still exists."
