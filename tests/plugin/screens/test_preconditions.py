"""In an outage, `--preconditions` has one vocabulary and a short screen, which ends with the next command."""

import re

from tests.plugin.screens.command import show

OUTAGE = "statefulset-two-emptied"
STATUS = re.compile(r"^(\S+) +[\d.]+  ", re.MULTILINE)


def test_the_command_is_short_and_ends_with_the_next_one() -> None:
    screen = show(OUTAGE, "recover --preconditions")
    assert len(screen.splitlines()) <= 24, screen
    assert STATUS.findall(screen) == []
    assert re.search(r"^total +preconditions: \d+ passed, 0 failed, \d+ deferred", screen, re.MULTILINE), screen
    assert screen.endswith("  requorum recover -i prod.yaml\n"), screen


def test_pytest_and_v_list_the_steps_in_the_same_words() -> None:
    screen = show(OUTAGE, "pytest runbook/ --preconditions --inventory prod.yaml --reports reports")
    assert screen.splitlines()[-2].strip().startswith("pytest runbook/ --inventory prod.yaml"), screen
    assert set(STATUS.findall(screen)) == {"passed", "deferred"}, screen
    verbose = show(OUTAGE, "recover --preconditions -v")
    assert "passed" in STATUS.findall(verbose)
    assert set(STATUS.findall(verbose)) <= {"passed", "deferred", "note"}, verbose
