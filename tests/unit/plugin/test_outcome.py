"""The last record of a run: its result class, exit code and answer."""

import os
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.api import postcondition, require
from requorum.audit.journal.records import (
    ChangeEnded,
    ChangeIntended,
    Ended,
    Mode,
    Noted,
    Planned,
    PlannedStep,
    StepBegan,
    StepEnded,
    StepOutcome,
)
from requorum.common.problems import Problem
from requorum.common.request import Request
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.run import Run
from requorum.internal import NO_CERTIFICATES
from requorum.internal.preflight import check_verdict
from requorum.plugin import controller
from requorum.plugin.cluster import cluster_of
from requorum.plugin.outcome import NEVER_WRITTEN_WARNING, describe_step_changes, outcome
from requorum.plugin.output.layout import flatten
from requorum.plugin.screens.next_step import Stop, with_next_step
from requorum.plugin.steps.failure import Failure, StepFailedError
from requorum.plugin.steps.step import StepContext, note, set_current_step, skip_comparison
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from requorum.statefulset.cluster import StatefulSetCluster
from tests.unit.builders import (
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    inventory,
    members,
    name,
    names,
    node,
    recovery_marker,
    stopped,
    survey,
)
from tests.unit.statefulset.inventories import MINIMAL, read

STEP = "test_step[etcd-0.example.com]"
READY = "Every precondition that can be evaluated on a healthy cluster is met."


def run(folder: Path, verdict: Verdict, *survey: HostFacts) -> Run:
    (folder / "journal.jsonl").touch()
    found = HostDiagnosis(verdict, (), survivor=name(0), members=(name(0),))
    hosts = {host.name: host for host in survey}
    return Run("recovery", inventory(), folder, "run", "op@here", os.getpid(), (), hosts, diagnosis=found)


@pytest.mark.parametrize(
    ("verdict", "has_quorum", "expected"),
    [(Verdict.LOST, False, True), (Verdict.UNFINISHED, False, True), (Verdict.UNFINISHED, True, False),
     (Verdict.DEGRADED, True, False)],
)  # fmt: skip
def test_writable_since_is_set_only_if_this_run_made_the_cluster_writable(
    tmp_path: Path, verdict: Verdict, has_quorum: bool, expected: bool
) -> None:
    """A resumed run can find a cluster that an earlier run made writable."""
    host = facts(0, api=healthy_api(0, members(0))) if has_quorum else facts(0)
    current = run(tmp_path, verdict, host)
    set_current_step(StepContext(current, STEP, name(0)))
    note("The cluster accepts writes again.", topic="writable")
    set_current_step(None)
    (entry,) = current.journal.entries()
    assert isinstance(entry.record, Noted)
    assert (entry.record.topic == "writable") == expected
    assert outcome(current, current.diagnosis, stopped=False).writable_at == (entry.at if expected else "")


@pytest.mark.parametrize("verdict", [Verdict.LOST, Verdict.UNFINISHED])
def test_members_are_not_counted_after_an_interruption(tmp_path: Path, verdict: Verdict) -> None:
    ended = outcome(run(tmp_path, verdict), None, stopped=True)
    assert (ended.result, ended.healthy, ended.missing) == ("interrupted", (), ())


def test_members_are_not_counted_if_the_final_survey_failed(tmp_path: Path) -> None:
    ended = outcome(run(tmp_path, Verdict.LOST), None, stopped=False)
    assert (ended.exit, ended.healthy, ended.missing) == (0, (), ())
    assert "the final survey failed" in ended.answer


@pytest.mark.parametrize(("code", "counted"), [("member-exits", names(0, 2)), ("no-space", names(0, 1, 2))])
def test_a_member_between_two_exits_is_not_healthy(tmp_path: Path, code: str, counted: tuple[str, ...]) -> None:
    current = run(tmp_path, Verdict.DEGRADED)
    set_current_step(StepContext(current, STEP, name(0)))
    with pytest.raises(StepFailedError), postcondition("the members stay up"):
        require([Problem(code, name(1), "It has failed.", "Rerun.")])
    set_current_step(None)
    final = HostDiagnosis(Verdict.UNFINISHED, (), members=names(0, 1, 2))
    assert outcome(current, final, stopped=False, status=1).healthy == counted


def test_a_member_outside_the_inventory_counts_as_missing(tmp_path: Path) -> None:
    """Otherwise one member out of three would be reported as "1 of 1"."""
    final = HostDiagnosis(Verdict.DEGRADED, (), survivor=name(0), members=names(0), unknown_members=("m7",))
    ended = outcome(run(tmp_path, Verdict.DEGRADED), final, stopped=False)
    assert (ended.healthy, ended.missing) == (names(0), (*names(1, 2), "m7"))


