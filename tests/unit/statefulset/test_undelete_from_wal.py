"""etcd has compacted the revision from before a deletion, so an undelete takes the keys from the members' WALs.

The volumes were written by real etcd. The sandbox is a fake, which returns the snapshot of that revision.
"""

import pytest

from requorum.common.request import Request, UndeleteRequest
from requorum.inventory import load
from requorum.offline.backups.snapshot_file import read_file
from requorum.remote import RemoteError
from requorum.run.undelete.base import UndeletePlan
from requorum.statefulset.access.client import PodClient
from requorum.statefulset.data.sandbox import PodSandbox
from requorum.statefulset.undelete.procedure import Undelete
from tests.unit.safeguards.fake_statefulset import FakeStatefulSet
from tests.unit.safeguards.hazards import BEHIND, CURRENT, PURGED, serving
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import Situation


def read_compacted(client, start, end, revision=0, *, values=True):
    if revision:
        raise RemoteError("etcd-0", expected="keys", found="required revision has been compacted", advice="")
    return []  # Every key is deleted.


@pytest.fixture
def examine(tmp_path, monkeypatch):
    """Return a function that surveys three serving members for an undelete at the revision of BEHIND."""

    def replay(sandbox, base, entries, revision, into, key_count):
        assert revision == BEHIND.revision()
        (into / "replayed.db").write_bytes(BEHIND.snapshot())
        return read_file(into / "replayed.db", "replayed")

    monkeypatch.setattr(PodSandbox, "replay", replay)
    monkeypatch.setattr(PodSandbox, "verify_snapshot", lambda sandbox, result: None)
    monkeypatch.setattr(PodClient, "read_range", read_compacted)

    def survey(data):
        fake = FakeStatefulSet(Situation((serving(data),) * 3), tmp_path, monkeypatch)
        request = Request(undelete=UndeleteRequest(("/",), revision=BEHIND.revision()))
        return fake.survey("recovery", request, load(fake.write_inventory(tmp_path)), Result())

    return survey


def test_the_keys_of_that_revision_are_written_although_the_wal_goes_on(examine):
    with examine(CURRENT) as cluster:
        diagnosis = cluster.run.current_diagnosis
        assert diagnosis.acts, diagnosis.problems
        assert "wal" in diagnosis.plan(UndeletePlan).source
        written = Undelete(cluster.run).create_keys(diagnosis.survivor)[-1].pairs
    assert [pair.key for pair in written] == [b"/early/%d" % number for number in range(5)]


def test_a_wal_whose_beginning_is_purged_is_refused(examine):
    with examine(PURGED) as cluster:
        diagnosis = cluster.run.current_diagnosis
    assert [problem.code for problem in diagnosis.problems] == ["revision-unreachable"]
    assert not diagnosis.acts
