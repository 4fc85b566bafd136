"""Where an undelete finds keys that etcd has compacted. The member and the replayer are fakes."""

from contextlib import closing
from dataclasses import replace

import pytest

from requorum.common.request import UndeleteRequest
from requorum.hosts.procedures.undelete import host_keys
from requorum.hosts.procedures.undelete.host_keys import HostKeys
from requorum.hosts.recovery.run import Run
from requorum.remote import RemoteError
from tests.unit.builders import inventory, name
from tests.unit.offline.salvage.history_files import write
from tests.unit.run.snapshots.snapshot_files import accepted


class CompactedKeys(HostKeys):
    def _read_prefix(self, member, prefix, revision, *, values):
        raise RemoteError(member, expected="keys", found="required revision has been compacted", advice="")

    def _list_remembered(self, member):
        return []


@pytest.mark.parametrize("needs_wal", [True, False], ids=["from the WAL", "from the past of a backup"])
def test_compacted_keys_are_read_only_once_their_snapshot_exists(tmp_path, monkeypatch, needs_wal):
    write(tmp_path / "snapshot.db", "ab")
    snapshot = accepted(tmp_path / "snapshot.db")

    class FakeReplayer:
        is_predicted = needs_wal

        def __init__(self, run, advice):
            pass

        def choose(self, asked, given):
            assert asked.target == 3
            return replace(snapshot, label="the result")

        def carry_out(self):
            self.is_predicted = False
            return True

        def close(self):
            pass

    monkeypatch.setattr(host_keys, "Replayer", FakeReplayer)
    run = Run("recovery", inventory(), tmp_path, "r1", "eve@desk", 1, ())
    with closing(CompactedKeys(run, UndeleteRequest(prefixes=("a",), revision=3))) as old_keys:
        assert (old_keys.read(name(0)) is None) is needs_wal
        assert old_keys.replay() is needs_wal
        assert {key: pair.value for key, pair in old_keys.read(name(0)).items()} == {b"a": b"value"}
        assert old_keys.source == "the result"
