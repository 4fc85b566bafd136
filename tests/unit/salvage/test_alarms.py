"""A salvaged snapshot has no alarms. tests/tail/test_salvage.py shows that etcd then accepts writes."""

from __future__ import annotations

from pathlib import Path

import pytest

from requorum.cli import main
from requorum.etcd.storage.backend import read_image
from tests.fuzz import seeds


def test_an_alarm_is_cleared_in_the_snapshot_only(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))  # so that no installed etcd tries the result
    original = seeds.make_database(has_auth=True)
    assert [alarm.kind for alarm in read_image(original).alarms] == ["NOSPACE"]
    database = tmp_path / "db"
    database.write_bytes(original)
    snapshot = tmp_path / "snapshot.db"

    assert main(["salvage", str(database), "-o", str(snapshot), "--accept-loss"]) == 0

    assert read_image(snapshot.read_bytes()).alarms == ()
    assert database.read_bytes() == original
