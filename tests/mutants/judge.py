"""Run the tests on one mutant.

Invariant: a mutant is killed only by a test that fails with it and passes without it, each time alone in a new process.
"""

import os
import pickle
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from multiprocessing.connection import Connection

from tests.mutants.mutant import Mutant, replace_function, replace_on_import
from tests.mutants.order import find_reaching, find_users, order_tests, take_affordable
from tests.mutants.processes import run_in_child
from tests.mutants.reach import Trace
from tests.mutants.report import KILLED, SURVIVED, TIMED_OUT, Result
from tests.mutants.scope import read
from tests.mutants.suite import Suite, collect

IMPORT = "the import"
"""Stands for the killer if the tests cannot be collected with the mutant."""


class Judge:
    def __init__(self, suite: Suite, traces: Sequence[Trace], budget: float) -> None:
        self._suite = suite
        self._traces = traces
        self._budget = budget
        self._seconds = {trace.test: trace.seconds for trace in traces}
        self._killers: dict[str, set[str]] = defaultdict(set)

    def judge(self, mutant: Mutant) -> Result:
        start = time.monotonic()
        needs_import = mutant.statement is None or not _can_replace_function(mutant)
        reaching = find_users(mutant, self._traces) if needs_import else find_reaching(mutant, self._traces)
        tests = take_affordable(order_tests(mutant.file, reaching, self._killers[mutant.file]), self._budget)
        killer = None
        try:
            killer = self._find_killer(mutant, tests, needs_import)
            status = KILLED if killer else SURVIVED
        except TimeoutError:
            status = TIMED_OUT
        if killer:
            self._killers[mutant.file].add(killer)
        return Result(
            name=mutant.name,
            file=mutant.file,
            line=mutant.line,
            kind=mutant.kind,
            diff=mutant.diff,
            status=status,
            killer=killer,
            reaching_tests=len(reaching),
            chosen_tests=len(tests),
            seconds=round(time.monotonic() - start, 2),
        )

    def _find_killer(self, mutant: Mutant, tests: list[str], needs_import: bool) -> str | None:
        unmutated = replace(mutant, source=read(mutant.file))
        while tests:
            failed = self._find_failure(mutant, tests, needs_import)
            if failed is None:
                return None
            if failed == IMPORT:
                if self._find_failure(unmutated, tests[:1], needs_import) == IMPORT:
                    raise RuntimeError("The unmutated code cannot be imported in a new process.")
                return IMPORT
            fails_alone = failed == tests[0] or self._find_failure(mutant, [failed], needs_import) == failed
            if fails_alone and self._find_failure(unmutated, [failed], needs_import) is None:
                return failed
            tests = tests[tests.index(failed) + 1 :]
        return None

    def _find_failure(self, mutant: Mutant, tests: Sequence[str], needs_import: bool) -> str | None:
        work = partial(_run_in_fork, mutant, tests, self._suite)
        if needs_import:
            work = partial(_start_python, mutant, tests)
        patience = 60 + 20 * max(self._seconds[test] for test in tests)
        messages = run_in_child(work, patience)
        if not messages:
            raise RuntimeError(f"The tests did not start for {mutant.name}.")
        return messages[-1]


def _can_replace_function(mutant: Mutant) -> bool:
    return replace_function(mutant.file, mutant.compile(), mutant.owner, dry_run=True)


def _run_tests(tests: Sequence[str], parent: Connection, suite: Suite) -> None:
    """Send the name of each test before it begins. The last message is the one that has failed, or None."""
    for test in tests:
        parent.send(test)
        if not suite.passes(test):
            return
    parent.send(None)


def _run_in_fork(mutant: Mutant, tests: Sequence[str], suite: Suite, parent: Connection) -> None:
    replace_function(mutant.file, mutant.compile(), mutant.owner)
    _run_tests(tests, parent, suite)


def _start_python(mutant: Mutant, tests: Sequence[str], parent: Connection) -> None:
    """Replace this process with one that has imported nothing yet."""
    with tempfile.TemporaryFile() as task:
        pickle.dump((mutant, tests, parent.fileno()), task)
        task.seek(0)
        os.dup2(task.fileno(), 0)
        os.set_inheritable(parent.fileno(), True)
        os.execv(sys.executable, [sys.executable, "-m", __name__])


def _run_after_import() -> None:
    mutant, tests, descriptor = pickle.load(sys.stdin.buffer)
    parent = Connection(descriptor, readable=False)
    os.set_inheritable(descriptor, False)
    replace_on_import(mutant)
    files = sorted({test.partition("::")[0] for test in tests})

    def run(suite: Suite) -> None:
        # A mutated table can change the parameters of a test, and thus its name.
        _run_tests([test for test in tests if test in suite.tests], parent, suite)

    if collect(files, run, with_hypothesis=True):
        parent.send(IMPORT)
    os._exit(0)


if __name__ == "__main__":
    _run_after_import()
