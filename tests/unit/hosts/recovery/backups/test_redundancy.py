"""A copy stays on its host only if the final snapshot has all of its history."""

import os
from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.uncommitted import Tail
from requorum.hosts.diagnosis.assessment.hosts import Assessment, DataStatus
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.recovery.backups.redundancy import is_redundant
from requorum.hosts.recovery.run import Run
from requorum.run.verdict import Verdict
from tests.unit.builders import data, inventory, name, stopped, survey


@pytest.fixture
def run(tmp_path):
    hosts = survey(*map(stopped, range(3)))
    run = Run("recovery", inventory(), tmp_path, "run", "ada@desk", os.getpid(), (), hosts)
    own = tuple(Assessment(host, DataStatus.OWN) for host in hosts)
    run.diagnosis = HostDiagnosis(Verdict.RESTARTABLE, (), survivor=name(0), members=tuple(hosts), assessments=own)
    return run


def test_only_the_final_snapshot_of_one_history_is_fetched(run):
    assert [is_redundant(run, name(1), label) for label in ("data", "snapshot-before")] == [True, True]
    assert not is_redundant(run, name(0), "snapshot-after")


@pytest.mark.parametrize(
    ("uncommitted", "unapplied", "stays"),
    [
        ("entry without keys", 0, "snapshot-after"),
        ("entry without keys", 1, "data"),
        ("entry without keys", None, "data"),
        ("change of users or roles", 0, "data"),
    ],
)
def test_an_inspected_copy_replaces_the_snapshot_only_if_its_database_has_every_write(
    run, uncommitted, unapplied, stays
):
    tail = Tail(100, 100, kinds=((uncommitted, 1),))
    survivor = stopped(0, replace(data(0), tail=tail, unapplied_writes=unapplied))
    run.survey = survey(replace(survivor, database_damage=None), stopped(1), stopped(2))
    run.diagnosis = replace(run.diagnosis, verdict=Verdict.LOST, members=(name(0),), joiners=(name(1), name(2)))
    assert [label for label in ("data", "snapshot-after") if is_redundant(run, name(0), label)] == [stays]


@pytest.mark.parametrize("fetch", ["all", "before"])
def test_the_inventory_can_ask_for_all(run, fetch):
    run.inventory = replace(run.inventory, backup=replace(run.inventory.backup, fetch=fetch))
    assert not is_redundant(run, name(1), "data")


def test_a_copy_of_unreadable_data_is_fetched(run):
    """Data that `--lost` gives up is not assessed as faulty."""
    damaged = replace(stopped(1), data=DataDir(None, None, "the database cannot be read"))
    run.survey = survey(stopped(0), damaged, stopped(2))
    assert [is_redundant(run, name(number), "data") for number in range(3)] == [True, False, True]


@pytest.mark.parametrize("status", [status for status in DataStatus if status is not DataStatus.OWN])
def test_a_copy_from_a_replaced_or_emptied_host_is_fetched(run, status):
    run.diagnosis = replace(run.diagnosis, assessments=(Assessment(name(1), status),))
    assert not is_redundant(run, name(1), "data")


def test_all_are_fetched_if_writes_may_be_discarded(run):
    run.decide(Decisions(accept_loss=True))
    assert not is_redundant(run, name(0), "data")


@pytest.mark.parametrize(
    "changes", [{"stale_members": (name(1),)}, {"lacks_login": True}, {"verdict": Verdict.RESTORE}], ids=str
)
def test_a_copy_without_an_equivalent_is_fetched(run, changes):
    run.diagnosis = replace(run.diagnosis, **changes)
    assert not is_redundant(run, name(1), "data")
