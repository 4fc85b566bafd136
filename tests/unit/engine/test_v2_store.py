"""Compare the forced survivor's v2 keys with the earlier backup, also in a resumed run."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.diagnosis.verdict import diagnose
from requorum.engine.cluster import Cluster
from requorum.engine.run import Run
from requorum.engine.v2_store import V2Store
from requorum.etcd.storage import v2_keys
from requorum.etcd.storage.v2_keys import V2Keys
from requorum.inventory import Backup
from tests.unit.builders import conf, emptied, healthy, inventory, leaderless, members, name, recovery_marker, survey
from tests.unit.local_shell import LocalShell

SERVES = conf(0, ETCD_ENABLE_V2="true")
FORCED = replace(
    healthy(0, members(0), marker=recovery_marker()), forced_by=recovery_marker(), conf=SERVES, processes=()
)
LOST = replace(leaderless(0), conf=SERVES, processes=())


def keys(**values: str) -> str:
    """Return a key list in which each key has its own modification index."""
    nodes = [
        {"key": f"/{key}", "value": value, "modifiedIndex": at}
        for at, (key, value) in enumerate(values.items(), start=5)
    ]
    return f"9\n{json.dumps({'node': {'nodes': nodes}})}\n9\n"


@pytest.fixture
def now(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Return the keys that the survivor serves."""
    values = {"net": "10.1.0.0/16", "app": "new"}

    def read(*_: object) -> V2Keys:
        return v2_keys.parse(keys(**values))

    monkeypatch.setattr(V2Store, "_read", read)
    return values


def store(directory: Path, *, resumed: bool) -> V2Store:
    run = Run(
        "recovery",
        replace(inventory(), backup=Backup(PurePosixPath(directory), fetch=False)),
        directory,
        "r3",
        "eve@desk",
        1,
        (),
    )
    run.survey = survey(FORCED if resumed else LOST, emptied(1), emptied(2))
    run.recovery, run.diagnosis = recovery_marker().recovery, diagnose(run.inventory, run.survey)
    run.remotes = {name(0): LocalShell()}  # type: ignore[dict-item]
    return V2Store(run)


def test_a_resumed_run_compares_with_the_latest_backup(tmp_path: Path, now: dict[str, str]) -> None:
    """Of two backups, the one with the later WAL position was made just before the forced start."""
    for copy, value in (("2.99-", "old"), ("2.100-", "new")):
        directory = tmp_path / f"etcd-v2-{copy}{recovery_marker().recovery}"
        directory.mkdir()
        (directory / "copy.keys").write_text(keys(net="10.1.0.0/16", app=value))
    v2 = store(tmp_path, resumed=True)
    etcd = Cluster(v2._run).survivor
    assert v2.compare_with_backup(etcd) == ([], "")
    now["net"] = "10.9.0.0/16"
    differing, note = v2.compare_with_backup(etcd)
    assert note == ""
    [problem] = differing
    [_, difference] = problem.summary.splitlines()
    assert (problem.code, difference.startswith("/net: ")) == ("survivor-differs-from-backup", True)


def test_a_missing_backup_stops_only_the_run_that_forces(tmp_path: Path, now: dict[str, str]) -> None:
    assert now
    v2 = store(tmp_path, resumed=True)
    differing, note = v2.compare_with_backup(Cluster(v2._run).survivor)
    assert (differing, "contains no copy of its v2 keys" in note) == ([], True)
    v2 = store(tmp_path, resumed=False)
    differing, note = v2.compare_with_backup(Cluster(v2._run).survivor)
    assert note == ""
    assert "copy.keys does not exist" in differing[0].summary
