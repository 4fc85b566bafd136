"""docs/reference/steps.md lists the steps and checks as they are declared.

To regenerate its tables: python -m tests.unit.docs.test_step_table
"""

from __future__ import annotations

import ast
import inspect
import re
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


def runbook_table() -> str:
    """Site steps refer to the names and situations of the steps for hosts. The other deployments take no site steps."""
    names = names_of("runbook")
    rows = [f"| {step.number} | `{names[step.number]}` | {WHEN[step.when]} |\n" for step in steps_of("runbook")]
    return "".join(["| Number | Name | When |\n", "|---|---|---|\n", *rows])


def checks_table() -> str:
    names = names_of("checks")
    rows = [f"| {step.number} | `{names[step.number]}` | {step.title} |\n" for step in steps_of("checks")]
    return "".join(["| Number | Name | Title |\n", "|---|---|---|\n", *rows])


def regenerated_page() -> str:
    tables = [runbook_table(), checks_table()]
    page = re.sub(
        r"^\| Number \|.*\n(?:\|.*\n)*", lambda _: tables.pop(0), PAGE.read_text(encoding="utf-8"), flags=re.M
    )
    assert not tables, "The page needs both tables."
    return page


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
def test_a_file_lists_its_steps_in_order_and_imports_only_the_api(path: Path) -> None:
    numbers = [step.number for step in steps_in(path)]
    assert numbers == sorted(numbers)
    nodes = list(ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
    imported = {node.module for node in nodes if isinstance(node, ast.ImportFrom)}
    imported |= {alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    own_api = "requorum.api" if path.parent.parent == PROJECT else f"requorum.{path.parent.name}.api"
    assert {name for name in imported if name.partition(".")[0] not in sys.stdlib_module_names} == {own_api}


if __name__ == "__main__":
    PAGE.write_text(regenerated_page(), encoding="utf-8")
