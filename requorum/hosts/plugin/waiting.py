"""Wait until members on hosts serve. A member that is catching up gets more time."""

from collections.abc import Callable
from functools import partial

from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.joins.join import read_catch_up
from requorum.hosts.recovery.run import on_hosts
from requorum.plugin.steps.step import current_step
from requorum.plugin.steps.waiting import poll, require_result, wait_for


def wait_until_healthy(etcd: EtcdMember, timeout: float = 60) -> None:
    """Wait until a member serves a linearizable read. The time starts over while it is receiving or applying data.

    Example:
        with postcondition("etcd is healthy"):
            wait_until_healthy(host.etcd)
    """
    require_result(
        True, *poll(etcd.is_healthy, True, timeout, partial(read_catch_up, on_hosts(current_step().run), etcd))
    )


def wait_for_members(cluster: Cluster, find_unready: Callable[[], list[str]], timeout: float = 60) -> None:
    """Wait until `find_unready()` names no member. The time starts over while one that it names is catching up.

    Example:
        wait_for_members(cluster, lambda: unhealthy_peers(cluster, host.etcd))
    """
    run, unready = on_hosts(current_step().run), list[str]()

    def read() -> list[str]:
        unready[:] = find_unready()
        return unready

    def progress() -> list[int]:
        names = run.inventory.host_names
        return [sum(read_catch_up(run, cluster.member(name))) if name in unready else 0 for name in names]

    require_result([], *poll(read, [], timeout, progress))


def wait_until_writable(etcd: EtcdMember) -> None:
    """Wait until a test key can be written, read back and deleted through this member."""
    wait_for(etcd.write_test_key, etcd.surveyed.machine.hostname, timeout=30)
