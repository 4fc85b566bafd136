"""The wording of a loss with several parts, which approved plans store."""

from dataclasses import replace

import pytest

from requorum.run.loss import NO_LOSS, Loss, Unread

REPLACED = "Writes that only the replaced members have are lost. Their data is backed up."


@pytest.mark.parametrize(
    ("loss", "expected"),
    [
        (Loss(), []),
        (Loss("Kept.", Unread.ALL_READ, "Note."), ["Kept.", Unread.ALL_READ.value, "Note."]),
        (Loss(earlier=("Gone.",)), ["Gone."]),
        (replace(NO_LOSS, earlier=("Gone.",)), ["Gone.", "Further loss: None. The cluster has quorum."]),
        (replace(NO_LOSS, other_histories="Other."), ["Other."]),
        (replace(NO_LOSS, has_replaced_writes=True), [REPLACED]),
        (
            Loss("Kept.", left_out=("a", "b")),
            ["Kept.", "Any write that is only in the other history on a, b is lost. It stays in the backups."],
        ),
        (
            Loss("Kept.", earlier=("Gone.",), other_histories="Other.", has_replaced_writes=True),
            [REPLACED, "Other.", "Within the kept history: Gone.", "Further loss: Kept."],
        ),
    ],
)
def test_the_parts_are_worded_in_order(loss, expected):
    assert (str(loss).splitlines(), bool(loss)) == (expected, bool(expected))


@pytest.mark.parametrize("doubt", [{"uninspected": ("a",)}, {"earlier": ("Gone.",)}])
def test_another_history_does_not_hide_a_doubt_about_the_kept_one(doubt):
    assert "Within the kept history" in str(replace(NO_LOSS, other_histories="Other.", **doubt))


def test_the_typed_parts_leave_the_lines_of_an_approved_plan_as_they_were():
    loss = Loss("Emptied.", is_past_unknown=True, counts=("- 3 keys",), uninspected=("b",), extent="some")
    assert loss.stable_lines == ["Unknown. Emptied."]
    assessed = loss.assess(("a", "b"))
    assert (assessed.reasons, assessed.forecasts, assessed.read) == (("Emptied.",), ("- 3 keys",), ("a",))


@pytest.mark.parametrize("loss", [replace(NO_LOSS, uninspected=("b",)), Loss("Kept.", Unread.UNKNOWN, extent="none")])
def test_an_established_none_leaves_the_lines_of_an_approved_plan_as_they_were(loss):
    complete = replace(loss, why_complete="Why.")
    assert (str(complete), complete.stable_lines) == ("None. Why.", loss.stable_lines)
    assessed = complete.assess(("a", "b"))
    assert (assessed.extent, assessed.unread, assessed.has_unread_writes) == ("none", loss.uninspected, False)


@pytest.mark.parametrize(
    ("part", "extent"),
    [
        ({"earlier": ("Gone.",)}, "unknown"),
        ({"has_replaced_writes": True}, "unknown"),
        ({"other_histories": "Other."}, "unknown"),
        ({"given_up": ("- 3 writes",)}, "some"),
        ({"has_lost_writes": True}, "some"),
    ],
)
def test_knowing_the_unread_data_hides_no_other_loss(part, extent):
    assert replace(NO_LOSS, uninspected=("b",), why_complete="Why.", **part).assess(()).extent == extent