@pytest.mark.parametrize(
    ("rejoin", "expected"),
    [
        (None, "1 of 3 members are healthy. Run the same command when etcd-1, etcd-2 are back. Nothing was changed."),
        ((name(1),), "1 of 3 members are healthy. Run the same command when etcd-1 is back. "
                     "`rejoin` in the inventory excludes etcd-2. Nothing was changed."),
        ((), "1 of 3 members are healthy. `rejoin` in the inventory excludes etcd-1, etcd-2. Nothing was changed."),
    ],
)  # fmt: skip
def test_the_answer_says_what_missing_members_are_waiting_for(
    tmp_path: Path, rejoin: tuple[str, ...] | None, expected: str
) -> None:
    current = run(tmp_path, Verdict.HEALTHY)
    current = replace(
        current, inventory=replace(current.inventory, etcd=replace(current.inventory.etcd, rejoin=rejoin))
    )
    assert flatten(outcome(current, current.diagnosis, stopped=False).answer) == expected


@pytest.mark.parametrize(
    ("mode", "result", "expected"),
    [
        ("recovery", "healthy", "3 of 3 members are healthy. There is nothing to do. Nothing was changed."),
        ("preconditions", "preconditions", f"{READY} Nothing was changed."),
        ("plan", "plan", "There is nothing to do. Nothing was changed."),
        ("checks", "checks", "Every check passed. Nothing was changed."),
    ],
)
def test_an_empty_cluster_is_healthy_but_gets_a_warning(tmp_path: Path, mode: Mode, result: str, expected: str) -> None:
    current = replace(run(tmp_path, Verdict.HEALTHY, *map(facts, range(3))), mode=mode)
    complete = replace(current.diagnosis, members=current.inventory.host_names)  # type: ignore[type-var]
    assert flatten(outcome(current, complete, stopped=False).answer) == expected
    empty = replace(current, diagnosis=replace(complete, never_written=True))  # type: ignore[type-var]
    ended = outcome(empty, empty.diagnosis, stopped=False)
    assert (ended.result, ended.exit) == (result, 0)
    assert flatten(ended.answer) == f"{expected} {NEVER_WRITTEN_WARNING}"


@pytest.mark.parametrize(
    ("back", "expected"),
    [
        ((), "1 of 3 members are healthy. Run the same command when etcd-1, etcd-2 are back."),
        ((1,), "1 of 3 members are healthy. etcd-1 is back. Run the same command again."),
        ((1, 2), "1 of 3 members are healthy. etcd-1, etcd-2 are back. Run the same command again."),
    ],
)
def test_hosts_that_came_back_during_the_run_are_named(tmp_path: Path, back: tuple[int, ...], expected: str) -> None:
    current = run(tmp_path, Verdict.LOST)
    current.journal.add(ChangeEnded(STEP, name(0), "a", "touch /a", "done", ""))
    final = HostDiagnosis(Verdict.UNFINISHED, (), survivor=name(0), members=names(0), joiners=names(*back))
    assert flatten(outcome(current, final, stopped=False).answer) == expected


def test_a_stale_member_that_only_the_final_survey_reaches_fails_the_run(tmp_path: Path) -> None:
    current = run(tmp_path, Verdict.LOST)
    current.journal.add(ChangeEnded(STEP, name(0), "a", "touch /a", "done", ""))
    final = HostDiagnosis(Verdict.UNFINISHED, (), survivor=name(0), members=names(0), stale_members=names(1, 2))
    assert outcome(current, final, stopped=False).exit == 0
    final = replace(final, unfenced=names(2))
    ended = outcome(current, final, stopped=False)
    assert (ended.result, ended.exit) == ("failed", 1)
    assert ended.answer.startswith("Back with old data and NOT FENCED: etcd-2.\nRun the same command again at once")
    manual = replace(final, verdict=Verdict.UNPROVEN, may_continue=False, advice=("etcd-2: stop it",))
    assert "NOT FENCED: etcd-2. etcd-2: stop it" in flatten(outcome(current, manual, stopped=False).answer)


