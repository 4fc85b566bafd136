"""Which states of a cluster an approved plan covers, at the start of its recovery and when that is resumed."""

from dataclasses import replace
from typing import Any

import pytest

from requorum.audit.journal.records import ChangeValues
from requorum.audit.plan_file import Basis, PlannedChange
from requorum.plugin.plans.differences import at_start, in_changes, on_resume
from requorum.run.loss import JOIN_ROLLBACK_LOSS, NO_LOSS, Loss, Unread

ROLES = {"a": ["survivor", "member"], "b": ["member"], "c": ["fenced", "rejoins"], "d": ["stays out", "unreachable"]}
PLANNED = Basis("degraded", "a", ["None."], ROLES, "c1", ["1 a", "2 b", "3 c"], ["3"], 0, ["after-1"], {"s.py": "1"})


@pytest.mark.parametrize(
    ("now", "found"),
    [
        ({"cluster_id": "c2"}, "The cluster ID"),
        ({"members": ["1 a", "2 b", "4 c"]}, "now:     4 c"),
        ({"last_wal_index": 7}, "The last WAL entry of a"),
        ({"finished_recoveries": ["after-1", "after-2"]}, "A recovery has finished since"),
        ({"site_files": {}}, "s.py was removed"),
    ],
)
def test_a_cluster_that_only_looks_the_same(now: dict[str, Any], found: str) -> None:
    assert found in "\n".join(at_start(PLANNED, replace(PLANNED, **now)))


def test_deleting_old_backups_is_no_difference() -> None:
    assert at_start(PLANNED, replace(PLANNED, finished_recoveries=[])) == []


@pytest.mark.parametrize(
    "now",
    [
        {"verdict": "unfinished", "removals": [], "roles": ROLES | {"c": ["stale data", "fenced", "rejoins"]}},
        {"removals": ["4"], "members": ["1 a", "2 b", "4 c learner"]},
        {"roles": ROLES | {"c": ["stays out", "unreachable"]}},
        {"survivor": "b", "removals": [], "roles": ROLES | {"c": ["member"]}, "finished_recoveries": ["after-2"]},
    ],
    ids=["removed", "half joined", "less to do", "only markers are left"],
)
def test_a_recovery_resumes_its_own_work(now: dict[str, Any]) -> None:
    assert on_resume(PLANNED, replace(PLANNED, **now), NO_LOSS) == []


@pytest.mark.parametrize(
    ("now", "found"),
    [
        ({"verdict": "lost"}, "does not force a new cluster"),
        ({"survivor": "b"}, "The survivor"),
        ({"removals": ["2"]}, "Member 2 would be removed"),
        ({"roles": ROLES | {"b": ["fenced"]}}, "The role of b"),
        ({"roles": ROLES | {"d": ["rejoins"]}}, "The role of d"),
        ({"site_files": {"s.py": "2"}}, "s.py was edited"),
    ],
)
def test_a_resumed_recovery_may_not_do_more(now: dict[str, Any], found: str) -> None:
    assert found in "\n".join(on_resume(PLANNED, replace(PLANNED, **now), NO_LOSS))


def test_a_failed_join_is_rolled_back_under_a_plan_that_forces_nothing() -> None:
    assert on_resume(PLANNED, replace(PLANNED, verdict="lost"), JOIN_ROLLBACK_LOSS) == []


KEPT = Loss("The WAL of a is kept.", Unread.ALL_READ, extent="none")
UNREAD = replace(KEPT, unread=Unread.UNKNOWN)
TAIL_LOST = Loss("The end of the WAL is discarded.", Unread.UNKNOWN)


@pytest.mark.parametrize(
    ("planned", "now", "new_loss"),
    [
        (UNREAD, TAIL_LOST, TAIL_LOST.known),
        (KEPT, UNREAD, Unread.UNKNOWN.value),
        (KEPT, replace(KEPT, left_out=("b",)), "only in the other history on b is lost"),
        (KEPT, replace(KEPT, other_histories="The history of b is discarded."), "The history of b is discarded."),
        (UNREAD, replace(UNREAD, earlier=("What b had is gone.",)), "What b had is gone."),
        (TAIL_LOST, TAIL_LOST, ""),
        (TAIL_LOST, UNREAD, ""),
        (UNREAD, KEPT, ""),
        (KEPT, replace(UNREAD, is_forced_again=True), ""),
        (KEPT, replace(UNREAD, why_complete="a was the last leader."), ""),
    ],
)
def test_a_resumed_recovery_may_not_lose_more_whatever_the_wording(planned: Loss, now: Loss, new_loss: str) -> None:
    bases = [replace(PLANNED, verdict="lost", data_loss=loss.stable_lines) for loss in (planned, now)]
    differences = "\n".join(on_resume(*bases, now))
    assert bool(differences) == bool(new_loss)
    assert new_loss in differences


def change(step: str, text: str) -> PlannedChange:
    return PlannedChange("11", "Fence", f"{step}[a]", "a", [text], ChangeValues(text, {}))


def test_only_the_changes_whose_values_differ_are_shown() -> None:
    def step(pid: int, unit: str, kind: str = "Start") -> list[PlannedChange]:
        return [
            PlannedChange("42", "Start", "start[a]", "a", [f"wait for {pid}"], ChangeValues("Wait", {})),
            PlannedChange("42", "Start", "start[a]", "a", ["start etcd"], ChangeValues(kind, {"unit": unit})),
        ]

    assert in_changes(step(17, "one"), step(18, "one")) == []
    assert in_changes(step(17, "one"), step(18, "two"))[1:] == ["  planned: (unit: one)", "  now:     (unit: two)"]
    assert "same descriptions, but other values" in in_changes(step(17, "one"), step(17, "one", "Run"))[1]


def test_only_the_step_before_the_marker_may_have_less_to_do() -> None:
    early, late = ([change(step, "park"), change(step, "stop")] for step in ("test_fence_stale_member", "test_fence"))
    assert in_changes(early, early[1:]) == []
    assert in_changes(early[1:], early) == ["Step 11 (Fence) on a:", "  now:     park"]
    assert in_changes(late, late[1:]) == ["Step 11 (Fence) on a:", "  planned: park"]
    assert in_changes([*early, *late], [*late, *early]) == ["The steps or their hosts are in another order."]


def test_a_wal_that_the_survivor_has_committed_since_is_no_difference() -> None:
    commit = [change("test_commit_wal", "try on a copy"), change("test_commit_wal", "append")]
    assert in_changes(commit, []) == []
    assert in_changes(commit, commit[1:]) != []
    assert in_changes([], commit) != []
