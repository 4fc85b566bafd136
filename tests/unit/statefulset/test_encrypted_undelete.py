"""An undelete that has stopped encrypts its snapshot. The next run still finds the old keys in it."""

from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.common.fetched import POINTER, RUNS, CopyPlaces
from requorum.common.problems import Problem
from requorum.common.request import UndeleteRequest
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.remote import RemoteError
from requorum.run.copies import settle_copies
from requorum.statefulset.undelete.facts import PodKeys
from tests.encrypted_backups import new_key
from tests.unit.offline.backups.stored_backups import inventory
from tests.unit.offline.salvage.history_files import write


class Compacted(PodKeys):
    """etcd has dropped the revision since the first run, and its WAL no longer leads there."""

    def _read_prefix(self, *arguments, **options):
        raise RemoteError("etcd-0", expected="keys", found="required revision has been compacted", advice="")

    def _from_replay(self):
        raise SnapshotError(Problem("revision-unreachable", "", "The WAL has a gap."))


def test_a_resumed_undelete_asks_for_the_key_and_then_reads_the_snapshot(tmp_path: Path) -> None:
    settings = inventory(encrypt_to=(new_key(tmp_path / "key"),))
    places = CopyPlaces(tmp_path / "state" / RUNS / "prod/r1", tmp_path / "to" / RUNS / "prod/r1", is_encrypted=True)
    (run := tmp_path / "reports/prod/r1").mkdir(parents=True)
    (run / POINTER).write_bytes(places.as_pointer(run))
    write(places.working / "snapshot.db", "ab")
    run.with_name(".undelete-1-3").write_text(f"{places.working / 'snapshot.db'}\n")
    settle_copies(run, settings)
    assert not (places.working / "snapshot.db").exists()

    def read(*identities: Path) -> dict:
        given = replace(settings, backup=replace(settings.backup, identities=identities))
        inspector = SimpleNamespace(survey=SimpleNamespace(members=SimpleNamespace(cluster_id=1)))
        request = UndeleteRequest(prefixes=("a",), revision=3)
        with closing(Compacted(request, given, None, inspector, run.parent)) as keys:
            return keys.read("etcd-0")

    with pytest.raises(SnapshotError) as raised:
        read()
    assert raised.value.problem.code == "snapshot-encrypted"
    assert read(tmp_path / "key")[b"a"].value == b"value"
