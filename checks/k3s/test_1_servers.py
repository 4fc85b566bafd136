"""Is the etcd of k3s or RKE2 healthy? These checks change nothing."""

from requorum.k3s.internal import (
    ALWAYS,
    On,
    ServerHost,
    Servers,
    note,
    postcondition,
    require,
    step,
    verify_settings,
    verify_size,
    verify_speed,
    verify_upgrade,
)


@step(10, "Check the server and its data", on=On.SERVERS, when=ALWAYS)
def test_server(host: ServerHost, servers: Servers) -> None:
    """An active unit does not show that etcd has quorum, so the survey asks etcd for a linearizable read."""
    with postcondition("nothing is wrong with the server"):
        require(servers.problems(host.name))
    if servers.can_bootstrap(host.name):
        note("It has no `server` setting. If it ever loses its data, it will bootstrap a second cluster.")


@step(11, "Check the history, the members, the alarms and the token", on=On.CONTROL_NODE, when=ALWAYS)
def test_cluster(servers: Servers) -> None:
    """A second cluster that an emptied server has bootstrapped can be healthy, and can have the same ID."""
    with postcondition("the servers are one cluster with the same key names, no alarm is raised, and the token fits"):
        require(servers.problems())
    note("The keys' names and revisions were compared. Whether their values agree is unknown.")


@step(37, "The members have the same settings", on=On.CONTROL_NODE, when=ALWAYS)
def test_same_settings() -> None:
    """A member with other limits or APIs refuses some clients. A difference in tuning only gives a warning."""
    verify_settings()


@step(60, "The members are fast enough", on=On.CONTROL_NODE, when=ALWAYS)
def test_speed() -> None:
    """A member on a slow disk or behind a slow link still serves reads, while its writes time out."""
    verify_speed()


@step(61, "The database has room below its quota", on=On.CONTROL_NODE, when=ALWAYS)
def test_size() -> None:
    """At its quota, etcd refuses every write. This warns from 80 %, and fails from 95 %."""
    verify_size()


@step(70, "Look for obstacles to etcd 3.6", on=On.CONTROL_NODE, when=ALWAYS)
def test_upgrade(servers: Servers) -> None:
    """etcd 3.6 takes its members from the database, where older releases leave mistakes. It also refuses v2 data."""
    verify_upgrade(servers)
