"""`tox -e own-etcd` refuses a bad directory and a member of another version, and reports only what has run."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from lab import LabError, binaries
from tests import own_etcd


@pytest.fixture
def programs(tmp_path):
    for name, word in (("etcd", "Version"), ("etcdctl", "version"), ("etcdutl", "version")):
        (tmp_path / name).write_text(f"#!/bin/sh\necho {name} {word}: 3.6.14\n")
        (tmp_path / name).chmod(0o755)
    return tmp_path


def test_the_version_is_read(programs):
    assert own_etcd.read_version(programs) == "3.6.14"


def test_a_program_is_not_taken_for_its_directory(programs):
    with pytest.raises(LabError, match="etcd is not a directory"):
        own_etcd.read_version(programs / "etcd")


@pytest.mark.parametrize(
    ("spoil", "message"),
    [
        (lambda path: path.unlink(), "has no etcdutl"),
        (lambda path: path.chmod(0o644), "does not run on this machine: Permission denied"),
        (lambda path: path.write_bytes(b"\x7fELF"), "does not run on this machine: Exec format error"),
        (lambda path: path.write_text("#!/bin/sh\n"), "is not etcdutl"),
        (lambda path: path.write_text("#!/bin/sh\necho etcdutl version: 3.5.30"), "etcdctl 3.6.14, etcdutl 3.5.30"),
    ],
)
def test_a_bad_program_is_refused(programs, spoil, message):
    spoil(programs / "etcdutl")
    with pytest.raises(LabError, match=message):
        own_etcd.read_version(programs)


def test_a_member_of_another_version_is_refused(programs):
    members = [Mock(address="etcd-0", version=lambda: "3.6.14"), Mock(address="etcd-1", version=lambda: "3.6.1")]
    with pytest.raises(LabError, match=r"etcd-1 runs etcd 3\.6\.1, not 3\.6\.14"):
        binaries.verify_members(str(programs), members)


@pytest.mark.parametrize(
    ("phase", "outcome", "expected"),
    [
        ("call", "passed", "passed"),
        ("setup", "passed", "not run"),
        ("setup", "skipped", "skipped"),
        ("teardown", "failed", "failed"),
    ],
)
def test_a_subject_passes_only_if_all_its_tests_do(phase, outcome, expected):
    summary = own_etcd.Summary("3.6.14")
    for name, when, result in (("first", "call", "passed"), ("second", phase, outcome)):
        report = SimpleNamespace(nodeid=f"tests/a.py::{name}", when=when, outcome=result, passed=result == "passed")
        summary.pytest_itemcollected(report)
        summary.pytest_runtest_logreport(report)
    assert summary.find_worst_outcome("a.py") == expected
    session = SimpleNamespace(exitstatus=pytest.ExitCode.OK)
    summary.pytest_sessionfinish(session)
    assert bool(session.exitstatus) == (outcome == "skipped")
