"""pytest shows the screens of the `requorum` command, and -v only adds to them."""

import re

import pytest

from requorum.plugin.output.layout import flatten
from tests.plugin.screens.command import show

AS_PYTEST = {
    "check": "pytest checks/ --inventory prod.yaml",
    "plan": "pytest runbook/ --plan --inventory prod.yaml",
    "recover": "pytest runbook/ --inventory prod.yaml",
}
STEP = re.compile(
    r"^(?:(?:ok|planned|later|deferred|skipped|FAILED) +[\d.]+  .*\n(?: {14}.*\n)*|blocked .*\n)", re.MULTILINE
)
COUNTS = re.compile(r"^\d+ (passed|failed|skipped).* in [\d.]+s.*\n\Z", re.MULTILINE)

cases = pytest.mark.parametrize(
    ("name", "verb"),
    [
        ("healthy", "check"),
        ("two-dead", "check"),
        ("two-dead", "plan"),
        ("two-emptied", "recover"),
        ("statefulset-two-emptied", "plan"),
        ("k3s-two-emptied", "plan"),
    ],
)


@cases
def test_pytest_differs_only_in_its_commands_and_its_list_of_steps(name: str, verb: str) -> None:
    expected = re.sub("`(requorum )?abort`", "--abort", show(name, f"{verb} --reports reports"))
    for other_verb, command in AS_PYTEST.items():
        expected = expected.replace(f"requorum {other_verb} -i prod.yaml", command)
    screen = show(name, f"{AS_PYTEST[verb]} --reports reports")
    assert flatten(COUNTS.sub("", STEP.sub("", screen))) == flatten(expected), screen
    has_run_steps = verb != "recover"  # A recovery asks first.
    assert (bool(STEP.search(screen)), bool(COUNTS.search(screen))) == (has_run_steps, has_run_steps), screen


@cases
def test_verbose_has_the_same_state_and_the_same_end(name: str, verb: str) -> None:
    screen = show(name, verb)
    verbose = show(name, f"{verb} -v").replace("prod.yaml -v", "prod.yaml")
    state = re.search(r"^verdict .*\n( .*\n)+", screen, re.MULTILINE)
    assert state, screen
    assert state[0] in verbose
    assert verbose.endswith(screen.rpartition("\n\n")[2]), verbose
    assert len(verbose.splitlines()) > len(screen.splitlines())
