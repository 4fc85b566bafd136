"""The v2 keys of a survivor that was forced, against the copy from before: also by the run that carries on."""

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
from tests.unit.builders import conf, deaf, emptied, healthy, inventory, mark, members, name, survey
from tests.unit.local_shell import LocalShell

SERVES = conf(0, ETCD_ENABLE_V2="true")
FORCED = replace(healthy(0, members(0), marker=mark()), forced_by=mark(), conf=SERVES, processes=())
LOST = replace(deaf(0), conf=SERVES, processes=())


def keys(**values: str) -> str:
    """A reading: each key was changed by an entry of its own."""
    nodes = [
        {"key": f"/{key}", "value": value, "modifiedIndex": at}
        for at, (key, value) in enumerate(values.items(), start=5)
    ]
    return f"9\n{json.dumps({'node': {'nodes': nodes}})}\n9\n"


@pytest.fixture
def now(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """What the survivor serves."""
    values = {"net": "10.1.0.0/16", "app": "new"}

    def read(*_: object) -> V2Keys:
        return v2_keys.parse(keys(**values))

    monkeypatch.setattr(V2Store, "_read", read)
    return values


def store(folder: Path, *, carries_on: bool) -> V2Store:
    run = Run(
        "recovery",
        replace(inventory(), backup=Backup(PurePosixPath(folder), fetch=False)),
        folder,
        "r3",
        "eve@desk",
        1,
        (),
    )
    run.survey = survey(FORCED if carries_on else LOST, emptied(1), emptied(2))
    run.recovery, run.diagnosis = mark().recovery, diagnose(run.inventory, run.survey)
    run.remotes = {name(0): LocalShell()}  # type: ignore[dict-item]
    return V2Store(run)


def test_the_run_that_carries_on_compares_them_too(tmp_path: Path, now: dict[str, str]) -> None:
    """Of two copies the one with the later end of the log is from right before the force."""
    for copy, value in (("2.99-", "old"), ("2.100-", "new")):
        folder = tmp_path / f"etcd-v2-{copy}{mark().recovery}"
        folder.mkdir()
        (folder / "copy.keys").write_text(keys(net="10.1.0.0/16", app=value))
    asked = store(tmp_path, carries_on=True)
    etcd = Cluster(asked._run).survivor
    assert asked.compare_with_backup(etcd) == ([], "")
    now["net"] = "10.9.0.0/16"
    differing, why = asked.compare_with_backup(etcd)
    assert why == ""
    assert len(differing) == 1
    assert differing[0].startswith("/net: ")


def test_where_there_is_no_copy_only_the_run_that_forces_stops(tmp_path: Path, now: dict[str, str]) -> None:
    assert now
    asked = store(tmp_path, carries_on=True)
    differing, why = asked.compare_with_backup(Cluster(asked._run).survivor)
    assert (differing, "holds no copy of its v2 keys from before the force" in why) == ([], True)
    asked = store(tmp_path, carries_on=False)
    differing, why = asked.compare_with_backup(Cluster(asked._run).survivor)
    assert why == ""
    assert "copy.keys is not there" in differing[0]
