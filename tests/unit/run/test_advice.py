"""A refusal prints only the commands that pass their trial, and its screen ends with the mildest."""

from collections.abc import Callable, Iterator, Sequence

import pytest

from requorum.common import invocation
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.request import Request
from requorum.common.threads import map_concurrently
from requorum.common.trial import UnreadDataError, as_trial
from requorum.common.wording import lines
from requorum.plugin.screens.choice import choose_advice
from requorum.remote import Remote
from requorum.run.advice import Trial, Tried
from requorum.run.diagnosis import Diagnosis
from requorum.run.verdict import Verdict
from tests.unit.builders import inventory, name

PLAIN = Request(inventory="prod.yaml", typed=("requorum", "plan", "-i", "prod.yaml"))
RESTORING = Request(inventory="prod.yaml", typed=PLAIN.typed, restore="a.db", restore_as_typed="a.db")
RECOVER = "  requorum recover -i prod.yaml"
REPLACE = Decisions(replace=(name(0),))
TO_REPLACE = f"To continue without this data, rerun with `{REPLACE}`."
TO_SALVAGE = f"This examines the files:\n{RECOVER} --to-revision latest"
TO_RESTORE = f"If you have a snapshot, run:\n{RECOVER} --restore SNAPSHOT"
NO_DATA = Problem("no-usable-data", "", "No host has data.", TO_RESTORE)


@pytest.fixture(autouse=True)
def typed() -> Iterator[None]:
    with invocation.remembering(PLAIN):
        yield


def misplaced(*remedy: str, decisions: Decisions = UNDECIDED) -> Problem:
    return Problem("misplaced-data", "", "There is other data.", lines(*remedy), decisions, Evidence.MISSING_DATA)


def review(problem: Problem, diagnose: Callable[[Request], Sequence[Problem]], request: Request = PLAIN) -> Diagnosis:
    return Trial(request, inventory(3), diagnose).review(Diagnosis(Verdict.UNPROVEN, ()).refused([problem]))


def show(problem: Problem) -> list[str]:
    diagnosis = review(problem, lambda request: ())
    advice = choose_advice(diagnosis.advice, PLAIN, diagnosis.plan(Tried).working, problem.decisions)
    return lines(*advice).split("\n")


def test_flags_that_the_request_excludes_are_dropped() -> None:
    diagnosis = review(misplaced("Mount it.", TO_REPLACE, decisions=REPLACE), lambda request: (), RESTORING)
    assert diagnosis.problems == (misplaced("Mount it."),)
    assert diagnosis.advice == ("Mount it.",)


def test_flags_after_which_only_a_restore_is_left_are_dropped() -> None:
    diagnosis = review(misplaced(TO_REPLACE, TO_RESTORE, decisions=REPLACE), lambda request: [NO_DATA])
    assert diagnosis.problems == (misplaced(TO_RESTORE),)


def test_a_restore_does_not_send_back_to_a_run_that_asks_for_one() -> None:
    keep = f"To keep that data, run without --restore:\n{RECOVER}"
    give_up = "To give it up, rerun with `--accept-loss`."
    diagnosis = review(misplaced(keep, give_up), lambda request: () if request.restore else [NO_DATA], RESTORING)
    assert diagnosis.advice == (give_up,)


def test_a_salvage_without_files_is_dropped() -> None:
    nothing = Problem("nothing-to-replay", "", "No member has files.")
    assert review(misplaced(TO_SALVAGE, TO_RESTORE), lambda request: [nothing]).advice == (TO_RESTORE,)


def test_advice_that_follows_a_manual_step_stays() -> None:
    problem = misplaced(f"Power the host off and rerun with `--lost {name(0)}`.")
    diagnosis = review(problem, lambda request: [problem])
    assert diagnosis.problems == (problem,)
    assert diagnosis.plan(Tried).working == ()


def test_a_trial_contacts_no_host(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Remote, "_execute", lambda *_: pytest.fail("a trial has contacted a host"))
    remote = Remote(inventory(3).host(name(0)))
    with as_trial(), pytest.raises(UnreadDataError):
        map_concurrently(remote.run, ["true"])


def test_the_mildest_command_comes_last_after_one_alternative() -> None:
    assert show(misplaced(TO_SALVAGE, TO_REPLACE, TO_RESTORE)) == [TO_REPLACE, *TO_SALVAGE.split("\n")]


def test_long_advice_loses_its_remarks_but_not_its_warnings() -> None:
    remarks = [f"- This is remark {number}." for number in range(6)]
    warning = "- later writes are lost"
    assert show(misplaced(*remarks, warning, TO_RESTORE)) == [*remarks[:3], warning, *TO_RESTORE.split("\n")]
