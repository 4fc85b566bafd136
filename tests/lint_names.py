"""Reject the names `one` and `found`, which do not say what they hold. ruff has no rule for that.

`found` may stand beside `expected`, as in an error.
"""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

SOURCES = ("requorum", "runbook", "checks", "lab", "bench", "conftest.py")
VAGUE_NAMES = ("one", "found")


def find_vague_names(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line and the name of each vague variable, argument or function."""
    # The fields of classes are left out, because journals and markers store some of them.
    allowed: set[ast.AST] = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ClassDef):
            allowed.update(field.target for field in node.body if isinstance(field, ast.AnnAssign))
        elif isinstance(node, ast.FunctionDef):
            arguments = {argument.arg: argument for argument in (*node.args.args, *node.args.kwonlyargs)}
            if "found" in arguments and "expected" in arguments:
                allowed.add(arguments["found"])
        name = _name_bound_by(node)
        if name in VAGUE_NAMES and node not in allowed and not _is_property(node):
            yield node.lineno, name


def _name_bound_by(node: ast.AST) -> str | None:
    if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        return node.id
    if isinstance(node, ast.arg):
        return node.arg
    if isinstance(node, (ast.FunctionDef, ast.ExceptHandler, ast.MatchAs)):
        return node.name
    return None


def _is_property(node: ast.AST) -> bool:
    return isinstance(node, ast.FunctionDef) and "property" in map(ast.unparse, node.decorator_list)


def main() -> int:
    project = Path(__file__).parents[1]
    exit_code = 0
    for source in SOURCES:
        for path in sorted(project.glob(source if source.endswith(".py") else f"{source}/**/*.py")):
            for line, name in find_vague_names(path.read_text(encoding="utf-8")):
                print(f"{path.relative_to(project)}:{line}: Name `{name}` after what it holds.")
                exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
