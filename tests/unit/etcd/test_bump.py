"""The decision whether to bump the revision, and the amount."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from requorum.common.problems import Problem
from requorum.etcd.bump import MARGIN, Reason, choose_amount, decide_bump, find_unbumped, restore_flags

NOW = datetime(2027, 1, 1, tzinfo=UTC)
CLOCK = 3_153_600_000_000
"""The revision that belongs to `NOW`."""
NO_ROOM = [Problem("data-no-space", "a", "The disk is full.", "Free some space.")]


def bumped(revision: int, now: datetime, highest: int = 0) -> int:
    return revision + choose_amount(revision, highest, now)


@pytest.mark.parametrize(("wanted", "is_lossless"), [(None, False), (True, False), (True, True)])
def test_bumps(wanted: bool | None, is_lossless: bool) -> None:
    bump = decide_bump(wanted, MARGIN, is_lossless=is_lossless)
    assert restore_flags(bump.amount) == ("--bump-revision", "1000000000", "--mark-compacted")
    assert (bump.reason, bump.problems, bump.task) == (None, (), "")
    assert "will be bumped by 1,000,000,000" in bump.announcement
    for text in (bump.announcement, bump.result):
        assert text.endswith("That ends every watch, so a client must list its keys again or be restarted.")


@pytest.mark.parametrize(
    ("wanted", "facts", "reason"),
    [
        (False, {}, Reason.DISABLED),
        (None, {"is_approved": False}, Reason.NOT_APPROVED),
        (None, {"loses_v2": True}, Reason.V2_DATA),
        (None, {"obstacles": NO_ROOM}, Reason.DATA_DIRECTORY),
    ],
)
def test_lists_clients_instead(wanted: bool | None, facts: dict[str, Any], reason: Reason) -> None:
    bump = decide_bump(wanted, MARGIN, is_lossless=False, **facts)
    assert (bump.amount, restore_flags(bump.amount), bump.reason, bump.problems) == (0, (), reason, ())
    assert bump.task.startswith("Restart every client that watches")
    assert "or had logged in with a password" in bump.task


@pytest.mark.parametrize("wanted", [None, False])
def test_no_client_is_restarted_if_nothing_is_lost(wanted: bool | None) -> None:
    bump = decide_bump(wanted, MARGIN, is_lossless=True)
    assert (bump.amount, bump.reason, bump.task) == (0, Reason.NOTHING_LOST, "")
    assert "Restart" not in bump.result


@pytest.mark.parametrize(("facts", "host"), [({"obstacles": NO_ROOM}, "a"), ({"loses_v2": True}, "")])
def test_true_that_cannot_be_honoured_is_a_problem(facts: dict[str, Any], host: str) -> None:
    bump = decide_bump(True, MARGIN, is_lossless=False, **facts)
    assert bump.amount == 0
    assert [(problem.code, problem.host) for problem in bump.problems] == [("bump-impossible", host)]


def test_an_approved_bump_is_made_although_nothing_is_lost() -> None:
    assert decide_bump(None, MARGIN, is_lossless=True, is_approved=True).amount == MARGIN


def test_the_new_revision_follows_the_time() -> None:
    assert bumped(22, NOW) == CLOCK + 22
    assert bumped(22, NOW, highest=3 * MARGIN + 52) == CLOCK + 52


@pytest.mark.parametrize("revision", [22, CLOCK - 5], ids=["never bumped", "just bumped"])
def test_one_backup_can_be_restored_again_and_again_without_any_record(revision: int) -> None:
    seen = revision
    for minutes in (1, 2, 3, 60, 166, 167, 333, 334, 10_000):
        first = bumped(revision, NOW + timedelta(minutes=minutes))
        assert first > seen
        assert first - revision >= MARGIN
        seen = first + 1_000_000  # Clients write for a minute.


def test_an_older_backup_overtakes_the_restore_of_a_newer_one() -> None:
    first = bumped(50, NOW)
    second = bumped(first + 500, NOW + timedelta(days=1))
    assert bumped(22, NOW + timedelta(days=1, minutes=1)) > second + 1_000_000


@pytest.mark.parametrize("year", [1970, 2026, 2027])
def test_known_revisions_count_if_the_clock_is_behind(year: int) -> None:
    highest = CLOCK + 7 * MARGIN
    assert bumped(22, NOW.replace(year=year), highest) == highest + MARGIN
    assert bumped(highest, NOW.replace(year=year)) == highest + MARGIN


def test_revisions_stay_exact_for_json_and_lua() -> None:
    assert bumped(22, NOW.replace(year=2057)) < 10**14
    assert bumped(22, NOW.replace(year=2058)) == 22 + MARGIN
    assert bumped(22, NOW.replace(year=9999)) == 22 + MARGIN


@pytest.mark.parametrize("new", [bumped(40, NOW), bumped(bumped(40, NOW), NOW), 40 + MARGIN])
def test_the_revision_before_a_bump_is_found_although_the_last_writes_were_deletions(new: int) -> None:
    assert find_unbumped(new, last_record=35) == 40
