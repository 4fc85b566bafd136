"""Which backup is compared with the kept data, and when it has writes that this data lacks."""

from dataclasses import replace

import pytest

from requorum.audit.journal.records import Checkpoint
from requorum.common.consent import Consent
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.request import Request
from requorum.offline.backups.format import LastWrites
from requorum.run.backup_ahead import KeptData, NewestBackups, consider_backups
from requorum.run.diagnosis import Diagnosis
from requorum.run.loss import NO_LOSS
from requorum.run.verdict import Verdict
from tests.unit.offline.backups.stored_backups import inventory, saved

SURVIVOR = KeptData("a", 0xC1, revision=100, highest_revision=105, last=(3, 200), auth_revision=4)
"""Its database is at revision 100, and its WAL has five more writes."""
ACCEPT = Decisions(accept_loss=True)
NO_CONSENT = Consent(UNDECIDED)
PLAIN_REQUEST = Request()


def consider(folder, kept=(SURVIVOR,), consent=NO_CONSENT, request=PLAIN_REQUEST, verdict=Verdict.LOST):
    plan = Diagnosis(verdict, (), possible_loss=NO_LOSS)
    return consider_backups(plan, kept, NewestBackups(inventory(to=folder), folder / "runs"), request, consent)


def in_term(term):
    return Checkpoint("backup", 0, 0xC1, term, 0, 0, ())


MANIFESTS = {
    "older": ({"revision": 90, "consistent_index": 150}, ""),
    "in the WAL": ({"revision": 103, "consistent_index": 198, "checkpoint": in_term(3)}, ""),
    "only an election since": ({"revision": 100, "consistent_index": 201, "checkpoint": in_term(4)}, ""),
    "as many other writes": ({"revision": 105, "consistent_index": 201, "checkpoint": in_term(4)}, "may have writes"),
    "one more write": ({"revision": 106, "consistent_index": 201}, "has writes"),
    "after a bump": ({"revision": 10**12, "consistent_index": 190}, "has writes"),
    "some writes have failed": ({"revision": 103, "consistent_index": 205}, "may have writes"),
    "the WAL was overwritten": (
        {"revision": 103, "consistent_index": 198, "checkpoint": in_term(4)},
        "may have writes",
    ),
    "a new user": (
        {"revision": 105, "consistent_index": 201, "last_writes": LastWrites((), "", 5)},
        "has changes of users",
    ),
    "a user in the WAL": ({"revision": 105, "consistent_index": 200, "last_writes": LastWrites((), "", 5)}, ""),
    "another cluster": ({"revision": 900, "cluster_id": "c2"}, ""),
    "a successor": ({"revision": 900, "cluster_id": "c2", "predecessors": {"c1": "20200101T000000Z"}}, "has writes"),
    "an emptied cluster": ({"revision": 900, "lacks": ("prod-20200101T000000Z",)}, ""),
}


@pytest.mark.parametrize(("manifest", "finding"), MANIFESTS.values(), ids=MANIFESTS)
def test_a_backup_is_ahead_only_with_writes_that_the_wal_lacks(tmp_path, manifest, finding):
    saved(tmp_path, 1, **manifest)
    problems = consider(tmp_path).problems
    assert [problem.code for problem in problems] == (["backup-ahead"] if finding else [])
    assert all(problem.summary.startswith(f"The newest backup {finding}") for problem in problems)


@pytest.mark.parametrize(
    ("hours", "manifest"),
    [(1, {"cluster_id": "c2"}), (1, {"lacks": ("prod-20200101T000000Z",)}), (-48, {})],
    ids=["of another cluster", "of an emptied cluster", "dated in the future"],
)
def test_a_backup_with_a_later_name_does_not_hide_the_newest(tmp_path, hours, manifest):
    newest = saved(tmp_path, 2, revision=200)
    saved(tmp_path, hours, revision=50, **manifest)
    [problem] = consider(tmp_path).problems
    assert f"--restore {newest.location}\n" in problem.remedy


def test_an_abandoned_history_does_not_count_once_there_is_a_later_backup(tmp_path):
    saved(tmp_path, 2, revision=200)
    saved(tmp_path, 1, revision=50)
    assert consider(tmp_path).acts


def test_the_members_together_need_the_writes(tmp_path):
    saved(tmp_path, 1, revision=100)
    lagging = replace(SURVIVOR, name="b", revision=7, highest_revision=7)
    assert consider(tmp_path, kept=[lagging, SURVIVOR]).acts
    assert not consider(tmp_path, kept=[lagging]).acts


def test_only_the_flag_accepts_the_loss(tmp_path):
    backup = saved(tmp_path, 1, revision=200)
    assert not consider(tmp_path, consent=Consent(UNDECIDED, keys=ACCEPT)).acts
    accepted = consider(tmp_path, consent=Consent(ACCEPT))
    assert accepted.acts
    assert not accepted.is_lossless
    loss = accepted.possible_loss.assess(["a"])
    assert (loss.extent, loss.backup) == ("some", backup.name)


@pytest.mark.parametrize(
    ("asked", "acts"),
    [(Request(restore="old.db"), True), (Request(to_revision="50"), True), (Request(to_revision="latest"), False)],
)
def test_a_request_for_older_data_is_not_questioned(tmp_path, asked, acts):
    saved(tmp_path, 1, revision=200)
    assert consider(tmp_path, request=asked, verdict=Verdict.RESTORE).acts == acts


def test_an_empty_mount_point_does_not_count_as_consulted(tmp_path):
    assert "No backup was consulted" in consider(tmp_path).loss


def test_an_unconsulted_backup_is_stated_but_is_not_part_of_a_plan(tmp_path):
    loss = consider(tmp_path / "unmounted").possible_loss
    assert "was not consulted" in loss.assess(["a"]).reasons[-1]
    assert loss.stable_lines == NO_LOSS.stable_lines
