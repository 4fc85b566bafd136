"""No member copies a value that differs from its WAL. hazards.py has the cases in which the member does not serve."""

import tarfile
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.survivor_damage import inspect_survivor
from requorum.hosts.storage import wal_cache
from requorum.hosts.survey import damage
from runbook.test_5_rejoin import unchecked_survivor
from tests.unit.run.snapshots.snapshot_files import outcome
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import BAD_VALUE, CURRENT, EMPTIED, OTHER_CLUSTER, serving, stopped
from tests.unit.safeguards.outcome import Result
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
    plan = cluster.recover().plan
    assert OTHER_WRITES in cluster.run.work.salvage.remarks[0]
    assert (plan.rebuilds, plan.revision) == (True, ALONE.revision())


def test_a_statefulset_offers_to_rescue_a_damaged_member_that_serves_alone(tmp_path, monkeypatch):
    [error] = FAKES["statefulset"](serving_alone(BAD_ALONE), tmp_path, monkeypatch).recover().errors
    assert OTHER_WRITES in error
    assert "--rescue" in error


def inspect_before_join(situation: Situation, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Return the result of the step before the first join, once the earlier steps have made their backups."""
    monkeypatch.setattr("requorum.hosts.survey.damage.SMALL_BYTES", 0)
    with FAKES["service"](situation, tmp_path, monkeypatch)._examine("recovery", situation.flags, Result()) as managed:
        cluster = Cluster(managed.run)
        facts = cluster.survivor.surveyed
        assert managed.run.hosts(unchecked_survivor) == (facts.name,)
        member = situation.member(facts.name)
        disk = managed.run.remotes[facts.name]._disk
        disk.update(member.files(facts.name, str(cluster.backup.data(facts))))
        disk[f"{cluster.backup.snapshot('before', facts)}/snapshot.db"] = member.data.snapshot(facts.name)
        monkeypatch.setattr("requorum.hosts.recovery.survivor_damage.find_in_last_copy", lambda *arguments: "")
        return inspect_survivor(cluster)


@pytest.mark.parametrize(
    "situation",
    [Situation((stopped(BAD_VALUE), EMPTIED, EMPTIED)), serving_alone(BAD_ALONE)],
    ids=["forced", "serving"],
)
def test_no_host_joins_large_data_with_a_wrong_value(situation, tmp_path, monkeypatch):
    [problem], _ = inspect_before_join(situation, tmp_path, monkeypatch)
    assert problem.code == "data-damaged"
    assert OTHER_WRITES in problem.summary
    assert "--rescue" in problem.remedy


@pytest.mark.parametrize(
    "situation", [Situation((stopped(), EMPTIED, EMPTIED)), serving_alone(ALONE)], ids=["forced", "serving"]
)
def test_hosts_join_large_data_that_is_intact(situation, tmp_path, monkeypatch):
    assert inspect_before_join(situation, tmp_path, monkeypatch) == ([], "")


def test_a_backups_database_and_wal_are_fetched_at_once(tmp_path, monkeypatch):
    both = threading.Barrier(2, timeout=30)

    def meeting(function):
        def meet_and_call(remote, path, *arguments, **options):
            if path.startswith("/backup"):
                both.wait()
            return function(remote, path, *arguments, **options)

        return meet_and_call

    monkeypatch.setattr(damage, "fetch_database", meeting(damage.fetch_database))
    monkeypatch.setattr(wal_cache, "segments", meeting(wal_cache.segments))
    assert inspect_before_join(Situation((stopped(), EMPTIED, EMPTIED)), tmp_path, monkeypatch) == ([], "")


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
