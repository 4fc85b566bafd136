"""What a run may change before its steps, and what later runs know about earlier ones."""

from dataclasses import replace
from pathlib import Path
from posixpath import basename

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import VerdictGiven
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Problem
from requorum.etcd.survival.comparison import Shortfall
from requorum.hosts.diagnosis.hazards.deleted_data import processes_to_save
from requorum.hosts.diagnosis.keep_stopped import is_fenceable, stale_member_problems
from requorum.hosts.diagnosis.remembered import recall_decisions
from requorum.hosts.diagnosis.rollback import HostRollbackPlan
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.hosts.launchers.facts.observed import RECORD
from requorum.hosts.operations.etcd import put_back
from requorum.hosts.plugin.early_changes import find_sources, find_unfenced
from requorum.hosts.procedures.histories import HistoryRepair
from requorum.hosts.recovery.run import Run
from requorum.inventory.decisions import DecisionError, with_decisions
from requorum.run.earlier_runs import read_earlier_flags
from tests.unit.builders import (
    conf,
    data,
    emptied,
    healthy,
    inventory,
    members,
    name,
    names,
    process,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.hazards.deleted_files import DELETED, gone, with_open_files
from tests.unit.hosts.diagnosis.messages import with_starts
from tests.unit.hosts.diagnosis.observed_members import DOCKER
from tests.unit.hosts.runtimes.data_only_hosts import in_container

FENCE = Decisions(fence=True)


def diagnosed(hosts, decisions=UNDECIDED):
    run = Run("recovery", with_decisions(inventory(len(hosts)), decisions), Path("unused"), "r1", "eve@desk", 1, ())
    run.survey = survey(*hosts)
    run.diagnosis = diagnose(run.inventory, run.survey)
    return run


def test_only_a_refused_run_with_the_flag_fences_early():
    hosts = stopped(0), unreachable(1), emptied(2)
    assert list(find_unfenced(diagnosed(hosts, FENCE))) == [name(2)]
    assert not find_unfenced(diagnosed(hosts))
    assert not find_unfenced(diagnosed(hosts, FENCE | Decisions(lost=names(1))))


def test_a_problem_that_assumes_another_decision_fences_nothing():
    run = diagnosed([stopped(0), unreachable(1), emptied(2)], FENCE)
    run.diagnosis = run.diagnosis.refused(stale_member_problems([stopped(0)]))
    assert list(find_unfenced(run)) == [name(2)]


def test_an_abort_fences_only_what_blocks_it():
    run = diagnosed([stopped(0), unreachable(1), emptied(2)], FENCE)
    for hosts in ((), names(2)):
        plan = HostRollbackPlan(problems=tuple(Problem("abort-empty-host-can-start", host, "") for host in hosts))
        run.diagnosis = run.diagnosis.with_plan(plan)
        assert tuple(find_unfenced(run)) == hosts


def test_a_process_with_deleted_files_is_not_fenced():
    assert not is_fenceable(gone(0))


def test_an_unrelated_cluster_with_deleted_files_is_killed_only_after_a_decision(monkeypatch):
    monkeypatch.setattr(HistoryRepair, "compare", lambda *_: Shortfall(9))
    other = with_open_files(replace(healthy(3, members(3), leader=3, cluster=7), conf=conf(3, [3])))
    hosts = [*map(healthy, range(3)), other]
    assert list(processes_to_save(hosts)) == [name(3)]
    assert not find_sources(diagnosed(hosts))
    decided = Decisions(survivor=name(0), accept_loss=True, replace=names(3))
    assert list(find_sources(diagnosed(hosts, decided))) == [name(3)]


def test_another_container_with_deleted_files_at_the_same_path_is_not_killed():
    argv = "etcd", "--name=other", f"--data-dir={conf(0).data_dir}"
    other = replace(process(), argv=argv, group="/system.slice/docker-1.scope", only_open=DELETED)
    assert not processes_to_save([replace(stopped(0), processes=(other,))])


@pytest.mark.parametrize(
    ("index", "third", "loss"), [(100, emptied(2), "Possible"), (101, emptied(2), "None"), (100, stopped(2), "None")]
)
def test_a_copy_does_not_rule_out_a_loss_until_it_has_followed_a_leader(index, third, loss):
    before = replace(emptied(1), nearby_data=(NearbyData("/old", data(1, last=(2, 100))),))
    aside, host = basename(put_back(before, "/old", "r1")[-1].aside), stopped(1, data(1, last=(2, index)))
    host = replace(host, machine=replace(host.machine, data_entries=("member", aside)))
    found = diagnose(inventory(), with_starts(survey(stopped(0), host, third)))
    assert (found.acts, found.loss.partition(".")[0]) == (True, loss)


def test_a_finished_command_that_names_a_removed_member_can_be_repeated(tmp_path):
    (tmp_path / "r1").mkdir()
    verdict = VerdictGiven("degraded", (), (), name(0), "None.", names(0, 1, 2), decisions=("--lost old",))
    Journal(tmp_path / "r1/journal.jsonl").add(verdict)
    assert not read_earlier_flags(tmp_path / "r2", names(3, 4))
    used, hosts = Decisions.parse(read_earlier_flags(tmp_path / "r2", names(0, 1, 2))), survey(*map(healthy, range(3)))
    assert recall_decisions(with_decisions(inventory(), used), hosts, [], once_lost=used.lost).decisions.lost == (
        "old",
    )
    with pytest.raises(DecisionError):
        recall_decisions(with_decisions(inventory(), Decisions(lost=("typo",))), hosts, [], once_lost=used.lost)


MISPLACED = replace(emptied(0), nearby_data=(NearbyData("/old", data(0)),))


@pytest.mark.parametrize(
    ("facts", "other", "decisions"),
    [
        (gone(0), stopped, UNDECIDED),
        (with_open_files(healthy(0)), healthy, UNDECIDED),
        (MISPLACED, stopped, Decisions(survivor=name(0))),
    ],
    ids=["deleted", "serving", "misplaced"],
)
def test_putting_data_back_saves_the_settings_and_spares_a_container_with_rm(facts, other, decisions):
    lasting = in_container(facts)
    source = find_sources(diagnosed([lasting, other(1), other(2)], decisions))[name(0)]
    assert put_back(lasting, source, "r1")[0].path == RECORD

    run = diagnosed([in_container(facts, replace(DOCKER, is_lost_on_stop=True)), other(1), other(2)], decisions)
    assert not find_sources(run)
    assert "container-removed-on-stop" in [problem.code for problem in run.diagnosis.problems]
    assert all("Do not stop" in problem.remedy for problem in run.diagnosis.problems)
