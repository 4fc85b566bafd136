"""The marker is a stored format, from which any machine can resume a recovery or roll it back."""

import json
from dataclasses import replace

import pytest

from requorum.audit.journal.records import AssessedLoss
from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.remote import RemoteError
from requorum.run.verdict import Verdict
from requorum.statefulset.facts.fence import FENCE, Fence
from requorum.statefulset.facts.marker import Rebuild, Replacement, Restored, parse_marker
from requorum.statefulset.rules.abort import plan_rollback
from requorum.statefulset.rules.diagnose import find_faults
from requorum.statefulset.rules.fence import find_continued
from requorum.statefulset.rules.work import Work
from tests.unit.statefulset.builders import (
    PLAIN,
    PODS,
    absent,
    crashing,
    held,
    leaderless,
    marker,
    rebuilding,
    serving,
    survey,
    workload,
)
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of

STORED = """{
  "recovery": "r1", "operator": "ada@desk", "size": 3, "replicas": 3, "deleted_claims": true, "plan": "9f",
  "replacements": [{"pod": "etcd-2", "reason": "It has no volume yet.", "old_id": "a2", "discards_writes": true}],
  "rebuild": {
    "name": "r1", "pods": ["etcd-0", "etcd-1"], "sources": ["etcd-0"], "discarded": ["etcd-1"],
    "request": "restore of ab", "loss": "None.", "stage": "installing", "holders": ["u0", "u1"],
    "restored": {
      "cluster_id": "c2", "revision": 1400, "key_count": 100, "hashes": [7, 8], "keys_digest": "d1",
      "size": 4096, "bump": 1000
    }
  },
  "is_past_no_return": true
}"""
"""Never edit this. Later releases must read what this one has stored."""
MEANT = marker(
    deleted_claims=True,
    plan="9f",
    replacements=(Replacement("etcd-2", "It has no volume yet.", "a2", discards_writes=True),),
    rebuild=Rebuild(
        name="r1",
        pods=("etcd-0", "etcd-1"),
        sources=("etcd-0",),
        discarded=("etcd-1",),
        request="restore of ab",
        loss="None.",
        stage="installing",
        holders=("u0", "u1"),
        restored=Restored("c2", 1400, key_count=100, hashes=(7, 8), keys_digest="d1", size=4096, bump=1000),
    ),
    is_past_no_return=True,
)
HELD = [held(0), held(1), held(2)]


def parse(text):
    return parse_marker(workload(metadata={"annotations": {"requorum/recovery": text}}))


def test_a_stored_marker_is_read():
    assert parse(STORED) == MEANT
    assert parse_marker(PLAIN) is None


@pytest.mark.parametrize("written", [marker(), rebuilding("stopping"), MEANT])
def test_a_marker_is_read_as_it_was_written(written):
    assert parse(written.text()) == written


@pytest.mark.parametrize(
    "text",
    ["", "[]", "{}", "null", STORED.replace("installing", "later"), json.dumps(json.loads(STORED) | {"size": "3"})],
    ids=["empty", "a list", "no fields", "null", "an unknown stage", "a wrong type"],
)
def test_a_malformed_marker_is_not_taken_for_none(text):
    with pytest.raises(RemoteError, match="requorum/recovery"):
        parse(text)


@pytest.mark.parametrize("stage", ["stopping", "installing", "starting"])
def test_a_rebuild_is_resumed_with_its_token_even_if_the_volumes_look_intact(stage):
    work = work_of(diagnose(survey(*HELD, marker=rebuilding(stage))))
    assert work.rebuild.token == "requorum-r1"
    assert work.rebuild.stage == stage
    assert work.start == PODS
    assert (work.forecast is not None) == (stage == "stopping"), "until data is installed, its loss is judged again"


def test_restored_members_that_serve_are_not_stopped_again():
    diagnosis = diagnose(survey(serving(0), serving(1), held(2), marker=rebuilding("starting")))
    work = work_of(diagnosis)
    assert diagnosis.verdict is Verdict.UNFINISHED
    assert not work.stops_all
    assert work.restarted == ("etcd-2",)


def test_a_begun_replacement_is_finished():
    begun = marker(replacements=(Replacement("etcd-2", "You have asked for that.", "a2"),))
    diagnosis = diagnose(survey(serving(0), serving(1), held(2), marker=begun))
    assert diagnosis.verdict is Verdict.UNFINISHED
    assert work_of(diagnosis).replaced == ("etcd-2",)


def test_a_half_installed_rebuild_takes_no_other_snapshot():
    refusal(diagnose(survey(*HELD, marker=rebuilding("installing")), request="restore of cd"), "restore-other-snapshot")


def test_a_begun_restore_does_not_turn_into_a_salvage():
    refusal(diagnose(survey(*HELD, marker=rebuilding("stopping", request="restore of ab"))), "restore-unfinished")


def test_a_half_installed_rebuild_can_lose_only_a_minority():
    cluster = survey(*HELD, marker=rebuilding("installing"))
    assert work_of(diagnose(cluster, decisions=Decisions(lost=("etcd-2",)))).start == ("etcd-0", "etcd-1")
    refusal(diagnose(cluster, decisions=Decisions(lost=("etcd-1", "etcd-2"))), "restore-host-missing")