@pytest.mark.parametrize(
    ("blocked", "expected"),
    [
        (
            False,
            "3 of 3 members are healthy. A step failed, and the other steps continued. "
            "Fix the cause, then run the same command again.",
        ),
        (True, "A step failed, and the run did not finish. Fix the cause, then run the same command again."),
    ],
)
def test_a_non_blocking_failure_is_reported_with_the_member_count(tmp_path: Path, blocked: bool, expected: str) -> None:
    current = run(tmp_path, Verdict.LOST)
    current.journal.add(ChangeEnded(STEP, name(0), "a", "touch /a", "done", ""))
    current.journal.add(StepEnded(STEP, name(0), "failed", "no answer"))
    if blocked:
        current.journal.add(StepEnded("test_other[b]", "b", "blocked", "test_step failed"))
    final = HostDiagnosis(Verdict.HEALTHY, (), survivor=name(0), members=names(0, 1, 2))
    ended = outcome(current, final, stopped=False, status=1)
    assert (ended.result, ended.exit, flatten(ended.answer)) == ("failed", 1, expected)


def test_the_changes_of_an_interrupted_step_are_described(tmp_path: Path) -> None:
    journal = run(tmp_path, Verdict.LOST).journal
    journal.add(StepBegan("test_other[b]", "b"))
    journal.add(ChangeIntended("test_other[b]", "b", "x", "systemctl stop etcd"))
    expected = [describe_step_changes(journal, STEP)]
    journal.add(StepBegan(STEP, name(0)))
    for change in ("a", "b", "c"):
        expected.append(describe_step_changes(journal, STEP))
        journal.add(ChangeIntended(STEP, name(0), change, f"touch /{change}\nmore"))
        expected.append(describe_step_changes(journal, STEP))
        journal.add(ChangeEnded(STEP, name(0), change, f"touch /{change}", "held" if change == "a" else "done", ""))
    expected.append(describe_step_changes(journal, STEP))
    assert expected == [
        "This step had not started and changed nothing.",
        "This step had changed nothing.",
        "It is unknown whether this was applied:\n  touch /a",
        "This step had changed nothing.",
        "It is unknown whether this was applied:\n  touch /b",
        "This step had applied 1 change. None was left half done.",
        "It is unknown whether this was applied:\n  touch /c",
        "This step had applied 2 changes. None was left half done.",
    ]


def test_a_file_that_may_have_been_written_is_named(tmp_path: Path) -> None:
    journal = run(tmp_path, Verdict.LOST).journal
    journal.add(StepBegan(STEP, name(0)))
    fence = "/etc/systemd/system/etcd.service.d/requorum-fence.conf"
    journal.add(ChangeIntended(STEP, name(0), "a", f"--- /dev/null\n+++ {fence}\n@@ -0,0 +1 @@\n+[Unit]"))
    assert describe_step_changes(journal, STEP) == f"It is unknown whether this was applied:\n  edit {fence}"


def test_a_host_that_responds_but_cannot_be_inspected_is_not_awaited(tmp_path: Path) -> None:
    """A reinstalled host has a new key. Only its line in known_hosts is missing."""
    rejected = UnreachableHost(name(1), "Its key is unknown.", "Add the key to known_hosts.", True)
    current = replace(
        run(tmp_path, Verdict.HEALTHY),
        survey={name(1): rejected, name(2): UnreachableHost(name(2), "no answer", "look")},
    )
    expected = flatten(outcome(current, current.diagnosis, stopped=False).answer)
    assert expected == (
        "1 of 3 members are healthy. etcd-1 responds, but the host could not be inspected: Its key is unknown. "
        "Add the key to known_hosts. Then run the same command again. "
        "Run the same command when etcd-2 is back. Nothing was changed."
    )


def test_a_plan_on_a_healthy_cluster_promises_no_recovery(tmp_path: Path) -> None:
    current = replace(run(tmp_path, Verdict.HEALTHY), mode="plan")
    assert flatten(outcome(current, None, stopped=False).answer) == "There is nothing to do. Nothing was changed."


def test_preconditions_on_a_healthy_cluster_list_the_hosts_that_were_not_evaluated(tmp_path: Path) -> None:
    current = replace(run(tmp_path, Verdict.HEALTHY, facts(0), facts(1)), mode="preconditions")
    expected = f"{READY} Unreachable, and so not evaluated: etcd-2. Nothing was changed."
    assert flatten(outcome(current, None, stopped=False).answer) == expected


@pytest.mark.parametrize(
    ("first", "code", "expected"),
    [
        ("passed", 0, "No check failed, but 1 of 2 did not complete."),
        ("skipped", 5, "Every selected check was skipped."),
    ],
)
def test_skipped_checks_are_not_claimed_as_passed(tmp_path: Path, first: StepOutcome, code: int, expected: str) -> None:
    current = replace(run(tmp_path, Verdict.HEALTHY), mode="checks")
    current.journal.add(StepEnded("test_10[a]", "a", first, ""))
    current.journal.add(StepEnded("test_20[a]", "a", "skipped", "the file is encrypted"))
    ended = outcome(current, current.diagnosis, stopped=False)
    assert (ended.exit, flatten(ended.answer)) == (code, f"{expected} Nothing was changed.")


