"""Each rule by which the witness judges a stated loss can fail."""

import time

import pytest

from lab.witness.loss import CHANGED, DELETED, MISSING, AbsentWrite, is_admitted, judge_loss
from tests.unit.lab.stated_losses import UNKNOWN, counted, in_period


def lost(seconds_ago, counted_as=MISSING):
    return AbsentWrite("/key", counted_as, time.monotonic() - seconds_ago)


@pytest.mark.parametrize(
    ("since", "until", "is_true"),
    [(60, None, True), (60, 40, True), (48, 42, True), (46, None, False), (60, 44, False), (20, 10, False)],
)
def test_writes_of_50_and_40_seconds_ago_must_be_in_the_period(since, until, is_true):
    faults = judge_loss(in_period(since, until), [lost(50), lost(40)])
    assert ["outside the stated period" in fault for fault in faults] == ([] if is_true else [True])


def test_counted_keys_do_not_excuse_a_wrong_period():
    stated = counted(missing_keys=1) | {"period": in_period(10)["period"]}
    assert judge_loss(stated, [lost(5)]) == []
    assert len(judge_loss(stated, [lost(50)])) == 1


@pytest.mark.parametrize("stated", [None, {"extent": "none", "counts": None, "period": None}])
@pytest.mark.parametrize("counted_as", [MISSING, CHANGED, DELETED, None])
def test_none_is_wrong_after_any_acknowledged_write_is_lost(stated, counted_as):
    assert "states no loss" in judge_loss(stated, [lost(1, counted_as)])[0]
    assert judge_loss(stated, [AbsentWrite("/key", counted_as, None)]) == []


@pytest.mark.parametrize("name", [MISSING, CHANGED, DELETED])
@pytest.mark.parametrize(
    ("count", "is_lower_bound", "fault"),
    [
        (1, False, "but 2 are lost"),
        (1, True, ""),
        (2, False, ""),
        (3, False, ""),
        (4, False, "but at most 3 are lost"),
        (4, True, "but at most 3 are lost"),
    ],
)
def test_a_count_of_two_lost_writes_and_one_that_has_failed(name, count, is_lower_bound, fault):
    absent = [lost(1, name), lost(2, name), AbsentWrite("/key", name, None)]
    faults = judge_loss(counted(**{name: count}, is_lower_bound=is_lower_bound), absent, knows_all_writes=True)
    assert faults == ([f"the account gives {count} for {name}, {fault}"] if fault else [])


def test_a_count_may_include_the_writes_of_other_clients():
    assert judge_loss(counted(changed_keys=20), []) == []
    assert len(judge_loss(counted(changed_keys=20), [], knows_all_writes=True)) == 1


def test_only_unknown_or_a_period_that_covers_a_write_admits_its_loss():
    moment = time.monotonic() - 30
    assert is_admitted(UNKNOWN, moment)
    assert is_admitted(in_period(40), moment)
    for stated in (None, {"extent": "none"}, counted(missing_keys=1), in_period(20), in_period(50, 40)):
        assert not is_admitted(stated, moment)
