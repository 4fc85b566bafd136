"""Keep a rebuilt cluster stopped until Patroni can safely elect a leader. The snapshot lacks its outdated keys."""

from requorum.statefulset.internal import ACTS, On, StatefulSet, postcondition, require, step


@step(37.5, "Check Patroni's election", on=On.PATRONI_ONCE, when=ACTS)
def test_patroni_election(statefulset: StatefulSet) -> None:
    """Patroni's replicas report their true timeline only while they cannot read an old leader key."""
    with postcondition("Patroni would elect the node with the latest transactions, or the operator accepts a failover"):
        statefulset.wait_for_patroni()
        require(statefulset.check_elections())
