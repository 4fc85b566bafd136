"""Planned against done, by values and for the earlier releases' plans, which have only text."""

import pytest

from requorum.audit.journal.records import (
    ChangeEnded,
    ChangeIntended,
    ChangeResult,
    ChangeValues,
    HostSurveyed,
    Planned,
    PlannedStep,
    PlanRecorded,
    Record,
    StepEnded,
)
from requorum.audit.plan_comparison import compare
from requorum.audit.plan_legacy import stored_text

HERE = (("/home/ops/reports/prod", "<reports>"), ("20260314T021500Z", "<recovery>"))
THERE = (("/srv/my reports/prod", "<reports>"), ("20260314T024501Z-2", "<recovery>"))
MARKER = '--- /dev/null\n+++ /var/lib/requorum/recovery.json\n@@ -0,0 +1,2 @@\n+  "operator": "{}",\n+  "term": {}'
WAL = "append a hard state to /d/wal/0-0.wal at byte {0}: {1}\nsave the original segment as /d/aside/0-0.wal.{0}"
EDIT = "--- /etc/a\n+++ /etc/a\n@@ -1 +1 @@\n-old\n+{}"


@pytest.mark.parametrize(
    ("here", "there"),
    [
        ("cp -a /d/. /b/etcd-data-2.38-20260314T021500Z/", "cp -a /d/. /b/etcd-data-7.912-20260314T024501Z-2/"),
        ("fetch /b/c to backup/c.tar.gz", "fetch /b/c to 'backup/c.tar.gz'"),
        (MARKER.format("ada@desk", 2), MARKER.format("grace@laptop", 9)),
        (WAL.format(4096, "0a02"), WAL.format(4128, "0a09")),
        ("rm /home/ops/reports/prod/x.json", "rm '/srv/my reports/prod/x.json'"),
        ("until the edited manifest has replaced process 17", "until the edited manifest has replaced process 4711"),
        ("+# Requorum keeps etcd down on this host: a recovery.", "+# Requorum keeps etcd down on this host: by ada."),
    ],
)
def test_the_same_change_reads_the_same_in_another_run(here: str, there: str) -> None:
    assert stored_text(here, HERE) == stored_text(there, THERE)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("etcdctl member remove c4931e87715f94da", "etcdctl member remove d804f37efa60f446"),
        ("cp -a /d/. /b/etcd-data-2.38-20260314T021500Z/", "cp -a /d/. /c/etcd-data-2.38-20260314T021500Z/"),
        (EDIT.format("https://10.0.0.1:2380"), EDIT.format("https://10.0.0.2:2380")),
        (f"{MARKER.format('ada', 2)}\nrm /a", f"{MARKER.format('ada', 2)}\nrm /b"),
    ],
)
def test_different_changes_stay_different(one: str, other: str) -> None:
    assert stored_text(one, HERE) != stored_text(other, HERE)


def attempt(step: str, shown: str, result: ChangeResult | None) -> list[Record]:
    ended = [ChangeEnded(step, "a", shown, shown, result, "")] if result else []
    return [ChangeIntended(step, "a", shown, shown), *ended]


def statuses(*records: Record) -> list[str]:
    comparison = compare(records)
    assert comparison is not None
    return [row.status for row in comparison.rows]


def test_each_result_has_its_status() -> None:
    planned = ("reload", "reload", EDIT.format("new"), "fails", "cut", "never")
    assert statuses(
        PlanRecorded("matches", "", "", "", tuple(("s[a]", "a", text) for text in planned)),
        *attempt("s[a]", "reload", "done"),
        *attempt("s[a]", "reload", "held"),
        *attempt("s[a]", EDIT.format("other"), "done"),
        *attempt("s[a]", "fails", "failed"),
        *attempt("other[a]", "never", "done"),
        *attempt("s[a]", "cut", None),
    ) == [
        "done as planned",
        "already applied",
        "done differently",
        "failed",
        "outcome unknown",
        "not done",
        "not planned",
    ]


@pytest.mark.parametrize(("done", "status"), [("b=2,a=1", "done as planned"), ("a=2,b=1", "done differently")])
@pytest.mark.parametrize(
    "form", ["ETCD_INITIAL_CLUSTER={}", "--initial-cluster={} \\", "--initial-cluster '{}'", "initial-cluster: {}"]
)
def test_the_order_of_initial_cluster_is_no_deviation(form: str, done: str, status: str) -> None:
    plan = PlanRecorded("matches", "", "", "", (("s[a]", "a", EDIT.format(form.format("a=1,b=2"))),))
    assert statuses(plan, *attempt("s[a]", EDIT.format(form.format(done)), "done")) == [status]


