"""Remove the keys with which Patroni could promote a former primary. It then elects a leader by WAL position.

The deletion is appended to the WAL while etcd is stopped, so etcd applies it before it serves a client.
A paused cluster without a primary holds no election, so it keeps the keys that it needs to be resumed.
"""

import requorum.internal as internal
from requorum.api import (
    LOST,
    RESTORE,
    Cluster,
    Host,
    Role,
    action,
    operations,
    postcondition,
    precondition,
    require,
    step,
)
from requorum.internal import PatroniKeys, Roles, role


@role
def patroni_survivor(roles: Roles) -> set[str]:
    """Select the survivor if it has keys of Patroni that may be outdated."""
    return set(roles.hosts(Role.SURVIVOR)) if roles.diagnosis.patroni else set()


@role
def patroni_restore_once(roles: Roles) -> set[str]:
    """Select the control node if the snapshot has keys of Patroni, and no member has started on it."""
    return set(roles.hosts(Role.CONTROL_NODE)) if roles.diagnosis.patroni else set()


@step(41.5, "Remove Patroni's outdated keys", on=patroni_survivor, when=LOST)
def test_remove_patroni_keys(host: Host, cluster: Cluster) -> None:
    """The Raft term is raised too, because Patroni rejects a lower one than it has seen. An abort restores the WAL."""
    with precondition("etcd is stopped on the survivor", after=40, otherwise=host.etcd.unexpected_start_advice):
        assert host.etcd.processes == ()
    patroni = PatroniKeys(cluster)
    with action(
        "append the deletion to the WAL, after testing the result on a copy in a sandbox etcd", otherwise=patroni.advice
    ) as executor:
        executor.apply(operations.etcd.keep_from_peers(host.facts))
        executor.apply(patroni.removal(host.etcd))
    with postcondition("the WAL ends with the committed deletion"):
        assert host.etcd.data.has_removal
    verify_election(patroni)


@step(53.5, "Remove Patroni's restored keys", on=patroni_restore_once, when=RESTORE)
def test_remove_restored_patroni_keys(cluster: Cluster) -> None:
    """Every member gets the same entry. The snapshot itself is not changed."""
    restoration, patroni = internal.Restoration(cluster), PatroniKeys(cluster)
    with action("append the deletion to every WAL, after testing the result on a copy in a sandbox etcd") as executor:
        executor.apply(patroni.removal(cluster.survivor))
        executor.apply_concurrently(
            restoration.collect(lambda etcd: [] if etcd.name == cluster.survivor.name else patroni.removal(etcd))
        )
    with postcondition("every WAL ends with the committed deletion"):
        assert restoration.collect(lambda etcd: [] if etcd.data.has_removal else [etcd.name]) == []
    verify_election(patroni)


def verify_election(patroni: PatroniKeys) -> None:
    """Keep etcd stopped for one of Patroni's cycles, and check its nodes a last time."""
    with postcondition("Patroni would elect the node with the latest transactions, or the operator accepts a failover"):
        patroni.wait_for_cycle()
        require(patroni.check_elections())
