"""Data that contradicts the rest is found, and is discarded only if the operator has chosen against it."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.key_loss import KeyLoss, KeySample
from requorum.run.verdict import Verdict
from requorum.statefulset.facts.marker import Replacement
from tests.unit.statefulset.builders import (
    EMPTY,
    PODS,
    REVISION,
    absent,
    crashing,
    held,
    marker,
    rebuilding,
    serving,
    survey,
    volume,
)
from tests.unit.statefulset.fake_inspector import FakeInspector, diagnose, refusal, work_of
from tests.unit.statefulset.killed_pods import alarm, all_killed, volumes_with

SPLIT = survey(serving(0, revision=5), serving(1, revision=5), serving(2))
"""Two emptied pods have bootstrapped a cluster with the old ID. etcd-2 still serves the real data."""
ONE_DOWN = survey(serving(0), serving(1), crashing(2))
STOPPED = survey(*map(absent, range(3)))
DAMAGE = ("Its WAL is truncated.",)
KEEP_LAST = Decisions(survivor="etcd-2", accept_loss=True)
ONE_KEY = KeySample(1, [b"/a"])


@pytest.mark.parametrize("survivor", ["etcd-0", "etcd-1"])
def test_choosing_the_serving_majority_replaces_the_other_history_and_states_the_loss(survivor):
    diagnosis = diagnose(SPLIT, decisions=Decisions(survivor=survivor, accept_loss=True))
    work = work_of(diagnosis)
    [replacement] = work.replacements
    assert (replacement.pod, replacement.old_id, replacement.discards_writes) == ("etcd-2", "a2", True)
    assert (work.kept, work.rebuild) == (("etcd-0", "etcd-1"), None)
    assert "Keeping etcd-0 loses 1 key that only etcd-2 has" in diagnosis.loss


def test_choosing_the_serving_minority_rebuilds_from_it_alone():
    diagnosis = diagnose(SPLIT, decisions=KEEP_LAST)
    rebuild = work_of(diagnosis).rebuild
    assert diagnosis.verdict is Verdict.RESTORE
    assert (rebuild.sources, rebuild.discarded, rebuild.pods) == (("etcd-2",), ("etcd-0", "etcd-1"), PODS)
    assert "only etcd-0, etcd-1 had are discarded" in diagnosis.loss
    assert diagnosis.loss.count("Keeping etcd-2 loses") == 1


def test_choosing_a_cluster_of_one_does_not_count_the_votes_of_the_other_cluster():
    cluster = survey(serving(0, revision=5), serving(1, revision=5), serving(2, listed=(2,)))
    work = work_of(diagnose(cluster, decisions=KEEP_LAST))
    assert (work.kept, work.replaced, work.rebuild) == (("etcd-2",), ("etcd-0", "etcd-1"), None)


def test_choosing_a_stopped_member_discards_only_the_serving_history_that_it_contradicts():
    cluster = survey(serving(0, revision=5), serving(1), crashing(2))
    work = work_of(diagnose(cluster, decisions=KEEP_LAST, other_history=("etcd-0",)))
    assert (work.rebuild.sources, work.rebuild.discarded) == (("etcd-1", "etcd-2"), ("etcd-0",))


@pytest.mark.parametrize("cluster", [SPLIT, ONE_DOWN, STOPPED], ids=["both serve", "one serves", "none serves"])
@pytest.mark.parametrize(
    "decisions", [Decisions(accept_loss=True), Decisions(replace=("etcd-2",)), Decisions(lost=("etcd-2",))]
)
def test_no_other_flag_chooses_a_history(cluster, decisions):
    refusal(diagnose(cluster, decisions=decisions, other_history=("etcd-2",)), "split-history")


@pytest.mark.parametrize("cluster", [SPLIT, ONE_DOWN, STOPPED], ids=["both serve", "one serves", "none serves"])
@pytest.mark.parametrize("survivor", ["etcd-0", "etcd-2"])
def test_a_name_alone_discards_no_write(cluster, survivor):
    diagnosis = diagnose(cluster, decisions=Decisions(survivor=survivor), other_history=("etcd-2",))
    assert refusal(diagnosis, "split-history").decisions == Decisions(survivor=survivor, accept_loss=True)


def test_a_repair_that_was_confirmed_with_only_a_name_resumes_while_both_histories_serve():
    discarding = Replacement("etcd-2", "It has another history.", "a2", discards_writes=True)
    cluster = replace(SPLIT, marker=marker(replacements=(discarding,)))
    assert work_of(diagnose(cluster, decisions=Decisions(survivor="etcd-0"))).replacements == (discarding,)


def test_a_rebuild_that_was_confirmed_without_a_name_resumes_with_its_damaged_source():
    cluster = survey(*map(held, range(3)), marker=rebuilding("stopping"))
    ahead = volume(2, revision=REVISION + 1, damage=DAMAGE)
    assert work_of(diagnose(cluster, {2: ahead})).rebuild.sources == PODS


@pytest.mark.parametrize("first", [serving(0), absent(0)], ids=["beside a serving member", "stopped"])
def test_a_survivor_without_data_chooses_no_history(first):
    cluster = survey(first, crashing(1), crashing(2))
    refusal(diagnose(cluster, {1: EMPTY}, Decisions(survivor="etcd-1"), other_history=("etcd-2",)), "split-history")


def test_a_survivor_whose_data_the_cluster_has_causes_no_rebuild():
    work = work_of(diagnose(ONE_DOWN, {2: volume(2, damage=DAMAGE)}, Decisions(survivor="etcd-2")))
    assert (work.replaced, work.rebuild) == (("etcd-2",), None)


@pytest.mark.parametrize(
    ("fields", "may_have_other_writes"),
    [
        pytest.param({"revision": REVISION + 1}, True, id="one revision ahead"),
        pytest.param({"revision": REVISION}, False, id="the same revision"),
        pytest.param({"revision": 0, "has_writes": True, "last": (2, 411)}, True, id="a longer WAL"),
        pytest.param({"revision": 0, "has_writes": True, "last": (2, 410)}, False, id="a WAL of the same length"),
        pytest.param({"revision": 0, "has_writes": True, "cluster_id": 0xC0}, True, id="another cluster's WAL"),
        pytest.param({"cluster_id": 0xC0}, False, id="the same keys from before a restore"),
        pytest.param({"cluster_id": 0xC0, "unapplied_writes": 1}, True, id="a write that a restore has left out"),
        pytest.param({"cluster_id": 0, "member_id": 0, "unapplied_writes": 1}, False, id="an unknown cluster"),
    ],
)
def test_a_damaged_member_is_replaced_unasked_only_if_the_cluster_has_its_writes(fields, may_have_other_writes):
    diagnosis = diagnose(ONE_DOWN, {2: volume(2, damage=DAMAGE, **fields)})
    if may_have_other_writes:
        refusal(diagnosis, "split-history")
    else:
        assert work_of(diagnosis).replaced == ("etcd-2",)
        assert diagnosis.loss.startswith("None")


@pytest.mark.parametrize("decisions", [Decisions(), Decisions(survivor="etcd-2")])
def test_a_resumed_repair_keeps_the_choice_and_states_its_loss_again(decisions):
    discarding = Replacement("etcd-2", "It has another history.", "a2", discards_writes=True)
    cluster = survey(serving(0), serving(1), held(2), marker=marker(replacements=(discarding,)))
    diagnosis = diagnose(cluster, decisions=decisions, other_history=("etcd-2",))
    assert work_of(diagnosis).replacements == (discarding,)
    assert "only etcd-2 had are discarded" in diagnosis.loss


def test_a_resumed_rebuild_does_not_merge_the_data_that_it_had_discarded():
    cluster = survey(*map(held, range(3)), marker=rebuilding("stopping", discarded=("etcd-2",)))
    refusal(diagnose(cluster), "split-history")
    rebuild = work_of(diagnose(cluster, decisions=Decisions(survivor="etcd-0"))).rebuild
    assert (rebuild.sources, rebuild.discarded) == (("etcd-0", "etcd-1"), ("etcd-2",))


@pytest.mark.parametrize(
    ("later", "has_forgotten"),
    [
        pytest.param({"revision": REVISION - 1}, True, id="it lacks a write"),
        pytest.param({"revision": REVISION - 1, "unapplied_writes": 1}, False, id="the write is in its WAL"),
        pytest.param({"revision": REVISION - 1, "damage": DAMAGE}, False, id="its WAL is incomplete"),
    ],
)
def test_a_later_term_that_lacks_an_applied_write_is_another_history(later, has_forgotten):
    diagnosis = diagnose(STOPPED, {0: volume(0, last=(3, 420), **later)})
    assert [problem.code for problem in diagnosis.problems] == (["split-history"] if has_forgotten else [])


def test_a_newer_volume_is_not_advised_if_a_third_has_other_writes():
    volumes = {0: volume(0, revision=300, last=(3, 999)), 1: volume(1, revision=350), 2: volume(2)}
    assert not refusal(diagnose(STOPPED, volumes, other_history=("etcd-1",)), "split-history").decisions


def test_an_advised_survivor_is_not_said_to_lose_anything():
    problem = refusal(diagnose(ONE_DOWN, {2: volume(2, revision=REVISION + 1)}), "split-history")
    assert problem.decisions == Decisions(survivor="etcd-2")
    assert "Keeping etcd-0" in problem.summary
    assert "Keeping etcd-2" not in problem.summary


@pytest.mark.parametrize("difference", ["only_kept", "only_discarded", "changed", "doubt", ""])
def test_a_rebuild_clears_the_corrupt_alarm_unasked_only_if_the_keys_are_the_same(monkeypatch, difference):
    loss = KeyLoss()
    if difference:
        loss = replace(loss, **{difference: "The keys could not be read." if difference == "doubt" else ONE_KEY})
    monkeypatch.setattr(FakeInspector, "compare_keys", lambda self, kept, other: loss)
    diagnosis = diagnose(all_killed(alarm("CORRUPT")), volumes_with("CORRUPT"))
    assert [problem.code for problem in diagnosis.problems] == (["split-history"] if difference else [])


def test_the_operator_is_told_how_many_keys_each_history_has():
    volumes = {0: volume(0, key_count=3), 1: volume(1, key_count=3), 2: volume(2, key_count=90)}
    summary = refusal(diagnose(STOPPED, volumes, other_history=("etcd-2",)), "split-history").summary
    assert "etcd-0: revision 400, 3 keys" in summary
    assert "etcd-2: revision 400, 90 keys" in summary
