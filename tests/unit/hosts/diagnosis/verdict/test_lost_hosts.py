"""A host that `--lost` names is never started. The key `lost` lets a host that is back start or rejoin."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.hosts.diagnosis.assessment.capabilities import REPLACE, Capabilities
from requorum.hosts.diagnosis.preflight.stopped import START
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.lost_hosts import check_lost_stay_stopped
from requorum.hosts.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.survey.retired import as_retired
from requorum.inventory.decisions import with_decisions
from requorum.run.verdict import Verdict
from tests.unit.builders import data, emptied, healthy, inventory, leaderless, name, names, stopped, survey

CAPABILITIES = Capabilities(repairs=frozenset({START, REPLACE}))


def declare_lost(*, accept_loss: bool = False):
    return with_decisions(inventory(), Decisions(lost=names(2), accept_loss=accept_loss))


@pytest.mark.parametrize("host", [healthy(2), stopped(2), emptied(2)], ids=["serving", "stopped", "emptied"])
def test_only_the_flag_keeps_a_reachable_host_out(host):
    hosts = survey(healthy(0), healthy(1), host)
    flagged = diagnose(declare_lost(), hosts, capabilities=CAPABILITIES)
    assert (flagged.others, flagged.missing, len(flagged.removals)) == (names(2), names(2), 1)
    assert diagnose(inventory(lost=[2]), hosts, capabilities=CAPABILITIES).missing == ()


def test_the_newer_wal_of_a_lost_host_is_dropped_only_with_consent():
    hosts = survey(
        leaderless(0), emptied(1), stopped(2, data(2, last=(2, 110), commit=110, consistent=110, revision=60))
    )
    [problem] = diagnose(declare_lost(), hosts, capabilities=CAPABILITIES).problems
    assert (problem.code, problem.host, problem.decisions) == ("damaged-member-ahead", name(2), Decisions())
    accepted = diagnose(declare_lost(accept_loss=True), hosts, capabilities=CAPABILITIES)
    assert (accepted.verdict, accepted.survivor, accepted.joiners) == (Verdict.LOST, name(0), names(1))
    assert accepted.possible_loss.extent == "some"


@pytest.mark.parametrize("member", [healthy, stopped])
def test_a_majority_does_not_vouch_for_the_newer_data_of_a_retired_host(member):
    copy = NearbyData("/data/etcd/member", data(2, revision=60), extra=ExtraWrites(10))
    retired = HostWithoutMember(name(2), "no unit", "", folders=(copy.folder,), left_behind=(copy,))
    hosts = survey(member(0), member(1), retired)
    assert [problem.code for problem in diagnose(declare_lost(), hosts, capabilities=CAPABILITIES).problems] == [
        "damaged-member-ahead"
    ]
    assert diagnose(declare_lost(accept_loss=True), hosts, capabilities=CAPABILITIES).acts


def test_roles_that_were_fixed_without_the_flag_are_refused():
    hosts = survey(emptied(0), emptied(1), stopped(2))
    earlier = diagnose(inventory(), hosts, capabilities=CAPABILITIES)
    assert check_lost_stay_stopped(inventory(), hosts, earlier) == []
    [problem] = check_lost_stay_stopped(declare_lost(), hosts, earlier)
    assert (problem.code, problem.host) == ("member-declared-lost", name(2))


@pytest.mark.parametrize("load", ["masked", "not-found"])
def test_a_host_without_a_usable_unit_is_retired_unless_etcd_runs(load):
    def without_unit(facts):
        return replace(facts, unit=replace(facts.unit, load=load))

    assert as_retired(without_unit(stopped(2))).folders == (f"{stopped(2).conf.data_dir}/member",)
    assert as_retired(without_unit(leaderless(2))) is None
    assert as_retired(stopped(2)) is None
