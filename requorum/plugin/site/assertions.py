"""Describe a failed `assert` of site code by its source and its values.

pytest's own explanation prints every object on the way, such as the whole environment for `os.environ.get(name)`.
"""

import ast
import linecache
import traceback
from collections.abc import Mapping
from contextlib import suppress
from pathlib import PurePath

from requorum.common.environment_secrets import hide_environment
from requorum.plugin.steps.assertions import asserted_values, assertion_message, without_contents


def describe_assertion(error: AssertionError) -> str:
    """Return the author's message if there is one. Otherwise return what was asserted, and its values."""
    *_, (frame, line) = traceback.walk_tb(error.__traceback__)
    statement = _find_assert(frame.f_code.co_filename, line)
    if statement is None or statement.msg:
        return assertion_message(error)
    test = statement.test
    values = asserted_values(error).partition("\n  \n")[0]  # pytest goes on to quote the text around a match
    if not values:  # pytest has not rewritten this file
        result = f"`{ast.unparse(test)}` is false"
    elif isinstance(test, (ast.Compare, ast.BoolOp)):
        result = f"`{ast.unparse(test)}` is false: {values}"
    elif isinstance(test, ast.UnaryOp) and isinstance(test.op, ast.Not):
        result = f"`{ast.unparse(test.operand)}` is {values.removeprefix('not ')}"
    else:
        result = f"`{ast.unparse(test)}` is {values}"
    return "\n".join([result, *_describe_arguments(test, {**frame.f_globals, **frame.f_locals})])


def _find_assert(file: str, line: int) -> ast.Assert | None:
    with suppress(SyntaxError):  # the file was edited during the run
        for node in ast.walk(ast.parse("".join(linecache.getlines(file)))):
            if isinstance(node, ast.Assert) and node.lineno <= line <= (node.end_lineno or 0):
                return node
    return None


def _describe_arguments(test: ast.expr, variables: Mapping[str, object]) -> list[str]:
    """Return the simple variables that the calls in an expression use. One that looks like a secret is hidden."""
    lines = {}
    for call in (node for node in ast.walk(test) if isinstance(node, ast.Call)):
        for name in (node.id for node in ast.walk(call) if isinstance(node, ast.Name)):
            value = variables.get(name)
            if isinstance(value, (str, int, float, PurePath)):
                shown = hide_environment(without_contents(repr(value)), {name: str(value)})
                lines[name] = f"where {name} = {shown}"
    return list(lines.values())
