"""Which problem is the cause, and which follow from it."""

import re
from dataclasses import replace
from pathlib import Path

from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.run import causes
from requorum.run.causes import Causes, Repairable, find_causes, find_causes_of_check
from requorum.run.diagnosis import Diagnosis
from requorum.run.verdict import Verdict

LOST = Problem("host-not-declared-lost", "b", "", "", Decisions(lost=("b",)), Evidence.UNREACHABLE_HOST)
EMPTIED = Problem("emptied-voter-not-stopped", "c", "")


def problem(code: str, host: str = "a") -> Problem:
    return Problem(code, host, "It has a fault.", "Correct it.")


def test_the_first_problem_is_the_cause_on_all_its_hosts():
    full, also_full, skewed = problem("backup-no-space"), problem("backup-no-space", "b"), problem("clock-skew")
    assert find_causes([full, skewed], [also_full, full]) == Causes((full, also_full), (), (skewed,))


def test_a_decision_is_never_left_for_later():
    assert LOST in find_causes([problem("clock-skew"), LOST], []).first


def test_a_precaution_is_the_cause_only_if_there_is_no_other():
    assert find_causes([EMPTIED, LOST], []) == Causes((LOST,), (EMPTIED,))
    assert find_causes([EMPTIED], []) == Causes((EMPTIED,))


def test_a_check_leaves_out_what_follows_from_the_refusal():
    diagnosis = Diagnosis(Verdict.UNPROVEN, ()).refused([LOST])
    observed = [problem("check-host-unreachable", "b"), problem("verdict-unexpected", ""), problem("clock-skew")]
    assert find_causes_of_check(diagnosis, observed) == Causes((LOST,), (), (problem("clock-skew"),))


def test_a_symptom_is_a_cause_of_its_own_on_a_member_that_serves():
    diagnosis = Diagnosis(Verdict.DEGRADED, (), members=("a",)).with_plan(Repairable())
    serving, failed = problem("not-started-at-boot", "a"), problem("not-started-at-boot", "b")
    verdict = Problem("verdict-unexpected", "", "The verdict is degraded.")
    assert find_causes_of_check(diagnosis, [serving, failed]) == Causes((verdict,), others=(serving,))
    assert find_causes_of_check(Diagnosis(Verdict.HEALTHY, ()), [failed]) == Causes((failed,))


def test_every_listed_code_exists():
    page = (Path(__file__).parents[3] / "docs/reference/problems.md").read_text(encoding="utf-8")
    listed = [code for codes in vars(causes).values() if isinstance(codes, frozenset) for code in codes]
    assert listed
    assert set(listed) <= set(re.findall(r"^### (.+)", page, re.M))


def test_a_member_that_does_not_serve_is_the_cause_only_if_there_is_no_other():
    leaderless, emptied = problem("member-not-serving"), problem("member-emptied", "b")
    diagnosis = Diagnosis(Verdict.LOST, (), may_continue=False)
    assert find_causes_of_check(diagnosis, [leaderless, emptied]) == Causes((emptied,))
    assert find_causes_of_check(diagnosis, [leaderless]) == Causes((leaderless,))


def test_a_start_that_would_delete_data_comes_before_a_stopped_member():
    stopped, deleting = problem("member-stopped"), problem("launcher-deletes-data")
    diagnosis = Diagnosis(Verdict.RESTARTABLE, (), to_start=("a",)).with_plan(Repairable((stopped,)))
    assert find_causes_of_check(diagnosis, [stopped, deleting]) == Causes((deleting,), (), (stopped,))


def test_a_problem_without_a_remedy_is_shown_with_the_one_that_has_it():
    finding, commands = Problem("member-emptied", "a", ""), problem("etcd-managed-elsewhere", "")
    assert find_causes([finding, commands], []) == Causes((finding, commands))


def test_a_decision_is_shown_with_what_else_blocks_its_command():
    foreseen = replace(problem("data-not-in-place"), is_foreseen=True)
    assert find_causes([LOST, problem("clock-skew"), foreseen], []) == Causes(
        (LOST, problem("clock-skew")), (), (foreseen,)
    )


def test_a_wrong_peer_url_comes_before_the_certificate_that_lacks_it():
    lacking, elsewhere = (Problem("certificate-name-missing", host, "It lacks a name.", "Renew it.") for host in "ab")
    wrong_url = Problem("peer-url-mismatch", "a", "The URL is wrong.", "Correct it.")
    assert find_causes([lacking, wrong_url], []).first == (wrong_url,)
    assert find_causes([elsewhere, wrong_url], []).first == (elsewhere,)
