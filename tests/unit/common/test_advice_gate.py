"""Advice gives up a member or its data only with evidence."""

import pickle
from types import SimpleNamespace

import execnet
import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import LogAdvice
from requorum.plugin.scheduling import runner
from requorum.plugin.steps.failure import Failure

GIVING_UP = [Decisions(survivor="a"), Decisions(lost=("a",)), Decisions(replace=("a",)), Decisions(accept_loss=True)]


@pytest.mark.parametrize("flags", GIVING_UP, ids=str)
def test_flags_and_their_remedy_are_withheld_without_evidence(flags):
    problem = Problem("code", "a", "It fails.", f"Rerun with {flags}.", flags)
    assert problem.decisions == UNDECIDED
    assert "--" not in problem.offering(flags, f"Or use {flags}.").remedy


@pytest.mark.parametrize("flags", GIVING_UP, ids=str)
def test_damage_allows_them(flags):
    problem = Problem("code", "a", "It fails.", "Decide.", flags, Evidence.DAMAGED_DATA).offering(flags, "Or this.")
    assert (problem.decisions, problem.remedy) == (flags, "Decide.\nOr this.")


def test_the_evidence_must_fit_the_flag():
    assert not Problem("code", "a", "", "", Decisions(lost=("a",)), Evidence.OPERATOR_REQUEST).decisions
    assert not Problem("code", "a", "", "", Decisions(replace=("a",)), Evidence.UNREACHABLE_HOST).decisions


def test_a_flag_that_gives_up_nothing_needs_no_evidence():
    assert Problem("code", "a", "", "", Decisions(quota=1, fence=True)).decisions == Decisions(quota=1, fence=True)


def test_the_evidence_reaches_the_controller_from_a_worker():
    problem = Problem("code", "a", "It fails.", LogAdvice("Look."), Decisions(survivor="a"), Evidence.MISSING_DATA)
    attached = Failure("precondition", "nothing changed", "a", "It works.", problems=(problem,))
    sent = execnet.dumps(pickle.dumps(attached))
    assert runner.failure_of(SimpleNamespace(requorum_failure=execnet.loads(sent))) == attached