def test_checks_that_could_not_compare_the_members_do_not_succeed(tmp_path: Path) -> None:
    current = replace(run(tmp_path, Verdict.HEALTHY), mode="checks")
    with pytest.raises(pytest.skip.Exception) as skipped:
        skip_comparison("the history was compacted")
    current.journal.add(StepEnded("test_10[a]", "a", "passed", ""))
    current.journal.add(StepEnded("test_14[a]", "a", "skipped", str(skipped.value)))
    ended = outcome(current, current.diagnosis, stopped=False)
    assert ended.exit == 5
    assert "it is unknown whether the members have the same data" in ended.answer


@pytest.mark.parametrize(
    "diagnosis", [HostDiagnosis(Verdict.DEGRADED, ()), HostDiagnosis(Verdict.HEALTHY, (), missing=(name(2),))]
)
def test_no_check_that_is_skipped_beside_a_fault_passes(tmp_path: Path, diagnosis: HostDiagnosis) -> None:
    current = replace(run(tmp_path, Verdict.HEALTHY), mode="checks", diagnosis=diagnosis)
    current.journal.add(StepEnded("test_10[a]", "a", "passed", ""))
    current.journal.add(StepEnded("test_10[b]", "b", "skipped", "for any reason"))
    assert outcome(current, None, stopped=False).exit == 5


def test_a_check_that_does_not_apply_is_not_called_incomplete(tmp_path: Path) -> None:
    current = replace(run(tmp_path, Verdict.HEALTHY), mode="checks")
    current.journal.add(StepEnded("test_10[a]", "a", "passed", ""))
    current.journal.add(StepEnded("test_18[a]", "a", "skipped", NO_CERTIFICATES))
    assert outcome(current, current.diagnosis, stopped=False).answer.startswith("Every check that applies passed.")
    current.journal.add(StepEnded("test_20[a]", "a", "skipped", "the file is encrypted"))
    assert "1 of 3 did not complete" in outcome(current, current.diagnosis, stopped=False).answer


@pytest.mark.parametrize("count", [1, 3])
def test_a_failed_check_prints_the_commands_of_a_refusal_once(tmp_path: Path, count: int) -> None:
    problems = [Problem("data-left-behind", name(n), "It is empty.", "Run:\n  cp old new") for n in range(count)]
    diagnosis = HostDiagnosis(Verdict.UNPROVEN, ()).refused(problems)
    current = replace(run(tmp_path, Verdict.UNPROVEN), mode="checks", diagnosis=diagnosis)
    [problem] = check_verdict(diagnosis, Verdict.HEALTHY)
    failure = Failure("postcondition", "nothing changed", "control node", "healthy", (), (problem.remedy,), (problem,))
    output = with_next_step(Ended("failed", 1, "unproven", "", (), (), "", ""), current, Stop([failure])).next_step
    assert output.count("cp old new") == 1


def test_the_plan_of_a_statefulset_counts_no_hosts(tmp_path: Path) -> None:
    with closing(StatefulSetCluster.create_run("plan", Request(), read(MINIMAL), tmp_path)) as current:
        assert cluster_of(current).describe_targets({"etcd-0", "etcd-1"}) == "the StatefulSet and its members"


def test_steps_without_a_recorded_result_fail_the_run(tmp_path: Path) -> None:
    current = run(tmp_path, Verdict.LOST)
    steps = tuple(PlannedStep(f"test_{n}[a]", n, "x", "a", "1", "") for n in (10, 20))
    current.journal.add(Planned(steps))
    current.journal.add(StepEnded("test_10[a]", "a", "passed", ""))
    ended = outcome(current, current.diagnosis, stopped=False)
    assert (ended.result, ended.exit) == ("failed", 1)
    assert ended.answer.startswith("1 planned step did not run")


@pytest.mark.parametrize("verdict", [Verdict.LOST, Verdict.RESTARTABLE, Verdict.UNPROVEN])
def test_a_cluster_that_does_not_serve_at_the_end_is_not_recovered(tmp_path: Path, verdict: Verdict) -> None:
    """A member can fail between the last step and the final survey."""
    current = run(tmp_path, Verdict.LOST)
    current.journal.add(ChangeEnded(STEP, name(0), "a", "touch /a", "done", ""))
    final = HostDiagnosis(verdict, ("No member has quorum.", "more"), survivor=name(0), members=names(0, 1, 2))
    ended = outcome(current, final, stopped=False)
    assert (ended.result, ended.exit, ended.healthy) == ("failed", 1, ())
    assert flatten(ended.answer) == (
        f"Every step passed, but the final verdict is {verdict.value}. No member has quorum. Run the same command again."
    )


