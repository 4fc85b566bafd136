"""Every problem code is named by a test that needs no lab."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from tests.unit.interface import interface

TESTS = Path(__file__).parents[1]


def codes_in(source: str) -> set[str]:
    """Return the strings that may be codes: whole literals, and words in brackets, which is how a code is printed.

    Comments and docstrings do not count, and neither does a `Problem` that a test creates itself.
    """
    found, pending = set[str](), list[ast.AST]([ast.parse(source)])
    while pending:
        match node := pending.pop():
            case ast.Expr(value=ast.Constant()) | ast.Call(func=ast.Name(id="Problem")):
                pass
            case ast.Constant(value=str(text)):
                found.update([text, *re.findall(r"\[([a-z0-9-]+)\]", text)])
            case _:
                pending.extend(ast.iter_child_nodes(node))
    return found


def test_every_code_appears_in_a_test() -> None:
    codes = set(interface()["problem codes"])
    assert codes
    for directory in ("unit", "plugin"):
        for path in (TESTS / directory).rglob("test_*.py"):
            source = path.read_text(encoding="utf-8")
            if any(code in source for code in codes):  # parsing every file would take seconds
                codes -= codes_in(source)
    assert not codes, f"Provoke each of these problems in a test, and assert its code: {', '.join(sorted(codes))}"


@pytest.mark.parametrize(
    ("source", "counts"),
    [
        ("assert problem.code == 'a-b'", True),
        ("assert f'[a-b] {host}' in output", True),
        ("assert problem.code == 'a-b-c'", False),
        ("# 'a-b'", False),
        ("'''Reports [a-b].'''", False),
        ("require([Problem('a-b', '', '')])", False),
    ],
)
def test_a_mere_mention_does_not_count(source: str, counts: bool) -> None:
    assert ("a-b" in codes_in(source)) is counts