def test_a_begun_rollback_must_be_finished():
    refusal(diagnose(survey(*HELD, marker=rebuilding("aborting"))), "abort-incomplete")


def test_there_is_nothing_to_abort_without_a_marker():
    assert not plan_rollback(survey(*map(serving, range(3)))).actions


@pytest.mark.parametrize("stage", ["stopping", "installing", "starting", "aborting"])
def test_abort_works_until_the_restored_cluster_starts(stage):
    plan = plan_rollback(survey(leaderless(0), held(1), held(2), marker=rebuilding(stage)))
    assert plan.problems == ()
    assert plan.actions
    assert plan.left


@pytest.mark.parametrize(
    "cluster",
    [
        pytest.param(survey(serving(0), serving(1), held(2), marker=rebuilding("starting")), id="it serves"),
        pytest.param(survey(held(0, "new"), absent(1), held(2), marker=rebuilding("installing")), id="it may have run"),
        pytest.param(survey(serving(0), serving(1), held(2), marker=marker(is_past_no_return=True)), id="a repair"),
    ],
)
def test_abort_is_refused_afterwards(cluster):
    plan = plan_rollback(cluster)
    assert [problem.code for problem in plan.problems] == ["abort-too-late"]
    assert not plan.actions


def test_a_rebuild_that_is_planned_again_remembers_that_it_may_have_written_to_the_volumes():
    restored = MEANT.rebuild.restored
    assert (
        work_of(diagnose(survey(*HELD, marker=rebuilding("stopping", restored=restored)))).rebuild.restored == restored
    )


@pytest.mark.parametrize(("cluster_id", "has_joined"), [("c1", True), ("c2", False)], ids=["new", "old"])
def test_a_late_member_has_joined_only_if_it_serves_the_restored_cluster(cluster_id, has_joined):
    restored = replace(MEANT.rebuild.restored, cluster_id=cluster_id)
    begun = replace(MEANT, rebuild=replace(MEANT.rebuild, restored=restored))
    work = work_of(diagnose(survey(held(0), held(1), serving(2), marker=begun)))
    assert ("etcd-2" in work.kept) == has_joined
    assert work.replaced == (() if has_joined else ("etcd-2",))


@pytest.mark.parametrize(("size", "is_full"), [(4096, False), (2 << 30, True)])
def test_a_resumed_rebuild_frees_space_if_its_snapshot_fills_the_quota(size, is_full):
    begun = rebuilding("installing", restored=replace(MEANT.rebuild.restored, size=size))
    assert work_of(diagnose(survey(*HELD, marker=begun))).frees_space == is_full


def test_a_resumed_rebuild_states_the_loss_that_it_has_recorded():
    begun = rebuilding("installing", loss="Some writes are lost.")
    assert diagnose(survey(*HELD, marker=begun)).loss == "Possible. Some writes are lost."


@pytest.mark.parametrize(
    ("fields", "extent", "unread"),
    [
        ({"loss": "None. The volumes have no write that the new cluster will lack."}, "none", ()),
        ({"loss": "Any words.", "request": "restore of ab"}, "since-snapshot", ()),
        ({"loss": "Any words."}, "unknown", ()),
        ({"loss": "Any words.", "assessed_loss": AssessedLoss("none")}, "none", ()),
        ({"assessed_loss": AssessedLoss("unknown", ("Any words.",), unread=("etcd-2",))}, "unknown", ("etcd-2",)),
    ],
)
def test_the_text_of_a_loss_counts_only_in_a_marker_without_its_value(fields, extent, unread):
    begun = parse(rebuilding("installing", **fields).text())
    loss = diagnose(survey(*HELD, marker=begun)).possible_loss.assess(PODS)
    assert (loss.extent, loss.unread) == (extent, unread)


def test_a_new_rebuild_records_the_value_of_its_loss():
    diagnosis = diagnose(survey(*HELD, marker=rebuilding("stopping")))
    assert work_of(diagnosis).rebuild.assessed_loss == diagnosis.possible_loss.assess(PODS)


@pytest.mark.parametrize(("pod", "continued"), [("etcd-2", {"r0": ""}), ("etcd-1", {})])
def test_the_return_of_a_fenced_pod_continues_the_recovery_that_fenced_it(pod, continued):
    fenced = workload(metadata={"annotations": {FENCE: Fence("r0", ("etcd-2",), 3).text()}})
    cluster = replace(survey(*HELD), workload=fenced)
    assert find_continued(cluster, Work(replacements=(Replacement(pod, "Any words."),))) == continued


def test_a_repair_is_rolled_back_without_a_promise_to_put_files_back():
    plan = plan_rollback(survey(serving(0), serving(1), held(2), marker=marker()))
    assert plan.problems == ()
    assert "get new pods" in plan.actions[0]
    assert "keep running" in plan.left[0]


def test_restored_members_that_exit_with_intact_data_are_not_rebuilt_again():
    refusal(diagnose(survey(*map(crashing, range(3)), marker=rebuilding("starting"))), "member-exits")


def test_an_unfinished_recovery_is_reported_with_the_command_that_shows_the_rest():
    [problem] = find_faults(survey(*map(serving, range(3)), marker=marker()))
    assert problem.code == "recovery-leftover"
    assert invocation.command("plan") in problem.remedy
