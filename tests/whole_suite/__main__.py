"""Print the state of the whole suite. Once it is complete, put the ledger aside, so that the next run begins anew."""

import sys

import pytest

from tests.whole_suite import ledger
lazy from tests.whole_suite.summary import read_shipped_steps, summarize


class Collector:
    def __init__(self) -> None:
        self.tests: list[pytest.Item] = []

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self.tests = list(session.items)
        session.items.clear()  # pytest would list them.


def main() -> int:
    collector = Collector()
    code = pytest.main([str(ledger.PROJECT / "tests"), "--collect-only", "-qq"], plugins=[collector])
    if code != pytest.ExitCode.OK:
        print("Some tests could not be collected, so the state of the suite is unknown.")
        return 1

    results = ledger.read_results(collector.tests)
    summary = summarize([test.nodeid for test in collector.tests], results, read_shipped_steps())
    print("\n".join(summary.lines))
    if not summary.is_complete:
        print(f"The suite is NOT complete. `tox -e all` continues it. To begin anew, delete {ledger.FILE}.")
        return 1
    finished = ledger.FILE.replace(ledger.FILE.with_stem(f"{ledger.FILE.stem}-finished"))
    print(f"The suite is complete. Its results are in {finished}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
