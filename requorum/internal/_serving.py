"""The postconditions that a member serves clients. They require a write, unless the situation rules one out."""

from requorum.hosts.plugin.waiting import wait_until_healthy, wait_until_writable
from requorum.hosts.procedures.quota.procedure import FreeSpace
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.host import Host
from requorum.internal._forced_start import is_flag_removed_later
from requorum.plugin.steps.step import note, postcondition
from requorum.plugin.steps.waiting import wait_until


def verify_survivor_serves(host: Host, cluster: Cluster) -> None:
    """Require that the survivor accepts writes, and announce that it does so again."""
    if is_flag_removed_later(host, cluster):
        # It has served all along, so there is nothing to announce.
        with postcondition("the survivor accepts writes", otherwise=host.etcd.log_advice):
            wait_until_writable(host.etcd)
    elif FreeSpace(cluster.run).members:
        # A full database refuses writes until a later step has freed space and disarmed the alarm.
        with postcondition("the survivor serves a linearizable read", otherwise=host.etcd.log_advice):
            wait_until_healthy(host.etcd)
    else:
        advice = host.etcd.log_advice_with("If it reports NOSPACE, rerun. The new run frees space.")
        with postcondition("the survivor accepts writes", otherwise=advice):
            wait_until_writable(host.etcd)
            note("The cluster accepts writes again.", topic="writable")


def verify_member_serves(host: Host, cluster: Cluster) -> None:
    """Require that a member of the recovered cluster accepts writes, and still has authentication if it had before."""
    if cluster.diagnosis.lacks_login:
        return  # A later step verifies the quorum without credentials.
    with postcondition("the member accepts writes and serves reads"):
        wait_until_writable(host.etcd)
    if cluster.run.auth_enabled:
        with postcondition("authentication is still enabled", otherwise="Enable it again:\netcdctl auth enable"):
            wait_until(host.etcd.is_auth_enabled, timeout=15)
