"""What the `requorum` command shows in ordinary situations, at 100 columns.

After a change of wording, write the files again and read their diff:

    tox -e screens
"""

import os
import re
from pathlib import Path

import pytest

from requorum.audit.journal.records import Ended
from requorum.hosts.facts.without_member import KUBEADM_JOIN
from requorum.plugin.outcome import REFUSED
from requorum.plugin.output.layout import flatten
from requorum.plugin.screens.ending import _describe_next_step
from tests.plugin.screens.command import COLUMNS, show
from tests.plugin.screens.situations import CASES
from tests.unit.safeguards.offers import MOST_LINES
from tests.unit.safeguards.terminal import Screen

EXPECTED = Path(__file__).with_name("expected")
ROWS = 24


def assert_fits(screen: str, *, has_commands: bool) -> None:
    lines = screen.splitlines()
    too_long = [line for line in lines if len(line) > COLUMNS]  # A command is never broken, so the terminal wraps it.
    assert has_commands or len(lines) + len(too_long) <= ROWS, screen
    assert has_commands or all(line.lstrip().startswith("requorum ") for line in too_long), screen
    assert re.search(r"  requorum \w+ -i prod.yaml|^Type the cluster's name|^PASSED|nothing to do", lines[-1]), screen


@pytest.mark.parametrize("name", CASES)
def test_screen(name: str) -> None:
    session = ""
    screens = []
    for command in CASES[name].commands:
        verb, _, options = command.partition(" ")
        session += f"$ requorum {verb} -i prod.yaml {options}".rstrip() + "\n"
        screen = show(name, command)
        screens.append((verb, screen))
        session += f"{screen}\n"
    file = EXPECTED / f"{name}.txt"
    if os.environ.get("REQUORUM_WRITE_SCREENS"):
        file.write_text(session, encoding="utf-8")
    for verb, screen in screens:
        assert_fits(screen, has_commands=CASES[name].deployment == "k3s" and verb != "check")
    assert session == file.read_text(encoding="utf-8")


@pytest.mark.parametrize("file", sorted(EXPECTED.iterdir()), ids=lambda file: file.stem)
def test_the_next_step_has_at_most_six_lines(file: Path) -> None:
    for text in re.split(r"(?m)^\$ .*\n", file.read_text(encoding="utf-8")):
        assert len(Screen("", text).next_lines) <= MOST_LINES, text


@pytest.mark.parametrize("next_command", ["", "requorum plan -i prod.yaml"])
def test_a_long_procedure_stands_whole_before_the_next_step(next_command: str) -> None:
    advice = KUBEADM_JOIN + "\n  kubectl get nodes" * 2
    ended = Ended("refused", REFUSED, "", "", (), (), "", "", next_step=advice, next_command=next_command)
    screen = Screen("", "\n".join(_describe_next_step(ended)))
    assert flatten(" ".join(screen.block("by hand"))) == flatten(f"by hand {advice}")
    assert len(screen.next_lines) <= 2
    assert screen.next_lines[-1].endswith(next_command)
