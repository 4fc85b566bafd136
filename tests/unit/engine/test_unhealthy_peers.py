"""A pod gets its liveness probe back, and restarts for it, only while every other member answers."""

from __future__ import annotations

from contextlib import AbstractContextManager, nullcontext
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.join import unhealthy_peers
from tests.unit.builders import name, names
from tests.unit.plugin.test_serial_steps import RUNBOOK


def cluster(*answering: int, whole: bool = True) -> Cluster:
    def member(host: str) -> SimpleNamespace:
        return SimpleNamespace(name=host, is_healthy=lambda: host in names(*answering))

    run = SimpleNamespace(hosts={"whole": names(0, 1, 2)}.__getitem__)
    return cast("Cluster", SimpleNamespace(run=run, member=member, ends_complete=whole))


def test_who_is_silent_beside_a_member() -> None:
    one = cast("EtcdMember", SimpleNamespace(name=name(0)))
    assert unhealthy_peers(cluster(1, 2), one) == [], "it may restart itself"
    assert unhealthy_peers(cluster(0, 1), one) == [name(2)]


def test_no_probe_returns_beside_a_silent_member(monkeypatch: pytest.MonkeyPatch) -> None:
    """With two of three answering, the restart of one would stop all writes; and the probe kills the two, from etcdctl 3.3 on."""
    from importlib.util import module_from_spec, spec_from_file_location

    spec = spec_from_file_location("test_6_close", RUNBOOK / "test_6_close.py")
    assert spec is not None
    assert spec.loader is not None
    close = module_from_spec(spec)
    spec.loader.exec_module(close)

    def word(*_: object, **__: object) -> AbstractContextManager[None]:
        return nullcontext()

    def changed(*_: object, **__: object) -> AbstractContextManager[None]:
        raise RuntimeError("a change is made")

    for one, stand_in in (("precondition", word), ("action", changed), ("note", word)):
        monkeypatch.setattr(close, one, stand_in)
    monkeypatch.setattr(close, "eventually", lambda read, within: read())
    one = SimpleNamespace(name=name(0))
    with pytest.raises(AssertionError):
        close.test_return_probe(one, cluster(0, 1))
    for may in (cluster(0, 1, 2), cluster(0, 1, whole=False)):
        with pytest.raises(RuntimeError, match="a change is made"):
            close.test_return_probe(one, may)
