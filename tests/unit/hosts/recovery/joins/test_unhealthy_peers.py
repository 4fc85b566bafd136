"""Restoring a pod's liveness probe restarts it, so that is done only while every other member is healthy."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.joins.join import unhealthy_peers
from tests.unit.builders import name, names
from tests.unit.plugin.scheduling.runbook_files import RUNBOOK


def cluster(*healthy: int, whole: bool = True) -> Cluster:
    def member(host: str) -> SimpleNamespace:
        return SimpleNamespace(name=host, is_healthy=lambda: host in names(*healthy))

    run = SimpleNamespace(hosts={"final members": names(0, 1, 2)}.__getitem__)
    return cast("Cluster", SimpleNamespace(run=run, member=member, ends_complete=whole))


def test_only_other_members_count_as_unhealthy_peers() -> None:
    one = cast("EtcdMember", SimpleNamespace(name=name(0)))
    assert unhealthy_peers(cluster(1, 2), one) == [], "its own health does not matter"
    assert unhealthy_peers(cluster(0, 1), one) == [name(2)]


def test_no_probe_is_restored_while_a_member_is_unhealthy(monkeypatch: pytest.MonkeyPatch) -> None:
    """With two of three members healthy, restarting one would stop all writes. Since etcdctl 3.3 the probe would kill both."""
    from importlib.util import module_from_spec, spec_from_file_location

    spec = spec_from_file_location("test_static_pods", RUNBOOK / "runtimes/test_static_pods.py")
    assert spec is not None
    assert spec.loader is not None
    close = module_from_spec(spec)
    spec.loader.exec_module(close)

    def phase(*_: object, **__: object) -> AbstractContextManager[None]:
        return nullcontext()

    def changed(*_: object, **__: object) -> AbstractContextManager[None]:
        raise RuntimeError("a change is made")

    for one, fake in (("precondition", phase), ("action", changed), ("note", phase)):
        monkeypatch.setattr(close, one, fake)

    def read_once(_: object, find_unready: Callable[[], list[str]]) -> None:
        assert find_unready() == []

    monkeypatch.setattr(close, "wait_for_members", read_once)
    one = SimpleNamespace(etcd=SimpleNamespace(name=name(0)))
    with pytest.raises(AssertionError):
        close.test_restore_probe(one, cluster(0, 1))
    for allowed in (cluster(0, 1, 2), cluster(0, 1, whole=False)):
        with pytest.raises(RuntimeError, match="a change is made"):
            close.test_restore_probe(one, allowed)
