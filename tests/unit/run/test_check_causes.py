"""A failed check always has a cause, whatever the deployment and the check."""

import pytest

from requorum.common.problems import Problem
from requorum.common.wording import Routine
from requorum.run.causes import RESTATES_VERDICT, SYMPTOMS, Repairable, find_causes_of_check
from requorum.run.diagnosis import Diagnosis
from requorum.run.verdict import Verdict


@pytest.mark.parametrize("verdict", Verdict)
@pytest.mark.parametrize("code", [*sorted(RESTATES_VERDICT | SYMPTOMS), "certificate-expiring"])
@pytest.mark.parametrize("plans", [(), (Repairable(),)])
def test_a_problem_is_never_dropped_without_a_cause_in_its_place(verdict, code, plans):
    diagnosis = Diagnosis(verdict, (), plans=plans)
    assert find_causes_of_check(diagnosis, [Problem(code, "a", "It is wrong.")]).first


def test_without_any_problem_the_cause_is_the_evidence_that_the_screen_leaves_out():
    diagnosis = Diagnosis(Verdict.UNFINISHED, ("This is shown above.", Routine("a: It is still fenced.")))
    [cause] = find_causes_of_check(diagnosis, []).first
    assert cause.summary == "The verdict is unfinished.\na: It is still fenced."
