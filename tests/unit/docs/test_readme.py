"""What the README quotes from the runbook and from the benchmark is up to date."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

PROJECT = Path(__file__).parents[3]
README = (PROJECT / "README.md").read_text(encoding="utf-8")
PERFORMANCE = (PROJECT / "docs/performance.md").read_text(encoding="utf-8")


def cells_of(page: str, label: str) -> list[str]:
    """Return the other cells of the first table row that begins with this label."""
    row = next(line for line in page.splitlines() if line.startswith(f"| {label} |"))
    return row.strip("| ").split(" | ")[1:]


def published_times(section: str, table: str, row: str) -> dict[str, str]:
    """Return a row of the performance page by column, without the ratios."""
    titles = cells_of(section, table)
    cells = cells_of(section, row)
    return {title: cell.partition(" = ")[0] for title, cell in zip(titles, cells, strict=True)}


def test_the_step_is_a_whole_step_of_the_runbook() -> None:
    [step] = re.findall(r"```python\n(@step.*?)\n```", README, re.DOTALL)
    definitions = []
    for path in PROJECT.glob("runbook/test_*.py"):
        definitions += path.read_text(encoding="utf-8").rstrip().split("\n\n\n")
    assert step in definitions


@pytest.mark.parametrize("row", ["200 keys", "200 MB", "2 GB", "200 MB, bump", "2 GB, bump"])
def test_the_times_are_those_of_the_benchmark(row: str) -> None:
    published = published_times(PERFORMANCE, "Requorum / bare commands", row)
    expected = [published[title.lower()] for title in cells_of(README, "Data")]
    assert cells_of(README, row.replace(", bump", " with a revision bump")) == expected


def test_the_time_of_the_statefulset_is_that_of_its_benchmark() -> None:
    section = PERFORMANCE.partition("## Rebuilding a StatefulSet")[2]
    published = published_times(section, "Requorum / script", "200 MB")
    assert cells_of(README, "200 MB in a StatefulSet")[-1] == published["whole rebuild"]
