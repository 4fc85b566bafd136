"""docs/reference/steps.md has the main steps as they are declared, and its commands list every step and check.

To regenerate its table: python -m tests.unit.docs.test_step_table
"""

import inspect
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from requorum import api
from tests.unit.docs.shipped_steps import DIRECTORIES, FILES, PROJECT, names_of, steps_in, steps_of

PAGE = PROJECT / "docs/reference/steps.md"
WHEN = {
    getattr(api, name): name
    for name in ("ABORT", "ACTS", "ALWAYS", "ANSWERS", "FROM_SURVIVOR", "LOST", "QUORUM", "RESTORE", "UNDELETE")
}
MAIN_STEPS = (10, 20, 24, 30, 31, 40, 42, 44, 48, 50, 51, 54, 61, 63, 79)
"""The steps on the page. They are the likeliest neighbours of a site step."""


def runbook_table() -> str:
    """Site steps refer to the names and situations of the steps for hosts. The other deployments take no site steps."""
    names = names_of("runbook")
    steps = {step.number: step for step in steps_of("runbook")}
    rows = ["| Number | Name | Title | When |\n", "|---|---|---|---|\n"]
    for number in MAIN_STEPS:
        step = steps[number]
        rows.append(f"| {number} | `{names[number]}` | {step.title} | {WHEN[step.when]} |\n")
    return "".join(rows)


def regenerated_page() -> str:
    page, count = re.subn(r"(?m)^\| Number \|.*\n(?:\|.*\n)*", runbook_table(), PAGE.read_text(encoding="utf-8"))
    assert count == 1, "The page needs one table of steps."
    return page


@pytest.mark.parametrize(("command", "folder"), [("recover", "runbook"), ("check", "checks")])
def test_the_commands_of_the_page_list_every_title_and_name(command: str, folder: str, tmp_path: Path) -> None:
    [line] = re.findall(rf"(?m)^requorum {command} .*", PAGE.read_text(encoding="utf-8"))
    words = [sys.executable, "-m", *shlex.split(line), "-v"]
    listing = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, check=True, timeout=120).stdout
    for directory in DIRECTORIES:
        if directory.startswith(folder):
            names = names_of(directory)
            for step in steps_of(directory):
                assert re.search(rf"(?m)^{step.number} +{re.escape(step.title)}  ", listing), step.title
                assert f"Name: {names[step.number]}." in listing
    assert list(tmp_path.iterdir()) == []


def test_a_listing_ends_quietly_if_its_reader_has_left(tmp_path: Path) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    words = [sys.executable, "-m", "requorum", "check", "--", "--collect-only"]
    with open(writer, "wb") as pipe:
        listing = subprocess.run(words, cwd=tmp_path, stdout=pipe, stderr=subprocess.PIPE, check=False, timeout=120)
    assert (listing.returncode, listing.stderr) == (0, b"")


def test_the_page_is_up_to_date() -> None:
    assert PAGE.read_text(encoding="utf-8") == regenerated_page(), __doc__


def test_every_role_is_explained_on_the_page_or_by_its_docstring() -> None:
    listed = set(re.findall(r"`([A-Z0-9_]+)`", PAGE.read_text(encoding="utf-8").partition("\n## Hosts")[2]))
    with_docstring = set(re.findall(r'(?m)^    ([A-Z0-9_]+) = .*\n    """', inspect.getsource(api.Role)))
    assert listed | with_docstring == {role.name for role in api.Role}


@pytest.mark.parametrize("directory", DIRECTORIES)
def test_step_numbers_are_unique(directory: str) -> None:
    numbers = [step.number for step in steps_of(directory)]
    assert len(numbers) == len(set(numbers))


@pytest.mark.parametrize("path", FILES, ids=lambda path: f"{path.parent.name}/{path.name}")
def test_a_file_lists_its_steps_in_order(path: Path) -> None:
    numbers = [step.number for step in steps_in(path)]
    assert numbers == sorted(numbers)


if __name__ == "__main__":
    PAGE.write_text(regenerated_page(), encoding="utf-8")
