"""Raise the Raft index in files that real etcd has written. `tests/real_etcd/test_old_tokens.py` starts etcd on the result."""

import subprocess
from datetime import UTC, datetime, timedelta

import pytest

from requorum.etcd.bump import MARGIN
from requorum.etcd.storage import raft_snapshot
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.wal.log import LogReader
from requorum.etcd.tls.clocks import find_agreed_time
from requorum.run.raft_index import OutdatedSnapshotError, StagedData, choose_index, raise_index
from tests.unit.safeguards.situation import Data

INDEX = 3_221_194_300_000
YEAR = timedelta(days=365).total_seconds()


@pytest.fixture(params=["bash", "sh"])
def staged(request, tmp_path):
    member = tmp_path / "it's a member"
    for name, content in Data("purged").files("etcd-0").items():
        (member / name).parent.mkdir(parents=True, exist_ok=True)
        (member / name).write_bytes(content)

    def run(script):
        return subprocess.run([request.param, "-c", script], capture_output=True, text=True, check=True).stdout

    return member, StagedData(str(member / "snap"), str(member / "wal"), run)


def read_log(member):
    return LogReader(None).read([(path.name, path.read_bytes()) for path in member.glob("wal/*.wal")])[0]


def read_snapshot(path):
    content = path.read_bytes()
    return raft_snapshot.read(path.name, len(content), content, content), parse(parse(content).bytes(2)).bytes(1)


def test_the_member_looks_as_if_it_had_received_a_snapshot(staged):
    member, data = staged
    before = read_log(member)
    old_members, old_store = read_snapshot(max(member.glob("snap/*.snap")))
    revision = read_image((member / "snap/db").read_bytes()).revision

    raise_index(data, INDEX)

    log = read_log(member)
    assert (log.last_index, log.commit, log.snapshot_index) == (INDEX, INDEX, INDEX)
    assert (log.last_term, log.term, log.vote, log.stale) == (before.term, before.term, before.vote, False)
    members, store = read_snapshot(max(member.glob("snap/*.snap")))
    assert (members.index, members.voters, store) == (INDEX, old_members.voters, old_store)
    db = read_image((member / "snap/db").read_bytes())
    assert (db.consistent_index, db.revision) == (INDEX, revision)


def test_entries_that_only_a_later_snapshot_would_keep_are_not_skipped(staged):
    member, data = staged
    before = {path: path.read_bytes() for path in member.glob("*/*")}
    with pytest.raises(OutdatedSnapshotError):
        raise_index(data, INDEX, committed=read_log(member).snapshot_index + 1)
    assert {path: path.read_bytes() for path in member.glob("*/*")} == before


def test_the_index_never_goes_back():
    assert choose_index(INDEX, 500) == INDEX
    assert choose_index(500, INDEX) == INDEX + MARGIN


@pytest.mark.parametrize(
    ("control_year", "offsets", "year"),
    [
        (2027, [0.4, -3, 59], 2027),
        (2067, [-40 * YEAR] * 3, 2027),
        (2067, [-40 * YEAR], 2027),
        (2027, [40 * YEAR], 2027),
        (2027, [40 * YEAR, 0, 0], 2027),
        (2027, [-57 * YEAR], 2027),
        (1970, [57 * YEAR], 2027),
        (2027, [], 2027),
    ],
)
def test_one_wrong_clock_does_not_set_the_time_of_a_bump(control_year, offsets, year):
    assert find_agreed_time(datetime(control_year, 7, 1, tzinfo=UTC), offsets).year == year
