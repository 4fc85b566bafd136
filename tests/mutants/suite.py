"""Collect the quick tests once, and run any of them in any order."""

from collections.abc import Callable, Sequence

import hypothesis
import pytest

_OPTIONS = ("-qq", "--no-header", "--no-summary", "--tb=no", "--assert=plain", "--capture=sys")


class Suite:
    """A pytest plugin that hands the collected tests to a function, instead of running them."""

    def __init__(self, use: Callable[[Suite], None]) -> None:
        self._use = use
        self._has_failed = False
        self.tests: dict[str, pytest.Item] = {}
        self.errors: list[str] = []

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self.errors.append(report.longreprtext)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._has_failed |= report.failed

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        self.tests = {test.nodeid: test for test in session.items}
        if not self.errors:
            self._use(self)
        return True

    def passes(self, name: str) -> bool:
        test = self.tests[name]
        self._has_failed = False
        # With a parent as the next item, pytest keeps the fixtures of the session and tears down all others.
        test.ihook.pytest_runtest_protocol(item=test, nextitem=test.session)
        return not self._has_failed


def collect(files: Sequence[str], use: Callable[[Suite], None], *, with_hypothesis: bool) -> list[str]:
    """Call `use` with the tests of these files, unless they cannot be collected. Return the errors of the collection."""
    # Shrinking a failure takes many times as long as finding it, and nobody reads the example.
    hypothesis.settings.register_profile("mutants", phases=[hypothesis.Phase.explicit, hypothesis.Phase.generate])
    hypothesis.settings.load_profile("mutants")
    suite = Suite(use)
    markers = "quick or slow" if with_hypothesis else "(quick or slow) and not hypothesis"
    status = pytest.main([*_OPTIONS, "-m", markers, *files], plugins=[suite])
    # A failed test is no error of the collection. `use` has already seen it.
    if status not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED):
        return suite.errors or [f"pytest has ended with {status!r}."]
    return suite.errors
