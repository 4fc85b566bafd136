"""Each release of etcdctl shows whose keys a cluster has."""

import subprocess
from functools import partial
from pathlib import Path

from requorum.etcd.storage.patroni import PatroniCluster
from requorum.etcd.watchers import RESTART_WATCHERS, list_tasks_after_bump
from tests.real_etcd.members import put
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member

KNOWN = (b"/registry/pods/a", b"/registry/pods/b", b"/service/orders/leader", b"compact_rev_key")
PATRONI = [PatroniCluster(b"/service/orders")]


def get(member: Member, words: list[str]) -> str:
    command = [str(member.etcd.folder / "etcdctl"), f"--endpoints=http://127.0.0.1:{member.client_port}", *words]
    return subprocess.run(command, env={"ETCDCTL_API": "3"}, check=True, capture_output=True, text=True).stdout


def test_only_an_unknown_key_leaves_the_task(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1) as cluster:
            [member] = cluster.members
            put(member, dict.fromkeys(KNOWN, b"v"))
            assert list_tasks_after_bump(partial(get, member), PATRONI) == [], etcd.version
            put(member, {b"/services/a": b"v"})
            assert list_tasks_after_bump(partial(get, member), PATRONI) == [RESTART_WATCHERS], etcd.version