def test_the_answer_says_why_a_cluster_with_quorum_refuses_writes(tmp_path: Path) -> None:
    """The first line of the proof only says that all members respond, so it is not the reason."""
    full, current = healthy(0), run(tmp_path, Verdict.LOST)
    assert full.api.status is not None
    status = replace(full.api.status, errors=("memberID:1 alarm:NOSPACE ",))
    final = diagnose(inventory(), survey(replace(full, api=replace(full.api, status=status)), healthy(1), healthy(2)))
    verdict, reason, *_ = outcome(current, final, stopped=False).answer.splitlines()
    assert verdict.endswith("the final verdict is restartable.")
    assert "NOSPACE" in reason


def test_an_unreachable_master_is_awaited_even_at_full_membership(tmp_path: Path) -> None:
    """It still lists the old members, so the report must not say that everything is done."""
    master = "master-0.example.com"
    current = replace(
        run(tmp_path, Verdict.HEALTHY), client_hosts={master: UnreachableHost(master, "no answer", "look")}
    )
    complete = replace(current.diagnosis, members=current.inventory.host_names)  # type: ignore[type-var]
    ended = outcome(current, complete, stopped=False)
    assert ended.awaits.startswith("Run the same command when master-0")
    assert ended.awaits in ended.answer


def test_manual_tasks_are_in_the_last_record(tmp_path: Path) -> None:
    current = run(tmp_path, Verdict.LOST)
    current.journal.add(Noted(STEP, name(0), "no lease has ended"))
    current.journal.add(Noted(STEP, name(0), "restart the node service", "manual-task"))
    assert outcome(current, current.diagnosis, stopped=False).by_hand == ("restart the node service",)


def test_a_survivor_that_does_not_respond_is_not_healthy(tmp_path: Path) -> None:
    """Its normal start failed. No client is served until the next run resumes."""
    current = run(tmp_path, Verdict.LOST)
    current.journal.add(ChangeEnded(STEP, name(0), "a", "touch /a", "done", ""))
    current.journal.add(StepEnded(STEP, name(0), "failed", "no answer"))
    current.journal.add(StepEnded("test_other[b]", "b", "blocked", "test_step failed"))
    alone = stopped(0, data(0, members(0), removed=(node(1), node(2))), marker=recovery_marker())
    final = diagnose(current.inventory, survey(alone, emptied(1), emptied(2)))
    assert (final.verdict, final.members) == (Verdict.UNFINISHED, names(0))
    assert outcome(current, final, stopped=False).healthy == ()


@pytest.mark.parametrize(("wait_for_election", "verdict"), [(True, Verdict.HEALTHY), (False, Verdict.RESTARTABLE)])
def test_the_final_survey_waits_for_an_election_only_after_a_successful_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wait_for_election: bool, verdict: Verdict
) -> None:
    surveys = iter([HostDiagnosis(Verdict.RESTARTABLE, (), settling=True), HostDiagnosis(Verdict.UNFINISHED, (), down=True),
                  HostDiagnosis(Verdict.HEALTHY, ())])  # fmt: skip
    monkeypatch.setattr(
        "requorum.hosts.cluster.Cluster",
        lambda run: SimpleNamespace(diagnose_again=lambda afresh: next(surveys)),
    )
    leader = controller.Controller.__new__(controller.Controller)
    leader.run, leader._write = run(tmp_path, Verdict.LOST), lambda text, tone="": None
    leader._status = lambda text: None
    found = leader._final_diagnosis(wait_for_election=wait_for_election)
    assert found is not None
    assert found.verdict is verdict


def test_ctrl_c_during_the_final_survey_interrupts_the_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An unreachable host makes that survey slow. The run must still write its last record."""

    def pressed(afresh: object) -> HostDiagnosis:
        raise KeyboardInterrupt

    monkeypatch.setattr("requorum.hosts.cluster.Cluster", lambda run: SimpleNamespace(diagnose_again=pressed))
    monkeypatch.setattr(controller.signals, "ignore", lambda: None)
    leader = controller.Controller.__new__(controller.Controller)
    leader.run, leader._write = run(tmp_path, Verdict.LOST), lambda text, tone="": None
    leader._status = lambda text: None
    leader._stopped = False
    assert leader._final_diagnosis(wait_for_election=False) is None
    assert leader._stopped
