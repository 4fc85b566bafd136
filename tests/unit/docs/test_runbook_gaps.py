"""Wherever other steps can run between those of the numbered files, a comment names them and their files.

To regenerate the comments: python -m tests.unit.docs.test_runbook_gaps
"""

import ast
import re
import textwrap
from itertools import groupby, takewhile
from pathlib import Path

import pytest

from requorum.plugin.scheduling.ordering import list_step_files
from tests.unit.docs.shipped_steps import PROJECT, steps_in

RUNBOOK = PROJECT / "runbook"
NUMBERED_FILES = sorted(RUNBOOK.glob("test_[0-9]*.py"))
FILE_OF_STEP = {step.number: path for path in list_step_files(RUNBOOK) for step in steps_in(path)}
INTRODUCTION = "Next, only in special cases:"
COMMENT = re.compile(rf"\n\n# {INTRODUCTION}\n(?:#   .*\n)+")


def comment_after(number: float) -> str:
    """Return the comment for the gap after a step, with the blank lines before it. It is empty if there is no gap."""
    later = sorted(other for other in FILE_OF_STEP if other > number)
    gap = takewhile(lambda other: FILE_OF_STEP[other] not in NUMBERED_FILES, later)
    entries = []
    for path, steps in groupby(gap, FILE_OF_STEP.__getitem__):
        first, *rest = steps
        numbers = f"{first}-{rest[-1]}" if rest else str(first)
        entries.append(f"{path.parent.name}/{path.stem.removeprefix('test_')}({numbers})")
    if not entries:
        return ""
    # The space before a bracket is added after the wrapping, so that no entry is split.
    lines = textwrap.wrap(", ".join(entries), width=108, break_on_hyphens=False)
    return f"\n\n# {INTRODUCTION}\n" + "".join(f"#   {line.replace('(', ' (')}\n" for line in lines)


def regenerated_source(path: Path) -> str:
    source = COMMENT.sub("", path.read_text(encoding="utf-8"))
    lines = source.splitlines(keepends=True)
    functions = [node for node in ast.parse(source).body if isinstance(node, ast.FunctionDef)]
    step_functions = [function for function in functions if function.name.startswith("test_")]
    for function, step in zip(step_functions, steps_in(path), strict=True):
        lines[function.end_lineno - 1] += comment_after(step.number)
    return "".join(lines)


@pytest.mark.parametrize("path", NUMBERED_FILES, ids=lambda path: path.name)
def test_each_gap_has_its_comment(path: Path) -> None:
    assert path.read_text(encoding="utf-8") == regenerated_source(path), __doc__


if __name__ == "__main__":
    for numbered_file in NUMBERED_FILES:
        numbered_file.write_text(regenerated_source(numbered_file), encoding="utf-8")
