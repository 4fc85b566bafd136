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


def test_the_step_is_a_whole_step_of_the_runbook() -> None:
    [step] = re.findall(r"```python\n(@step.*?)\n```", README, re.DOTALL)
    definitions = []
    for path in PROJECT.glob("runbook/test_*.py"):
        definitions += path.read_text(encoding="utf-8").rstrip().split("\n\n\n")
    assert step in definitions


@pytest.mark.parametrize("size", ["200 keys", "200 MB", "2 GB"])
def test_the_times_are_those_of_the_benchmark(size: str) -> None:
    column = cells_of(PERFORMANCE, "Requorum / bare commands").index(size)
    published = []
    for measurement in ("time without writes", "whole recovery"):
        cell = cells_of(PERFORMANCE, measurement)[column]
        [(requorum, bare_commands)] = re.findall(r"([\d.]+) / ([\d.]+) s", cell)
        published += [f"{requorum} s", f"{bare_commands} s"]
    assert cells_of(README, size) == published
