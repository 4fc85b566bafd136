"""docs/design/safeguards.md says for every check, hazard and problem code of hosts what a StatefulSet has instead."""

from __future__ import annotations

import fnmatch
import re
from pathlib import Path

PROJECT = Path(__file__).parents[3]
LINK = re.compile(r'\(\.\./\.\./(tests/[\w/]+\.py) "(test_\w+)"\)')
REASON = re.compile(r"\*\*(Does not apply|Not checked)\.\*\* \S+ .+\.")


def read(path: str | Path) -> str:
    return (PROJECT / path).read_text(encoding="utf-8")


def read_column(number: int) -> list[str]:
    rows = [line for line in read("docs/design/safeguards.md").splitlines() if line.startswith("| ")]
    return [row.split("|")[number] for row in rows[1:]]


ON_HOSTS = " ".join(read_column(2))


def test_every_check_of_hosts_has_a_row() -> None:
    sources = "".join(map(read, PROJECT.glob("checks/test_*.py")))
    assert set(re.findall(r"check ([\d.]+)", ON_HOSTS)) == set(re.findall(r"@step\(\s*([\d.]+)", sources))


def test_every_hazard_has_a_row() -> None:
    listed = set()
    for letter, first, last in re.findall(r"\b([A-Z])(\d+)(?: to [A-Z](\d+))?", ON_HOSTS):
        listed |= {f"{letter}{number}" for number in range(int(first), int(last or first) + 1)}
    assert listed == set(re.findall(r"^\| ([A-Z]\d+) ", read("docs/design/hazards.md"), re.MULTILINE))


def test_every_problem_code_has_a_row() -> None:
    codes = set()
    for section in read("docs/reference/problems.md").split("\n## "):
        if not section.startswith(("StatefulSets", "Retired codes")):
            codes.update(re.findall(r"^### (\S+)", section, re.MULTILINE))
    unlisted = set(codes)
    for pattern in re.findall("`(.+?)`", ON_HOSTS):
        matches = fnmatch.filter(codes, pattern)
        assert matches, f"{pattern} is not a problem code"
        unlisted.difference_update(matches)
    assert not unlisted, f"Add these codes to docs/design/safeguards.md: {sorted(unlisted)}"


def test_every_row_has_an_existing_test_or_a_reason() -> None:
    for answer in read_column(3):
        links = LINK.findall(answer)
        assert links or REASON.search(answer), answer
        for path, name in links:
            assert f"\ndef {name}(" in read(path), f"{path} has no {name}"
