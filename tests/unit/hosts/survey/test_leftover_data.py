"""The data of a retired host is found wherever it is."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.launchers.discovery.emptied_facts import DataSearch
from requorum.hosts.survey import nearby
from requorum.remote import RemoteError
from tests.unit.builders import CLUSTER, data, name, stopped

FOLDER = "/data/etcd/member"


@pytest.mark.parametrize(("cluster", "writes"), [(CLUSTER, [10]), (CLUSTER + 1, [])])
def test_the_search_counts_only_this_clusters_data(cluster, writes, monkeypatch):
    member = stopped(0, data(0, revision=50))
    copy = replace(data(1, revision=60, cluster=cluster), unwritten=False)

    def search(remote, likely):
        assert likely == [member.conf.data_dir]
        return DataSearch((FOLDER,))

    def fail(*arguments):
        raise RemoteError(name(1), expected="a WAL", found="no such directory", advice="")

    monkeypatch.setattr(nearby, "search_data", search)
    monkeypatch.setattr(nearby, "_read_db", lambda remote, snap: None)
    monkeypatch.setattr(nearby, "_read_copy", lambda remote, folder, db: copy)
    monkeypatch.setattr(nearby, "readable_wal", fail)  # The database counts even so.
    host = nearby.read_leftover_data({name(1): None}, HostWithoutMember(name(1), "no unit", ""), [member], {})
    assert [left.extra.count for left in host.left_behind] == writes
    assert host.folders == (FOLDER,) * len(writes)