def test_commands_of_a_site_action_belong_to_it() -> None:
    intent, end = attempt("site:s[a]", "site action: tell", "done")
    plan = PlanRecorded("matches", "", "", "", (("site:s[a]", "a", "site action: tell"),))
    assert statuses(plan, intent, *attempt("site:s[a]", "touch /told", "done"), end) == ["done as planned"]


def test_a_resumed_run_claims_only_what_a_journal_shows() -> None:
    steps = [("force[a]", "a"), ("stop[a]", "a"), ("fence[a]", "a"), ("join[a]", "a"), ("join[b]", "a")]
    assert statuses(
        HostSurveyed("b", False, ()),
        PlanRecorded("resumed", "", "", "", tuple((step, host, "x") for step, host in steps), earlier=(0,)),
        Planned(tuple(PlannedStep(step, 1, "", "a", "", "") for step in ("fence[a]", "join[a]"))),
        StepEnded("fence[a]", "a", "passed", ""),
        StepEnded("join[a]", "a", "blocked", ""),
    ) == ["done earlier", "no longer pending", "no longer pending", "not done", "not done"]


def test_a_wal_that_needed_no_commit_is_no_deviation() -> None:
    plan = PlanRecorded("matches", "", "", "", (("test_commit_wal[a]", "a", "append"),))
    assert statuses(plan, StepEnded("test_commit_wal[a]", "a", "passed", "")) == ["no longer pending"]
    assert statuses(plan, StepEnded("test_commit_wal[a]", "a", "failed", "")) == ["not done"]


@pytest.mark.parametrize(
    ("step", "expected"),
    [("test_fresh_snapshot[a]", ["done as planned"]), ("test_other[a]", ["already applied", "not planned"])],
)
def test_only_the_final_snapshot_may_be_saved_ahead_of_its_step(step: str, expected: list[str]) -> None:
    plan = PlanRecorded("matches", "", "", "", ((step, "a", "save"),))
    assert statuses(plan, *attempt("test_join[b]", "save", "done"), *attempt(step, "save", "held")) == expected


def test_only_a_promotion_may_run_on_another_host_than_planned() -> None:
    promote = "etcdctl member promote <ID of c>"
    assert statuses(
        PlanRecorded("matches", "", "", "", (("s[c]", "b", promote), ("s[c]", "b", "reload"))),
        *attempt("s[c]", promote, "done"),
        *attempt("s[c]", "reload", "done"),
    ) == ["done as planned", "not done", "not planned"]


def removal(member: str) -> ChangeValues:
    return ChangeValues("RemoveMember", {"id": member})


@pytest.mark.parametrize(
    ("done", "result", "expected"),
    [
        (removal("a1"), "done", ["done as planned"]),
        (removal("b2"), "done", ["done differently"]),
        (removal("b2"), "held", ["not done"]),
        (ChangeValues("PromoteMember", {"id": "a1"}), "done", ["not done", "not planned"]),
    ],
)
def test_the_values_decide_and_not_the_text(done: ChangeValues, result: ChangeResult, expected: list[str]) -> None:
    plan = PlanRecorded("matches", "", "", "", (("s[a]", "a", "remove it"),), compared=(removal("a1"),))
    assert statuses(plan, ChangeEnded("s[a]", "a", "", "in other words", result, "", compared=done)) == expected


def test_a_difference_that_the_text_lacks_is_shown() -> None:
    plan = PlanRecorded("matches", "", "", "", (("s[a]", "a", "remove it"),), compared=(removal("a1"),))
    comparison = compare([plan, ChangeEnded("s[a]", "a", "", "remove it", "done", "", compared=removal("b2"))])
    assert [(row.planned, row.done) for row in comparison.rows] == [("remove it\n(id: a1)", "remove it\n(id: b2)")]


def test_a_run_under_a_plan_without_values_is_compared_by_text() -> None:
    plan = PlanRecorded("resumed", "", "", "", (("s[a]", "a", "remove it"),))
    assert statuses(plan, ChangeEnded("s[a]", "a", "", "remove it", "done", "", compared=removal("a1"))) == [
        "done as planned"
    ]
