"""Try the fence under a launcher that runs a script. Step 12 has read that script, but only a run shows all that it does."""

from requorum.api import ACTS, Cluster, Host, Role, action, postcondition, precondition, step, wait_until
from requorum.internal import Roles, role, try_fence

MEMBERS_CHANGED = (
    "The launcher may have reached the cluster through a proxy or a load balancer. An abort cannot undo that.\n"
    "Remove `member add` and `member remove` from the host's start script, then rerun."
)


@role
def fenced_without_data(roles: Roles) -> set[str]:
    """Select the hosts whose fence is a file in the data directory, and on which a failed trial costs nothing.

    A host that lists only itself is left out, because it would bootstrap a cluster if it lost its fence.
    """
    hosts = set()
    for name in roles.hosts(Role.OTHERS):
        facts = roles.reached[name]
        is_empty = not (facts.has_data or facts.db_only_revision or facts.machine.nearby_data or facts.moved_aside)
        has_peers = len(dict(facts.conf.initial_cluster)) > 1
        if facts.unit.runtime.data_fence and is_empty and has_peers:
            hosts.add(name)
    return hosts


@step(30.1, "Try the fence under the launcher", on=fenced_without_data, when=ACTS, stage="3 remove members")
def test_try_fence(host: Host, cluster: Cluster) -> None:
    """Hosts go one at a time, so that two of them cannot bootstrap a cluster if the launcher removes their fences.

    The launcher cannot reach the other members' client ports meanwhile, so it cannot add or remove a member there.
    """
    with precondition("the host is fenced", after=30):
        assert host.etcd.is_fenced()
    with action(
        "start the launcher while the host is fenced, watch the data directory, and stop the launcher again",
        otherwise="No member's data has been replaced. Correct the launcher as described above, or abort the recovery.",
    ) as executor:
        trial = try_fence(cluster, host.facts)
        members = None
        if trial and cluster.diagnosis.restore is None and cluster.survivor.surveyed.api.is_healthy:
            members = cluster.survivor.read_facts("members").members
        executor.apply(trial)
    with postcondition(
        "etcd is stopped again, its ports are closed, and the fence is active",
        otherwise=host.etcd.unexpected_start_advice,
    ):
        wait_until(host.etcd.is_fenced, timeout=30)
    if members:
        with postcondition("the launcher has not changed the member list", otherwise=MEMBERS_CHANGED):
            wait_until(cluster.survivor.is_healthy, timeout=15)
            assert {member.id for member in cluster.survivor.members.members} == {member.id for member in members}
