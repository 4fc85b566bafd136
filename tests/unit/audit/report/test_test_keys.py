"""Requorum's own test keys are journaled and listed, but do not count as changes."""

from functools import partial
from types import SimpleNamespace

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import ProbeWritten, StepBegan, WaitBegan
from requorum.audit.report.allure import write_results
from requorum.audit.report.html import render_page
from requorum.audit.report.model import WaitReport
from requorum.common.times import between
from requorum.etcd.bump import DatabaseBump
from requorum.hosts.procedures.bump.changes import StageBump
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.survey.comparisons.hashes import SMALL_BYTES
from requorum.remote import RemoteError, Result
from requorum.run.base_run import BaseRun
from requorum.run.executor import Executor
from requorum.statefulset.fixture import StatefulSet
from tests.unit.audit.journals import SURVIVOR, opening, phase, planned, step, step_id
from tests.unit.builders import facts

STEP, KEY = step_id(41, SURVIVOR), "requorum/probe/etcd-0"
TITLE = f"Write and delete the test key {KEY}"
ATTEMPT = ProbeWritten(STEP, SURVIVOR, KEY, "unknown")
SUCCESS = ProbeWritten(STEP, SURVIVOR, KEY, "done")


def verifying(*records):
    yield 0, StepBegan(STEP, SURVIVOR)
    yield from phase(STEP, SURVIVOR, "postcondition", "it accepts writes", [(1, record) for record in records])


def test_a_write_is_shown_in_both_reports(report_of, tmp_path):
    report = report_of(opening(), [(0, planned())], step(40, SURVIVOR), verifying(ATTEMPT, SUCCESS))
    assert report.listed_changes[:-1] == report.effective_changes
    assert TITLE in render_page(report).partition('<section id="changes">')[2].partition("</section>")[0]
    results = tmp_path / "results"
    results.mkdir()
    write_results(report, results)
    assert sum(f"{TITLE}: done" in path.read_text() for path in results.glob("*-result.json")) == 1


def test_a_write_without_a_result_is_listed_but_is_no_change(report_of):
    report = report_of(opening(), [(0, planned())], verifying(ATTEMPT))
    assert [(write.title, write.result) for write in report.listed_changes] == [(TITLE, "unknown")]
    assert report.changes == report.unknown_changes == ()
    assert not any(step.changes for step in report.steps)


def test_attempts_are_one_write_and_do_not_end_the_wait(report_of):
    wait = WaitBegan(STEP, SURVIVOR, "a write", 30)
    report = report_of(opening(), [(0, planned())], verifying(ATTEMPT, wait, ATTEMPT, SUCCESS, ATTEMPT, SUCCESS))
    assert [write.result for write in report.listed_changes] == ["done", "done"]
    [waited] = [event for step in report.steps for event in step.all_events if isinstance(event, WaitReport)]
    assert between(waited.began, waited.until) == pytest.approx(4.01)


@pytest.fixture
def run(tmp_path):
    """A fake run with a real journal."""
    fake = SimpleNamespace(mode="recovery", name="run", journal=Journal(tmp_path / "journal.jsonl"))
    fake.step_on = lambda host: STEP
    fake.writing_test_key = partial(BaseRun.writing_test_key, fake)
    return fake


def writes_in(journal):
    return [entry.record for entry in journal.entries() if isinstance(entry.record, ProbeWritten)]


def test_a_host_records_each_attempt_before_its_one_command(run):
    host, exits, recorded_before = facts(0), [1, 0], []

    def answer(command, seconds):
        recorded_before.append(len(writes_in(run.journal)))
        return Result(command, exits.pop(0), "", "", 0)

    run.remotes = {host.name: SimpleNamespace(run=answer)}
    run.survey = {host.name: host}
    run.allow_more_time = lambda name, error: False
    member = EtcdMember(run, host.name)
    with pytest.raises(RemoteError):
        member.write_test_key()
    member.write_test_key()
    key = f"requorum/probe/{host.machine.hostname}"
    assert recorded_before == [1, 2]
    assert writes_in(run.journal) == [ProbeWritten(STEP, host.name, key, one) for one in ("unknown", "unknown", "done")]


def test_a_statefulset_records_its_write(run):
    etcdctl = SimpleNamespace(run=lambda *words: "1")
    statefulset = SimpleNamespace(run=run, work=SimpleNamespace(kept=["etcd-0"]), _etcdctl=lambda member: etcdctl)
    assert StatefulSet.accepts_write(statefulset)
    assert writes_in(run.journal)[-1] == ProbeWritten(STEP, "etcd-0", "requorum/probe", "done")


@pytest.mark.parametrize("size", [SMALL_BYTES, SMALL_BYTES + 1])
def test_a_bump_records_its_key_only_if_it_sends_one(run, monkeypatch, size):
    database, sent = SimpleNamespace(revision=7, size=size, auth_enabled=False), []
    monkeypatch.setattr(StageBump, "_read_copy", lambda self, shell: database)
    monkeypatch.setattr(StageBump, "_plan_edit", lambda self, shell, revision: "true")

    def answer(command, seconds, change):
        sent.append(command)
        return Result(command, 0, "", "", 0)

    change = StageBump(SURVIVOR, "/snap", "/wal", "/staging", "/scratch", DatabaseBump(0, 0, 10), "a", (), "3.5.9")
    identity = change.identity
    Executor({SURVIVOR: SimpleNamespace(run=answer)}, run.journal, STEP, model=None, alive=lambda: True).apply([change])
    key = "requorum/probe/bump"
    is_sent = any(f"request put {key} " in command for command in sent)
    assert is_sent == (size > SMALL_BYTES)
    assert writes_in(run.journal) == [ProbeWritten(STEP, SURVIVOR, key, "done", is_in_copy=True)] * is_sent
    assert change.identity == identity
