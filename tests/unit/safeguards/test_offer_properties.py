"""Each property of the printed commands can fail. The screens are made up, but the parser is the real one."""

import pytest

from requorum.plugin import options
from requorum.plugin.output.layout import labelled
from tests.unit import builders
from tests.unit.safeguards.offers import Operator, find_lost_entries, find_violations
from tests.unit.safeguards.outcome import Plan
from tests.unit.safeguards.terminal import Screen, enter

PLAN = "requorum plan -i inventory.yaml"
RECOVER = "requorum recover -i inventory.yaml"
HOST = builders.name(0)
ACCEPT = f"{PLAN} --accept-loss"
CHOOSE = f"{PLAN} --survivor {HOST}"
RESTORE = f"{PLAN} --restore SNAPSHOT"
FENCE = f"{PLAN} --fence"


def refusal(*commands: str, code: str = "some-cause", advice: str = "Run:", loss: str = "") -> Screen:
    remedy = "\n".join([advice, *(f"  {command}" for command in commands)])
    text = "\n".join([labelled("data loss", loss), labelled("cause", f"[{code}]"), labelled("next", remedy)])
    return Screen("", text, remedies=[remedy])


def plan(loss: str = "None.", index: int = 9) -> Screen:
    return Screen("", labelled("data loss", loss), plan=Plan(index=index))


@pytest.fixture
def judge(monkeypatch):
    """Return a function that lists the violations of some screens. Any other command gets a plan without a loss."""
    monkeypatch.setattr(options, "load", lambda path: builders.inventory(3))

    def list_violations(screens: dict[str, Screen], *, has_data: bool = True, outside: tuple[str, ...] = ()) -> str:
        def run(command: str) -> Screen:
            return enter(command, lambda *request: screens.get(command, plan()))

        operator = Operator(run, outside=outside)
        return "\n".join([*find_violations(operator, PLAN, has_data=has_data), *find_lost_entries(operator, PLAN, 9)])

    return list_violations


@pytest.mark.parametrize(
    ("screens", "violation"),
    [
        ({PLAN: refusal()}, "ends in a refusal"),
        ({PLAN: refusal(RESTORE)}, "ends in a refusal"),
        ({PLAN: refusal(ACCEPT), ACCEPT: refusal(CHOOSE), CHOOSE: refusal(FENCE)}, "takes 4 runs"),
        ({PLAN: refusal(RECOVER), RECOVER: refusal(ACCEPT)}, "returns to an earlier screen"),
        ({PLAN: refusal(ACCEPT), ACCEPT: refusal(ACCEPT)}, "returns to an earlier screen"),
        ({PLAN: refusal(f"{RESTORE} --replace {HOST}", ACCEPT)}, "--replace cannot be combined with --restore"),
        ({PLAN: refusal(f"{PLAN} --force")}, "unrecognized arguments: --force"),
        ({PLAN: refusal(f"{PLAN} --survivor nobody")}, "not in the inventory"),
        ({PLAN: plan("Unknown.")}, "'Unknown.' in `plan`, and 'None.' in `recover`"),
        ({PLAN: refusal(ACCEPT, loss="Unknown.")}, "first 'Unknown.', and then 'None.'"),
        ({PLAN: refusal(ACCEPT, advice="Read this.\n" * 5 + "Run:")}, "has 7 lines"),
        ({PLAN: refusal(FENCE, CHOOSE, ACCEPT)}, "has 3 commands"),
        ({PLAN: refusal(CHOOSE, ACCEPT), CHOOSE: refusal()}, f"The offer `{CHOOSE}` does not work"),
        ({PLAN: refusal(ACCEPT), ACCEPT: plan(index=8)}, "The recommended command keeps entry 8"),
        ({PLAN: refusal(CHOOSE, ACCEPT), CHOOSE: plan(index=8)}, "its offer does not say so"),
    ],
)
def test_a_fault_is_found(judge, screens, violation):
    assert violation in judge(screens)


def test_three_runs_and_six_lines_are_allowed(judge):
    assert judge({PLAN: refusal(ACCEPT, advice="Read this.\n" * 4 + "Run:"), ACCEPT: refusal(CHOOSE)}) == ""


def test_a_snapshot_may_be_requested_if_no_data_is_left(judge):
    assert judge({PLAN: refusal(RESTORE)}, has_data=False) == ""


def test_only_a_true_outside_cause_ends_the_way(judge):
    screens = {PLAN: refusal(PLAN, code="node-unreachable")}
    assert judge(screens, outside=("node-unreachable",)) == ""
    assert "ends in a refusal" in judge(screens, outside=("data-not-read",))
