"""Disarm the CORRUPT alarm, once only members with the kept data remain. Until then etcd refuses every write."""

from dataclasses import replace

from requorum.api import (
    LOST,
    QUORUM,
    Cluster,
    Host,
    Role,
    action,
    operations,
    postcondition,
    precondition,
    step,
    wait_for,
    wait_until_healthy,
)
from requorum.internal import Roles, has_alarm, role


@role
def alarmed_survivor(roles: Roles) -> set[str]:
    """Select the survivor if the CORRUPT alarm is raised, or if etcd may raise it while a diverged member still runs."""
    diagnosis, reached = roles.diagnosis, roles.reached
    may_be_raised = any(
        reached[member.host].api.is_healthy for member in diagnosis.replaced if member.host in diagnosis.others
    )
    return {name for name in roles.hosts(Role.SURVIVOR) if may_be_raised or has_alarm(reached[name], "CORRUPT")}


@step(31.5, "Disarm any CORRUPT alarm", on=alarmed_survivor, when=QUORUM, stage="3 remove members")
def test_disarm_corrupt(host: Host, cluster: Cluster) -> None:
    """The members that differed are removed, so the cluster can accept writes while their hosts rejoin."""
    with precondition("the remaining members have the same hash", after=31, otherwise="Rerun to compare them again."):
        wait_for(lambda: cluster.differing(cluster.diagnosis.members), [], timeout=15)
    disarm(host)


@step(43.5, "Disarm CORRUPT after the forced start", on=alarmed_survivor, when=LOST)
def test_disarm_corrupt_after_force(host: Host) -> None:
    """The alarm is stored in the database, so it outlasts a forced start. The operator has chosen this data."""
    with precondition("the survivor serves, and is the only member", after=43, otherwise=host.etcd.log_advice):
        wait_until_healthy(host.etcd)
        assert host.etcd.member_names() == [host.facts.conf.name]
    disarm(host)


# The details of the steps above


def disarm(host: Host) -> None:
    """Disarm the alarm through this member. The surveyed database still has it, so only etcd's response counts."""
    with action("disarm the CORRUPT alarm, if it is raised") as executor:
        executor.apply(operations.membership.disarm_corrupt(host.facts))
    with postcondition("the CORRUPT alarm is not raised"):
        assert not has_alarm(replace(host.etcd.read_facts("api"), data=None), "CORRUPT")
