"""The ledger, in which each finished test has one line. A later line replaces an earlier one of the same test."""

import hashlib
import inspect
import json
import os
from collections.abc import Callable
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path
from typing import Literal

import pytest

PROJECT = Path(__file__).parents[2]
FILE = Path(os.environ.get("REQUORUM_LEDGER") or PROJECT / "reports/suite.jsonl").absolute()

Outcome = Literal["passed", "failed", "skipped"]


@dataclass(frozen=True)
class Result:
    """How one test ended."""

    test: str
    source: str
    """A hash of the test function. A test that has been edited runs again."""
    outcome: Outcome
    reason: str
    """Why it failed or was skipped."""
    seconds: float
    at: str
    commit: str
    entered: list[list[str]]
    """For each of its runs, the steps that were entered, such as `30 fence`."""
    changed: list[list[str]]
    """For each of its runs, the steps that changed something. Tests that agree here may be redundant."""


def append(result: Result) -> None:
    """Add a result. The line before it may be incomplete, so it begins a new one."""
    FILE.parent.mkdir(parents=True, exist_ok=True)
    with FILE.open("ab", buffering=0) as stream:
        stream.write(f"\n{json.dumps(asdict(result))}".encode())


def read_results(tests: list[pytest.Item]) -> dict[str, Result]:
    """Return the latest result of each of these tests, unless the test has been edited since."""
    latest = {}
    lines = FILE.read_text(encoding="utf-8").splitlines() if FILE.exists() else []
    for line in lines:
        try:
            result = Result(**json.loads(line))
        except json.JSONDecodeError:
            continue  # The writer was killed, and its test runs again.
        latest[result.test] = result

    results = {}
    for test in tests:
        if test.nodeid in latest and latest[test.nodeid].source == hash_source(test):
            results[test.nodeid] = latest[test.nodeid]
    return results


def hash_source(test: pytest.Item) -> str:
    assert isinstance(test, pytest.Function)
    return _hash_function(test.function)


@cache
def _hash_function(function: Callable[..., object]) -> str:
    return hashlib.sha256(inspect.getsource(function).encode()).hexdigest()[:12]
