"""A plan for k3s says that nothing is lost only if it has established that."""

import pytest

from requorum.etcd.bump import MARGIN
from requorum.offline.backups.snapshot_file import read_file
from requorum.offline.salvage.compaction import write_compacted
from tests.unit.safeguards.fake_k3s import FakeK3s
from tests.unit.safeguards.hazards import (
    BAD_DATABASE,
    BAD_WAL,
    BEHIND,
    CURRENT,
    EMPTIED,
    OTHER_HISTORY,
    UNREACHABLE,
    stopped,
)
from tests.unit.safeguards.situation import Data, Situation


def test_a_start_names_the_server_that_was_not_read(tmp_path, monkeypatch):
    servers = FakeK3s(Situation((stopped(), stopped(), UNREACHABLE)), tmp_path, monkeypatch)
    assert servers.recover().plan
    assert servers.run.current_diagnosis.loss.startswith(
        "Possible. No loss is known, but the data on etcd-2 could not be read."
    )


@pytest.mark.parametrize("data", [CURRENT, BEHIND, BAD_WAL, BAD_DATABASE, OTHER_HISTORY])
def test_a_bumped_snapshot_is_refused_only_over_another_history(data, tmp_path, monkeypatch):
    (tmp_path / "plain.db").write_bytes(CURRENT.snapshot())
    write_compacted(read_file(tmp_path / "plain.db", "plain"), tmp_path / "bumped.db", MARGIN)
    servers = FakeK3s(Situation((stopped(data), EMPTIED, EMPTIED), restore=CURRENT), tmp_path, monkeypatch)
    monkeypatch.setattr(Data, "snapshot", lambda data: (tmp_path / "bumped.db").read_bytes())
    result = servers.recover()
    if data is OTHER_HISTORY:
        assert "restore-would-lose-data" in result.errors[0]
    else:
        assert result.plan, result
