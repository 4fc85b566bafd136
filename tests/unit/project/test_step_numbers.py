"""A step's number only orders and labels it. The library knows a step by its name, its role or an argument of `@step`."""

import ast
import re
from pathlib import Path

import pytest

from requorum.hosts.plugin import postponing
from requorum.hosts.recovery.joins.emptied import LEARNING_STEP
from requorum.plugin import options
from requorum.plugin.scheduling.ordering import is_after, read_steps
from requorum.plugin.steps.definition import Step

PLACING = "requorum/plugin/site/placement.py"
"""It computes the number of a site's step."""
HOLDS_A_STEP = re.compile(r"step|plan|place|change|neighbour|definition|ATTRIBUTE", re.IGNORECASE)
LABELS_OR_ORDERS = {"str", "status_and_number", "Place", "PlannedStep", "StepReport"}
"""The functions and classes that may be given a step's number."""


def find_misuses(source: str) -> list[int]:
    """Return the lines that compare a step's number, compute with it, or hand it to a function that might."""
    lines = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call):
            operands = [] if ast.unparse(node.func) in LABELS_OR_ORDERS else [*node.args, *node.keywords]
        elif isinstance(node, (ast.Compare, ast.BinOp, ast.Match, ast.Subscript, ast.Assign)):
            operands = list(ast.iter_child_nodes(node))
        else:
            continue
        for operand in operands:
            value = operand.value if isinstance(operand, ast.keyword) else operand
            if isinstance(value, ast.Attribute) and value.attr == "number" and HOLDS_A_STEP.search(ast.unparse(value)):
                lines.append(value.lineno)
    return lines


@pytest.mark.parametrize(
    ("source", "is_misuse"),
    [
        ("step.number < 50", True),
        ("step.number in FENCING", True),
        ("isinstance(planned.number, int)", True),
        ("find_late_hosts(run, number=step.number)", True),
        ("SUBJECTS[step.number]", True),
        ("number = step.number", True),
        ("f'Step {step.number}'", False),
        ("sorted(steps, key=lambda step: step.number)", False),
        ("entry.number > after", False),
    ],
)
def test_a_misuse_is_recognized(source: str, is_misuse: bool) -> None:
    assert bool(find_misuses(source)) == is_misuse


def test_no_code_branches_on_the_number_of_a_step() -> None:
    misuses = []
    for folder in ("requorum", "runbook", "checks"):
        for path in (options.PROJECT / folder).rglob("*.py"):
            source = path.read_text()
            if ".number" in source and path != options.PROJECT / PLACING:
                misuses += [f"{path}:{line}" for line in find_misuses(source)]
    assert misuses == []


def test_the_steps_that_postponing_names_exist() -> None:
    names = set(re.findall(r'"(test_\w+)"', Path(postponing.__file__).read_text()))
    assert names
    assert names <= set(read_steps(options.RUNBOOK))


def test_the_joins_begin_right_after_the_step_that_learns() -> None:
    steps = sorted(read_steps(options.RUNBOOK).values(), key=lambda step: step.position)
    assert next(step.name for step in steps if is_after(step, LEARNING_STEP)) == "test_move_data_aside"


def test_a_site_step_follows_the_shipped_step_with_its_number() -> None:
    shipped = read_steps(options.RUNBOOK)[LEARNING_STEP]
    site = Step(shipped.number, "Notify", shipped.on, shipped.when, parallel=False, destructive=False, blocks=True)
    assert is_after(site, LEARNING_STEP)
    assert not is_after(shipped, LEARNING_STEP)
