"""A forced start and a restore agree on whether the data of a real etcd belongs to Kubernetes."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from requorum.etcd.storage.control_plane import TAIL_BYTES
from requorum.hosts.procedures.bump import facts as bump_facts
from tests.real_etcd.members import ctl, put, save
from tests.real_etcd.tail_cluster import Cluster, Etcd
from tests.real_etcd.tail_host import LocalHost, facts_of, read

POD = b"/registry/pods/default/web"


@pytest.mark.parametrize(
    ("key", "fate", "is_kubernetes"),
    [
        pytest.param(POD, "kept", True, id="old key"),
        pytest.param(b"/kubernetes.io/" + b"a" * 200, "kept", True, id="long key"),
        pytest.param(POD, "unapplied", True, id="only in the WAL"),
        pytest.param(POD, "deleted", False, id="deleted key"),
        pytest.param(b"/micro/registry/web", "kept", False, id="similar key"),
    ],
)
def test_keys_from_before_many_other_writes(
    etcds: list[Etcd], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, key: bytes, fate: str, is_kubernetes: bool
) -> None:
    if fate == "kept":  # The host's search must be right by itself.
        monkeypatch.setattr(bump_facts, "MAX_FETCHED", 0)
    for etcd in etcds:
        folder = tmp_path / etcd.version
        with Cluster.of(etcd, folder, 1) as cluster:
            [member] = cluster.members
            put(member, {b"first": b"x"})
            member.copy_database(folder / "old.db")
            put(member, {key: b"paths:\n/registry/pods\n"})
            if fate == "deleted":
                ctl(member, "del", key.decode())
            for number in range((TAIL_BYTES >> 20) + 1):
                put(member, {b"/other/%d" % number: b"x" * (1 << 20)})
            snapshot = save(member, folder / "snapshot.db")
            member.kill()
            if fate == "unapplied":
                shutil.copy(folder / "old.db", member.data / "member/snap/db")
            host = LocalHost(etcd)
            facts = facts_of(member.data)
            data = read(host, facts)
            assert (data.is_kubernetes, data.has_older_writes) == (False, True)
            assert bump_facts.has_kubernetes_keys(host, facts, data) == snapshot.is_kubernetes == is_kubernetes
