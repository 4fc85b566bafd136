"""The data of a retired host counts if a client may have seen its writes succeed."""

from __future__ import annotations

import pytest

from requorum.hosts.diagnosis.hazards.retired_hosts import find_retired_hosts_ahead, list_leftovers
from requorum.hosts.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.hosts.facts.without_member import HostWithoutMember
from tests.unit.builders import CLUSTER, data, inventory, name, stopped, survey


def with_retired_host(cluster=CLUSTER, writes=7):
    copy = NearbyData("/old/member", data(1, revision=57, cluster=cluster), extra=ExtraWrites(writes))
    return survey(stopped(0), HostWithoutMember(name(1), "no unit", "", folders=(copy.folder,), left_behind=(copy,)))


@pytest.mark.parametrize(("final_revision", "hosts"), [(None, [name(1)]), (56, [name(1)]), (57, [])])
def test_writes_that_cannot_have_been_committed_need_no_decision(final_revision, hosts):
    problems = find_retired_hosts_ahead(inventory(), with_retired_host(), final_revision=final_revision)
    assert [problem.host for problem in problems] == hosts


@pytest.mark.parametrize("hosts", [with_retired_host(cluster=CLUSTER + 1), with_retired_host(writes=0)])
def test_a_salvage_is_not_offered_for_unrelated_or_unreadable_data(hosts):
    assert find_retired_hosts_ahead(inventory(), hosts, final_revision=None) == []
    assert list_leftovers(hosts)


def test_the_offered_salvage_accepts_that_it_has_only_one_wal():
    [problem] = find_retired_hosts_ahead(inventory(), with_retired_host(), final_revision=None)
    [salvage] = [line for line in problem.remedy.splitlines() if " salvage COPY " in line]
    assert salvage.endswith("--accept-loss")
    assert not problem.decisions


def test_a_snapshot_that_has_the_writes_loses_none_of_them():
    assert list_leftovers(with_retired_host(), restored_revision=56)
    assert not list_leftovers(with_retired_host(), restored_revision=58)
