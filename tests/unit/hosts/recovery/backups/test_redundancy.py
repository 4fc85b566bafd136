"""A copy stays on its host only if the final snapshot has all of its history."""

from __future__ import annotations

import os
from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.recovery.backups.redundancy import is_redundant
from requorum.hosts.recovery.run import Run
from requorum.run.verdict import Verdict
from tests.unit.builders import inventory, name, stopped, survey


@pytest.fixture
def run(tmp_path):
    hosts = survey(*map(stopped, range(3)))
    run = Run("recovery", inventory(), tmp_path, "run", "ada@desk", os.getpid(), (), hosts)
    run.diagnosis = HostDiagnosis(Verdict.RESTARTABLE, (), survivor=name(0), members=tuple(hosts))
    return run


def test_only_the_final_snapshot_of_one_history_is_fetched(run):
    assert [is_redundant(run, name(1), label) for label in ("data", "snapshot-before")] == [True, True]
    assert not is_redundant(run, name(0), "snapshot-after")


@pytest.mark.parametrize("fetch", ["all", "before"])
def test_the_inventory_can_ask_for_all(run, fetch):
    run.inventory = replace(run.inventory, backup=replace(run.inventory.backup, fetch=fetch))
    assert not is_redundant(run, name(1), "data")


def test_a_copy_that_the_approved_plan_fetches_is_fetched(run):
    run.approved_changes = frozenset({f"fetch /backup/etcd-data-<recovery> to backup/{name(0)}-data.tar.gz"})
    assert [is_redundant(run, name(number), "data") for number in (0, 1)] == [False, True]


def test_all_are_fetched_if_writes_may_be_discarded(run):
    run.decide(Decisions(accept_loss=True))
    assert not is_redundant(run, name(0), "data")


@pytest.mark.parametrize(
    "changes", [{"stale_members": (name(1),)}, {"lacks_login": True}, {"verdict": Verdict.RESTORE}], ids=str
)
def test_a_copy_without_an_equivalent_is_fetched(run, changes):
    run.diagnosis = replace(run.diagnosis, **changes)
    assert not is_redundant(run, name(1), "data")
