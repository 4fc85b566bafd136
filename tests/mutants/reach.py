"""Run the tests on the unmutated code, and record which statements each one reaches.

A call before each statement records it. That is several times as fast as a tracer such as coverage.py.
"""

import ast
import importlib
import os
import pickle
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from tests.mutants.mutant import module_name, replace_function
from tests.mutants.processes import map_in_workers, run_in_child
from tests.mutants.scope import REPORTS, ROOT, digest, list_files, read
from tests.mutants.suite import Suite


@dataclass(frozen=True)
class Trace:
    """What one test does on the unmutated code."""

    test: str
    has_passed: bool
    seconds: float
    """How long the test takes if nothing is cached."""
    lines: dict[str, frozenset[int]]
    """The first lines of the statements that it reaches in the functions of each file."""

    @property
    def file(self) -> str:
        return self.test.partition("::")[0]


def trace_tests(suite: Suite, sources: Sequence[str], processes: int) -> list[Trace]:
    """Return a trace of every test. A file whose tests have passed runs again only if it or the code below it changes."""
    shared = [file for file in list_files(["requorum", "lab", "tests"]) if not Path(file).name.startswith("test_")]
    settings = [os.environ.get(name, "") for name in ("REQUORUM_SEED", "REQUORUM_EXAMPLES")]
    state = digest(sys.version, *settings, *sources, *(read(file) for file in shared if "/mutants/" not in file))
    tests_of_file = defaultdict(list)
    for test in suite.tests:
        tests_of_file[test.partition("::")[0]].append(test)
    recorder = _Recorder(sources)

    def trace_file(file: str) -> list[Trace]:
        tests = tests_of_file[file]
        key = digest(state, read(file), *tests)
        stored = REPORTS / "traces" / f"{file}.pickle"
        if stored.exists():
            stored_key, traces = pickle.loads(stored.read_bytes())
            if stored_key == key:
                return traces
        traces = run_in_child(partial(recorder.trace, suite, tests), patience=900)
        if len(traces) < len(tests):
            traces.append(Trace(tests[len(traces)], has_passed=False, seconds=0, lines={}))
        if all(trace.has_passed for trace in traces):
            stored.parent.mkdir(parents=True, exist_ok=True)
            stored.write_bytes(pickle.dumps((key, traces)))
        return traces

    traces = [trace for traces in map_in_workers(trace_file, tests_of_file, processes) for trace in traces]
    return sorted(traces, key=lambda trace: trace.test)


class _Recorder:
    def __init__(self, sources: Sequence[str]) -> None:
        self.reached: set[tuple[str, int]] = set()
        self.saved_seconds: dict[Any, float] = {}
        """The time that each cached result has saved the current test."""
        self._modules = {}
        for file in sources:
            importlib.import_module(module_name(file))
            tree = ast.parse(read(file))
            _add_probes(tree, file)
            code = compile(ast.fix_missing_locations(tree), str(ROOT / file), "exec", dont_inherit=True)
            self._modules[file] = (code, list(_list_functions(tree)))

    def trace(self, suite: Suite, tests: Sequence[str], parent: Connection) -> None:
        self._install()
        for test in tests:
            self.reached.clear()
            self.saved_seconds.clear()
            start = time.monotonic()
            has_passed = suite.passes(test)
            seconds = time.monotonic() - start + sum(self.saved_seconds.values())
            lines = defaultdict(set)
            for file, line in list(self.reached):
                lines[file].add(line)
            parent.send(Trace(test, has_passed, seconds, {file: frozenset(lines[file]) for file in lines}))

    def _install(self) -> None:
        for file, (code, functions) in self._modules.items():
            sys.modules[module_name(file)].__reach__ = self.reached.add
            for function in functions:
                replace_function(file, code, function)
        results = {}
        for module in [module for name, module in sys.modules.items() if name.startswith("tests.unit.")]:
            for name, value in list(vars(module).items()):
                if hasattr(type(value), "cache_info") and value.__module__.startswith("tests."):
                    setattr(module, name, _RecordedCache(value, self, results))


class _RecordedCache:
    """Stands in for a cached helper of the tests. A test that gets a cached result depends on the code that computed it."""

    def __init__(self, cached: Callable[..., Any], recorder: _Recorder, results: dict[Any, Any]) -> None:
        self._cached = cached
        self._recorder = recorder
        self._results = results

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cached, name)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        reached = self._recorder.reached
        earlier = set(reached)
        reached.clear()
        key = (self._cached, args, *kwargs.items())
        start = time.monotonic()
        try:
            return self._cached(*args, **kwargs)
        finally:
            if key in self._results:
                statements, seconds = self._results[key]
                self._recorder.saved_seconds.setdefault(key, seconds)
                reached.update(statements)
            else:
                self._results[key] = (set(reached), time.monotonic() - start)
                self._recorder.saved_seconds[key] = 0
            reached.update(earlier)


def _add_probes(tree: ast.Module, file: str) -> None:
    for node in list(ast.walk(tree)):
        if isinstance(node, ast.Module | ast.ClassDef):
            continue
        for field in ("body", "orelse", "finalbody"):
            block = getattr(node, field, None)
            if isinstance(block, list):
                probed = []
                for statement in block:
                    probe = ast.Call(ast.Name("__reach__", ast.Load()), [ast.Constant((file, statement.lineno))], [])
                    probed += [ast.copy_location(ast.Expr(probe), statement), statement]
                setattr(node, field, probed)


def _list_functions(parent: ast.Module | ast.ClassDef) -> Iterator[str]:
    for node in parent.body:
        if isinstance(node, ast.FunctionDef):
            yield node.name
        elif isinstance(node, ast.ClassDef):
            yield from (f"{node.name}.{name}" for name in _list_functions(node))
