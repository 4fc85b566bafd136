"""The data of a retired host is found wherever it is."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.procedures.inspection import _has_leftover_data
from requorum.hosts.survey import nearby
from requorum.hosts.survey.discovery.emptied_facts import DataSearch
from requorum.remote import RemoteError
from tests.unit.builders import CLUSTER, data, emptied, name, stopped

FOLDER = "/data/etcd/member"
COPY = "/backup/etcd-data-2.44-20270105T190447Z/member"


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


def test_a_recoverys_copy_is_not_suggested_as_the_data_directory():
    assert DataSearch((FOLDER,)).data_dir == "/data/etcd"
    assert DataSearch((COPY,)).data_dir == ""


@pytest.mark.parametrize(
    ("folders", "left_behind", "member", "counts"),
    [
        ((COPY,), (), stopped(0), False),
        ((COPY, FOLDER), (), stopped(0), True),
        ((COPY,), (NearbyData(COPY, data(1)),), stopped(0), True),
        ((COPY,), (), emptied(0), True),
    ],
)
def test_a_recoverys_copy_counts_only_if_it_may_be_needed(folders, left_behind, member, counts):
    host = HostWithoutMember(name(1), "no unit", "", folders=folders, left_behind=left_behind)
    run = SimpleNamespace(survey={name(1): host}, reached={name(0): member})
    assert _has_leftover_data(run, name(1)) == counts
