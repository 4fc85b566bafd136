"""The action of a site step as one change.

Its body is arbitrary Python, which cannot be simulated. So a plan never enters it and lists its source instead, and a
recovery journals the whole body as a change, whatever it does.
"""

import ast
import hashlib
import inspect
import linecache
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path, PurePath
from types import FrameType

from requorum.audit.journal.records import SITE_ACTION, ChangeEnded, ChangeIntended, ChangeResult, ChangeValues
from requorum.common.shell import quote
from requorum.plugin.site.errors import is_site_file, redact_site_text
from requorum.remote.testinfra import TestinfraHost
from requorum.run.base_run import BaseRun
from requorum.run.executor import OrphanedError

_COMMAND_POSITION = {"run": 0, "run_test": 0, "check_output": 0, "run_expect": 1}
"""The methods of `host` that run a command, and which argument the command is."""
_INERT_NODES = (ast.Constant, ast.JoinedStr, ast.FormattedValue, ast.BinOp, ast.operator, ast.Tuple, ast.Load)
_INERT_ATTRIBUTES = ("name", "backend", "hostname")
_INERT_VALUES = (str, int, float, PurePath, TestinfraHost)


class SiteAction:
    """Journals the action that site code is entering. Create it while the `with` statement is on the call stack."""

    def __init__(self, run: BaseRun, step: str, host: str, text: str) -> None:
        self._run, self._step, self._host = run, step, host
        listing = _list_body(inspect.currentframe(), run.inventory.steps)
        source = redact_site_text("\n".join([text, *(f"  {line}" for line in listing)]))
        self._shown = f"site action: {source}"
        self._compared = ChangeValues(SITE_ACTION, {"source": source})
        self._identity = hashlib.sha256(step.encode()).hexdigest()[:12]

    def begin(self) -> None:
        """Journal the intent. Raises OrphanedError and JournalError, like the executor."""
        if not self._run.has_controller():
            raise OrphanedError("This worker has lost its controller. It makes no further changes.")
        self._run.journal.add(
            ChangeIntended(self._step, self._host, self._identity, self._shown, compared=self._compared)
        )

    def end(self, result: ChangeResult, detail: str = "") -> None:
        """Journal the result. Raises JournalError."""
        self._run.journal.add(
            ChangeEnded(self._step, self._host, self._identity, self._shown, result, detail, compared=self._compared)
        )


def _list_body(frame: FrameType | None, directories: Sequence[Path]) -> Iterator[str]:
    """Yield the body of each `with` statement that site code is entering. A context manager may wrap `action`."""
    while frame is not None:
        file = frame.f_code.co_filename
        if is_site_file(file, directories):
            yield f"# {file}:{frame.f_lineno}"
            source = "".join(linecache.getlines(file))
            if statement := _with_statement(source, frame.f_lineno):
                names = {**frame.f_globals, **frame.f_locals}
                for node in statement.body:
                    yield from textwrap.dedent(ast.get_source_segment(source, node, padded=True) or "").splitlines()
                yield from (f"# command: {command}" for command in _commands(statement, names))
                yield from _list_helpers(statement.body, names, directories, set())
        frame = frame.f_back


def _with_statement(source: str, line: int) -> ast.With | None:
    with suppress(SyntaxError):  # the file was edited during the run
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.With) and node.lineno <= line <= (node.items[-1].context_expr.end_lineno or 0):
                return node
    return None


def _list_helpers(
    body: Sequence[ast.AST], names: Mapping[str, object], directories: Sequence[Path], seen: set[object]
) -> Iterator[str]:
    """Yield the source of the site's own functions that `body` calls by name, directly or through each other."""
    for call in (node.func for part in body for node in ast.walk(part) if isinstance(node, ast.Call)):
        called = names.get(call.id) if isinstance(call, ast.Name) else None
        if isinstance(call, ast.Attribute) and isinstance(call.value, ast.Name):
            module = names.get(call.value.id)
            called = vars(module).get(call.attr) if inspect.ismodule(module) else None
        function = inspect.unwrap(called) if inspect.isfunction(called) else None
        if function is None or function in seen or not is_site_file(function.__code__.co_filename, directories):
            continue
        seen.add(function)
        with suppress(OSError, SyntaxError):
            source = textwrap.dedent(inspect.getsource(function))
            yield f"# {function.__code__.co_filename}:{function.__code__.co_firstlineno}"
            yield from source.splitlines()
            yield from _list_helpers([ast.parse(source)], function.__globals__, directories, seen)


def _commands(statement: ast.With, names: Mapping[str, object]) -> Iterator[str]:
    """Yield the commands for `host` with their variables filled in, where that needs no site code to run."""
    nodes = list(ast.walk(statement))
    assigned = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
    known = {name: value for name, value in names.items() if isinstance(value, _INERT_VALUES) and name not in assigned}
    for call in sorted((node for node in nodes if isinstance(node, ast.Call)), key=lambda node: node.lineno):
        match call.func:
            case ast.Attribute(ast.Name(receiver), method) if method in _COMMAND_POSITION:
                arguments = call.args[_COMMAND_POSITION[method] :]
            case _:
                continue
        is_literal = len(arguments) == 1 and isinstance(arguments[0], ast.Constant)  # the source already shows it
        if (
            is_literal
            or not isinstance(known.get(receiver), TestinfraHost)
            or not all(_is_inert(a, known) for a in arguments)
        ):
            continue
        with suppress(TypeError, ValueError, AttributeError, ArithmeticError):
            command, *values = (eval(compile(ast.Expression(a), "", "eval"), dict(known)) for a in arguments)
            yield command % tuple(quote(str(value)) for value in values) if values else str(command)


def _is_inert(expression: ast.expr, known: Mapping[str, object]) -> bool:
    """Return whether an expression only combines constants and known values, so that evaluating it has no effect."""
    return all(
        isinstance(node, _INERT_NODES)
        or (isinstance(node, ast.Name) and node.id in known)
        or (isinstance(node, ast.Attribute) and node.attr in _INERT_ATTRIBUTES)
        for node in ast.walk(expression)
    )
