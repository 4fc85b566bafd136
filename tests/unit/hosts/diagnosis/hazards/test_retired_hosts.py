"""The data of a retired host counts if a client may have seen its writes succeed."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.hosts.diagnosis.assessment.capabilities import REPLACE, Capabilities
from requorum.hosts.diagnosis.hazards.retired_hosts import find_retired_hosts_ahead, list_leftovers
from requorum.hosts.diagnosis.preflight.stopped import START
from requorum.hosts.diagnosis.verdict.data_loss import with_missing_evidence
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.inventory.decisions import with_decisions
from requorum.run.loss import Loss
from tests.unit.builders import CLUSTER, data, emptied, healthy, inventory, leaderless, name, stopped, survey
from tests.unit.hosts.diagnosis.hazards.nearby_copies import BAK, wal_data
from tests.unit.hosts.diagnosis.rivals import blank


def with_retired_host(cluster=CLUSTER, writes=7, **keys):
    copy = NearbyData("/old/member", data(1, revision=57, cluster=cluster), extra=ExtraWrites(writes, **keys))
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


def test_the_keys_that_are_given_up_are_counted():
    loss = with_missing_evidence(Loss("Kept.", why_complete="Why."), with_retired_host(keys=("a", "b"), more_keys=3))
    assessed = loss.assess(())
    assert (assessed.extent, assessed.expected_keys) == ("some", 5)


def test_a_snapshot_that_has_the_writes_loses_none_of_them():
    assert list_leftovers(with_retired_host(), restored_revision=56)
    assert not list_leftovers(with_retired_host(), restored_revision=58)


@pytest.mark.parametrize("flags", [Decisions(lost=(name(1),)), Decisions(replace=(name(1),))], ids=str)
@pytest.mark.parametrize("has_quorum", [False, True])
def test_a_copy_counts_on_a_host_that_has_bootstrapped_an_empty_cluster(flags: Decisions, has_quorum: bool):
    newer = wal_data(1, last=(2, 110), commit=110, consistent=110, revision=60)
    copy = NearbyData(BAK, newer, extra=ExtraWrites(10, False, ("/app/k51",), 9))
    host = blank(1, 0xD1)
    host = replace(host, machine=replace(host.machine, nearby_data=(BAK,)), left_behind=(copy,))
    first, last = (healthy(0), healthy(2)) if has_quorum else (leaderless(0, wal_data(0)), emptied(2))

    def diagnose_with(decisions: Decisions):
        capabilities = Capabilities(repairs=frozenset({START, REPLACE}))
        return diagnose(with_decisions(inventory(), decisions), survey(first, host, last), capabilities=capabilities)

    assert "damaged-member-ahead" in {problem.code for problem in diagnose_with(flags).problems}
    assert diagnose_with(flags | Decisions(accept_loss=True)).acts
