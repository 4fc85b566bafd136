"""Print the state of the whole suite, and record a run in which every test has had its turn.

Once the suite is complete, the ledger is put aside, so that the next run begins anew.
"""

import sys
from pathlib import Path

import pytest

from tests.whole_suite import ledger, record
from tests.whole_suite.summary import read_shipped_steps, summarize


class Collector:
    def __init__(self) -> None:
        self.tests: list[pytest.Item] = []

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self.tests = list(session.items)
        session.items.clear()  # pytest would list them.


def main(directory: Path, shipped: dict[str, list[str]], record_file: Path) -> int:
    collector = Collector()
    quiet = ["-qq", "-W", "ignore::pytest.PytestAssertRewriteWarning"]  # Reading the steps has imported some modules.
    code = pytest.main([str(directory), "--collect-only", *quiet], plugins=[collector])
    # The collector has emptied the list of tests, so pytest reports that it has collected none.
    if code not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED) or not collector.tests:
        print("Some tests could not be collected, so the state of the suite is unknown.")
        return 1

    results = ledger.read_results(collector.tests)
    summary = summarize([test.nodeid for test in collector.tests], results, shipped)
    print("\n".join(summary.lines))
    if len(results) == len(collector.tests):
        record.write(record.describe_run(list(results.values()), is_complete=summary.is_complete), record_file)
        print(f"This run has replaced the record in {record_file}. Commit that file.")
    if not summary.is_complete:
        print(f"The suite is NOT complete. `tox -e all` continues it. To begin anew, delete {ledger.FILE}.")
        return 1
    finished = ledger.FILE.replace(ledger.FILE.with_stem(f"{ledger.FILE.stem}-finished"))
    print(f"The suite is complete. Its results are in {finished}.")
    if any(result.outcome == "skipped" for result in results.values()):
        print(f"To run only the skipped tests again, rename that file to {ledger.FILE.name}.")
    return 0


if __name__ == "__main__":
    sys.exit(main(ledger.PROJECT / "tests", read_shipped_steps(), record.FILE))
