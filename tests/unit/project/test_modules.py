"""Find what ruff and mypy cannot know about a module. CI runs this without the extras."""

import ast
import re
from importlib import import_module
from pathlib import Path

import pytest

pytestmark = pytest.mark.bare

PROJECT = Path(__file__).parents[3]
LIBRARY = sorted(PROJECT.glob("requorum/**/*.py"))
TAKES_A_PATTERN = re.compile(r"re\.(compile|search|match|fullmatch|split|findall|finditer|subn?)")


def test_every_module_can_be_imported() -> None:
    names = [".".join(path.relative_to(PROJECT).with_suffix("").parts) for path in LIBRARY if path.stem != "__main__"]
    assert len([import_module(name.removesuffix(".__init__")) for name in names]) > 200


def test_every_literal_pattern_compiles() -> None:
    """A pattern inside a function would otherwise fail only when a run reaches it."""
    patterns = [
        node.args[0].value
        for path in LIBRARY
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
        if isinstance(node, ast.Call) and node.args and isinstance(node.args[0], ast.Constant)
        if TAKES_A_PATTERN.fullmatch(ast.unparse(node.func))
    ]
    assert len([re.compile(pattern) for pattern in patterns]) > 100
