"""Which members are defragmented, in which order, and what a nearly full database is offered."""

from dataclasses import replace

import pytest

from requorum.common.consent import Consent
from requorum.common.decisions import UNDECIDED
from requorum.run.performance.defragmentation import Database, plan_defragmentation, take_turns
from requorum.run.performance.facts import Observed
from requorum.run.performance.quota import judge_size, list_databases
from tests.unit.run.performance.fakes import member

MB = 10**6


def databases(file, used, *, quota=1000, count=3, **details):
    members = [member(None, number, size=file * MB, **details) for number in range(1, count + 1)]
    return [Database(fake, fake.status, used and used * MB, quota and quota * MB) for fake in members]


@pytest.mark.parametrize(
    ("file", "used", "quota", "gains"),
    [
        (600, 550, 1000, True),
        (600, 551, 1000, False),
        (200, 100, None, True),
        (150, 51, None, False),
        (4000, 3700, 8000, False),
        (600, None, 1000, True),
        (40, None, 1000, False),
    ],
)
def test_only_a_gain_that_is_worth_a_stall_counts(file, used, quota, gains):
    assert bool(plan_defragmentation(databases(file, used, quota=quota)).members) is gains


def test_a_member_that_gains_little_is_skipped():
    mixed = [*databases(600, 590)[:1], *databases(600, 300)[1:]]
    assert plan_defragmentation(mixed).names == ("m2", "m3")


def test_a_member_that_still_counts_freed_pages_as_used_is_defragmented_too():
    cluster = []
    for number, used in enumerate((20, 20, 820), start=1):
        fake = member(None, number, size=820 * MB)
        cluster.append(Observed(replace(fake, status=replace(fake.status, bytes_in_use=used * MB))))
    assert plan_defragmentation(list_databases(cluster, is_requested=True)).names == ("m1", "m2", "m3")


@pytest.mark.parametrize(("count", "pauses"), [(1, True), (2, True), (3, False), (4, False)])
def test_writes_pause_if_no_member_can_be_spared(count, pauses):
    assert plan_defragmentation(databases(600, 300, count=count)).pauses_writes is pauses


def test_the_leader_comes_last_even_if_leadership_moves():
    order = []

    def read_statuses():
        leader = 3 if order else 1
        return {database.member.name: replace(database.status, leader=leader) for database in databases(600, 300)}

    for turn in take_turns(["m1", "m2", "m3"], read_statuses, Consent(UNDECIDED), is_outage=False):
        order.append((turn.name, turn.successor))
    assert order == [("m2", 1), ("m1", 2), ("m3", 1)]


def test_writes_pause_if_the_leader_cannot_hand_over():
    assert plan_defragmentation(databases(600, 300, version="3.2.32")).pauses_writes


@pytest.mark.parametrize("used", [300, 950])
def test_a_risky_turn_is_offered_only_with_consent_and_the_advice_asks_for_that(used):
    cluster = databases(960, used, live_bytes=300 * MB, lease=10)
    findings, offer = judge_size(cluster, may_stall=True)
    assert offer is None
    assert "a lease of 10 s" in findings.failures[0].remedy
    assert findings.failures[0].remedy.endswith("--defragment --accept-pause")
    assert judge_size(cluster, may_stall=True, accepts_pause=True)[1]


def test_a_member_must_be_smaller_and_without_an_alarm_before_the_next():
    cluster = databases(600, 300)
    plan = plan_defragmentation(cluster)
    smaller = replace(cluster[0].status, db_bytes=300 * MB)
    assert plan.check_result("m1", smaller) == []
    for status in (None, cluster[0].status, replace(smaller, errors=("alarm:NOSPACE",))):
        assert [problem.code for problem in plan.check_result("m1", status)] == ["defragment-unverified"]


@pytest.mark.parametrize(
    ("used", "live", "compacts"), [(300, 100, False), (950, 100, True), (950, 940, None), (950, None, None)]
)
def test_the_mildest_repair_that_is_known_to_help_is_offered(used, live, compacts):
    _, offer = judge_size(databases(960, used, live_bytes=live and live * MB), may_stall=True)
    assert (offer and offer.compacts) is compacts


def test_no_command_is_advised_that_would_be_refused():
    findings, offer = judge_size(databases(960, 300, free_bytes=299 * MB), may_stall=True)
    [problem] = findings.failures
    assert offer is None
    assert "The disk is full" in problem.remedy
    assert "--defragment" not in problem.remedy


def test_history_is_compacted_if_the_free_pages_alone_are_not_worth_a_stall():
    findings, _ = judge_size(databases(820, 790, live_bytes=10 * MB), may_stall=True)
    [problem] = findings.having("warning")
    assert "Compact the history" in problem.remedy
    assert "--defragment" in problem.remedy
    assert "The current keys need most of the quota" not in problem.remedy
