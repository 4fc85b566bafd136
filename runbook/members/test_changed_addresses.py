"""Hosts that came back with another IP address, and members that advertise other peer URLs."""

from requorum.api import (
    ACTS,
    QUORUM,
    Cluster,
    Executor,
    Host,
    Role,
    action,
    operations,
    postcondition,
    precondition,
    require,
    step,
    wait_until_healthy,
)
from requorum.internal import Roles, preflight, role


@role
def moved_and_serving(roles: Roles) -> set[str]:
    """Select the healthy members that are listed with other peer URLs than they advertise."""
    members = (roles.reached[name] for name in roles.hosts(Role.MEMBERS))
    return {facts.name for facts in members if facts.move and facts.api.is_healthy}


@role
def moved_and_voting(roles: Roles) -> set[str]:
    """Select the members that still run on a lost address, if the quorum may depend on their outgoing connections."""
    survivor = roles.reached.get(roles.diagnosis.survivor)
    listed = survivor.api.members if survivor and not roles.diagnosis.down else None
    if listed is None or len(roles.diagnosis.members) >= listed.quorum:
        return set()
    return {name for name in roles.hosts(Role.MOVED) if roles.reached[name].processes} - set(roles.diagnosis.others)


@role
def moved_and_idle(roles: Roles) -> set[str]:
    """Select the moved hosts on which etcd can be stopped at once."""
    return set(roles.hosts(Role.MOVED)) - set(roles.hosts(moved_and_voting))


@step(13.6, "Check the member's new peer URLs", on=moved_and_serving, when=QUORUM, read_only=True)
def test_new_peer_urls(host: Host, cluster: Cluster) -> None:
    """A member that works must not be listed with URLs at which its peers cannot reach it."""
    with precondition("the other members can reach the advertised peer URLs"):
        peers = [cluster.member(name) for name in cluster.diagnosis.members if name != host.name]
        require([problem for peer in peers for problem in preflight.check_reaches_peer(peer, host.etcd)])


@step(36, "Write the host's new address", on=moved_and_idle, when=ACTS, parallel=True, stage="3 remove members")
def test_write_new_address(host: Host, cluster: Cluster) -> None:
    """etcd is stopped first: on its new address it would call the old addresses of its peers."""
    with precondition("every host that leaves the cluster is fenced", after=30):
        assert cluster.unfenced() == []
    with action("stop etcd and replace the old addresses in its settings") as executor:
        stop_and_edit(executor, host, cluster)
    with postcondition("the settings have the new address"):
        config, wanted = host.etcd.conf, host.facts.move.settings if host.facts.move else {}
        assert {setting: config.get(setting) for setting in wanted} == wanted


@step(46.2, "Restart the member on its new address", on=moved_and_voting, when=QUORUM, stage="4 single member")
def test_restart_on_new_address(host: Host, cluster: Cluster) -> None:
    """The member list has the new addresses by now, so the members can move one at a time."""
    with action("stop etcd, edit its settings and start it again", otherwise=host.etcd.log_advice) as executor:
        stop_and_edit(executor, host, cluster)
        executor.apply(operations.etcd.start_joiner(host.facts, cluster.survivor.surveyed))
    with postcondition("the member serves a linearizable read", otherwise=host.etcd.log_advice):
        wait_until_healthy(host.etcd)


def stop_and_edit(executor: Executor, host: Host, cluster: Cluster) -> None:
    """Stop etcd, and replace the old addresses in its settings."""
    executor.apply(operations.etcd.stop(host.facts))
    executor.apply(operations.addresses.write_new_address(host.etcd.read_facts("conf"), cluster.reached))
