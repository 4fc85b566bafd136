"""No member copies a value that differs from its WAL. hazards.py has the cases in which the member does not serve.

tests/unit/hosts/recovery/test_survivor_damage.py has those in which hosts join during the inspection.
"""

import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from tests.unit.run.snapshots.snapshot_files import outcome
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import BAD_VALUE, CURRENT, OTHER_CLUSTER, serving, stopped
from tests.unit.safeguards.situation import NAMES, Data, Situation

ALONE = replace(OTHER_CLUSTER, owner="etcd-2")
BAD_ALONE = replace(ALONE, damaged="value")
OTHER_WRITES = "has other writes than the WAL"


def serving_alone(data: Data, flags: Decisions = UNDECIDED) -> Situation:
    return Situation((stopped(None), stopped(None), serving(data)), flags)


@pytest.mark.parametrize("deployment", ["statefulset", "k3s"])
def test_emptied_members_join_an_intact_member_that_serves_alone(deployment, tmp_path, monkeypatch):
    plan = FAKES[deployment](serving_alone(ALONE), tmp_path, monkeypatch).recover().plan
    assert (plan.rebuilds, plan.replaces) == (False, NAMES[:2])


def test_k3s_salvages_a_damaged_server_that_serves_alone(tmp_path, monkeypatch):
    cluster = FAKES["k3s"](serving_alone(BAD_ALONE), tmp_path, monkeypatch)
    refusal = cluster.recover()  # It still takes writes, so the salvage needs a flag.
    assert any(OTHER_WRITES in error for error in refusal.errors), refusal
    plan = cluster.recover(refusal.advised).plan
    assert OTHER_WRITES in cluster.run.work.salvage.remarks[0]
    assert (plan.rebuilds, plan.revision) == (True, ALONE.revision())


def test_a_statefulset_offers_to_rescue_a_damaged_member_that_serves_alone(tmp_path, monkeypatch):
    [error] = FAKES["statefulset"](serving_alone(BAD_ALONE), tmp_path, monkeypatch).recover().errors
    assert OTHER_WRITES in error
    assert "--rescue" in error


def save_member(data: Data, directory: Path) -> None:
    for name, content in data.files(NAMES[0]).items():
        path = directory / "data/member" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    with tarfile.open(directory / "data.tar.gz", "w:gz") as archive:
        archive.add(directory / "data/member", "member")


FORMS = ["data", "data/member/snap/db", "data.tar.gz"]


@pytest.mark.parametrize("form", FORMS)
def test_a_restore_refuses_a_database_that_its_wal_contradicts(form, tmp_path):
    save_member(BAD_VALUE, tmp_path)
    snapshot, [problem] = outcome(tmp_path / form)
    assert (snapshot, problem.code) == (None, "snapshot-damaged")
    assert OTHER_WRITES in problem.summary
    assert f"salvage {tmp_path / form} -o salvaged.db" in problem.remedy


@pytest.mark.parametrize("form", FORMS)
def test_a_restore_takes_a_database_that_its_wal_confirms(form, tmp_path):
    save_member(CURRENT, tmp_path)
    snapshot, problems = outcome(tmp_path / form)
    assert (snapshot.revision, problems) == (CURRENT.revision(), ())
