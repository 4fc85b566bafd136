"""Could the cluster be upgraded to etcd 3.6? This check changes nothing, and only warns."""

from requorum.api import ANSWERS, Cluster, Role, step
from requorum.internal import verify_upgrade


@step(70, "Look for obstacles to etcd 3.6", on=Role.CONTROL_NODE, when=ANSWERS)
def test_upgrade(cluster: Cluster) -> None:
    """etcd 3.6 takes its members from the database, where older releases leave mistakes. It also refuses v2 data."""
    verify_upgrade(cluster)
