"""A start tells an exit of etcd from a timeout. The hosts are fakes, and the executor is real."""

from types import SimpleNamespace

import pytest

from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.start.fixture import Starter
from requorum.remote import Result
from requorum.run.executor import ChangeStoppedError, Executor
from requorum.run.verdict import Verdict
from tests.unit.builders import name, names, stopped

REASON = "etcd exited with this error:\npanic: invalid page type"
DONE = Result("", 0, "requorum: done\n", "", 0)
EXITED = Result("", 1, "", f"{REASON}\nrequorum: etcd has exited\n", 0)
TIMED_OUT = Result("", 1, "", "etcd did not become ready.\nrequorum: the change did not take effect\n", 0)


class FakeShell:
    def __init__(self, results):
        self.results = list(results)

    def run(self, script, **options):
        return self.results.pop(0)


@pytest.fixture
def await_quorum(tmp_path, monkeypatch):
    """Return a function that waits for two members, given the results of each host's waits. Only the second was started."""
    monkeypatch.setattr(Starter, "_explain_exits", lambda starter, executor, exits: list(exits.items()))
    monkeypatch.setattr(Starter, "_explain_timeout", lambda starter, executor: [])
    hosts = {name(number): SimpleNamespace(name=name(number), surveyed=stopped(number)) for number in (0, 1)}
    diagnosis = HostDiagnosis(Verdict.RESTARTABLE, (), members=names(0, 1), to_start=names(1), down=True)
    cluster = SimpleNamespace(diagnosis=diagnosis, member=hosts.get, run=SimpleNamespace(model=None, surveyor=None))
    journal = SimpleNamespace(add=lambda record: None, path=tmp_path / "journal")

    def wait(running, started):
        shells = {name(0): FakeShell(running), name(1): FakeShell(started)}
        starter = Starter(cluster)
        starter._started_at[name(1)] = 0
        return starter.await_quorum(Executor(shells, journal, "start", model=None, alive=lambda: True))

    return wait


def test_an_exit_is_explained_with_the_reason_from_the_service_log(await_quorum):
    assert await_quorum(running=[], started=[EXITED]) == [(name(1), REASON)]


def test_a_timeout_is_blamed_on_a_member_that_has_exited_since_its_start(await_quorum):
    assert await_quorum(running=[TIMED_OUT], started=[DONE, EXITED]) == [(name(1), REASON)]


def test_a_timeout_without_a_cause_is_raised(await_quorum):
    with pytest.raises(ChangeStoppedError, match="exit 1: etcd did not become ready"):
        await_quorum(running=[], started=[TIMED_OUT, DONE])


def test_the_exit_of_a_member_that_was_not_started_is_raised(await_quorum):
    with pytest.raises(ChangeStoppedError, match=f"exit 1: {REASON}"):
        await_quorum(running=[EXITED], started=[DONE, DONE])
