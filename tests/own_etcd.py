"""Rehearse each kind of recovery once with your own etcd programs. Further arguments go to pytest."""

import argparse
import os
import re
import sys
from pathlib import Path

import pytest

from lab import LabError, requirements
from lab.shell import run

PROJECT = Path(__file__).parents[1]

TESTS = {
    "a recovery without a bump": "rehearsal/recovery/test_recovery.py::test_the_survivor_was_rebooted_and_serves_no_clients",
    "a recovery with a bump": "rehearsal/recovery/test_comparisons.py::test_hashes_are_enough",
    "a power loss under load": (
        "rehearsal/recovery/test_writes_under_load.py::test_all_hosts_lose_power_and_two_come_back_empty"
    ),
    "a restore": "rehearsal/backups/test_restore.py::test_backup_total_loss_and_restore",
    "a salvage": "rehearsal/backups/test_salvage.py::test_cluster_without_a_database_is_salvaged_from_a_backup_and_its_wal",
    "a data-only recovery": "rehearsal/launchers/test_data_only.py::test_lost_quorum_at_first_contact",
    "a StatefulSet's rebuild": "rehearsal/statefulset/test_recovery.py::test_a_replacement_and_a_rebuild",
    "a kubeadm recovery": "rehearsal/kubernetes/test_kubeadm.py::test_two_of_three_nodes_lose_power_and_data_under_load",
    "the data-only fence": "real_etcd/test_data_fence.py",
    "the guard of an emptied host": "real_etcd/test_guard.py",
    "the comparison with a copy by hashes": "real_etcd/test_copy_comparison.py",
    "the hashes after a bump": "real_etcd/test_bump_hashes.py",
    "a joiner's first WAL": "real_etcd/test_learner_files.py",
}
"""The tests of each subject, relative to `tests/`."""

_VERSION_ARGUMENTS = {"etcd": "--version", "etcdctl": "version", "etcdutl": "version"}


def read_version(directory: Path) -> str:
    """Return the version of the etcd, etcdctl and etcdutl in a directory.

    Raises:
        LabError: a program is missing or does not run, or their versions differ.
    """
    if not directory.is_dir():
        raise LabError(f"{directory} is not a directory")
    versions = {}
    for name, argument in _VERSION_ARGUMENTS.items():
        program = directory / name
        if not program.is_file():
            raise LabError(f"{directory} has no {name}; it needs etcd, etcdctl and etcdutl of 3.5 or later")
        try:
            output = run([str(program), argument], extra_environment={"ETCDCTL_API": "3"}).stdout
        except OSError as error:
            raise LabError(f"{program} does not run on this machine: {error.strerror}") from error
        match = re.match(rf"{name} [Vv]ersion: (\S+)", output)
        if not match:
            raise LabError(f"{program} is not {name}: it reports its version as {output[:80]!r}")
        versions[name] = match[1]
    if len(set(versions.values())) > 1:
        listed = ", ".join(f"{name} {version}" for name, version in versions.items())
        raise LabError(f"the programs in {directory} have different versions: {listed}")
    return versions["etcd"]


class Summary:
    """A pytest plugin that prints the result of each subject. A skipped test fails the session."""

    def __init__(self, version: str) -> None:
        self._version = version
        self._outcomes: dict[str, str] = {}

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        self._outcomes[item.nodeid] = "not run"

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" or not report.passed:
            self._outcomes[report.nodeid] = report.outcome

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.OK and "skipped" in self._outcomes.values():
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        terminalreporter.section(f"etcd {self._version}")
        for subject, tests in TESTS.items():
            terminalreporter.write_line(f"{self.find_worst_outcome(tests):<8} {subject}")

    def find_worst_outcome(self, tests: str) -> str:
        outcomes = {outcome for name, outcome in self._outcomes.items() if name.startswith(f"tests/{tests}")}
        return min(outcomes, key=["failed", "skipped", "not run", "passed"].index, default="not run")


def main() -> int:
    parser = argparse.ArgumentParser(prog="tox -e own-etcd --", description=__doc__)
    parser.add_argument("--check", action="store_true", help="only check the directory")
    parser.add_argument("directory", metavar="DIRECTORY", type=Path, help="contains etcd, etcdctl and etcdutl")
    arguments, pytest_arguments = parser.parse_known_args()
    directory = arguments.directory.resolve()
    try:
        version = read_version(directory)
    except LabError as error:
        parser.error(str(error))
    if arguments.check:
        return 0
    if reason := requirements.missing():
        parser.error(reason)
    os.environ["REQUORUM_ETCD"] = str(directory)
    paths = [str(PROJECT / "tests" / tests) for tests in TESTS.values()]
    return pytest.main(["--strict-markers", "-rfEs", *paths, *pytest_arguments], plugins=[Summary(version)])


if __name__ == "__main__":
    sys.exit(main())
