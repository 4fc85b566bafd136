"""Which entries are replayed from damaged or differing WALs. tests/real_etcd/test_sources.py uses the files of real etcd."""

import random
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.wal.remains import read_remains
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.remote import RemoteError
from tests.unit.builders import healthy_api, members, name
from tests.unit.etcd.wal_writer import FIRST, Writer, field
from tests.unit.hosts.procedures.restore.fake_hosts import FakeHosts, FakeRemote
from tests.unit.hosts.procedures.restore.replay_hosts import ZEROS, hosts_with, puts


def spoiled(writer: Writer, index: int) -> Writer:
    writer.content = writer.content.replace(b"k%03d" % index, b"????")
    return writer


def spans(*segments: tuple[str, bytes]) -> tuple[list[tuple[int, int]], bool]:
    remains = read_remains("wal", segments)
    return [(one.first, one.last) for one in remains.stretches], remains.has_end


def test_random_damage_never_yields_a_wrong_entry_or_an_unnoticed_loss() -> None:
    whole, rng = puts(1, 60).content, random.Random(1)
    [intact] = read_remains("wal", [(FIRST, whole + ZEROS)]).stretches
    entries = set(intact)
    for _ in range(400):
        at, size = rng.randrange(len(whole)), rng.choice((1, 1, 8, 100))
        content = whole[:at] + rng.randbytes(size) + whole[at + size :]
        remains = read_remains("wal", [(FIRST, content + ZEROS)])
        found = {entry for one in remains.stretches for entry in one}
        assert found <= entries
        assert len(found) >= 55
        assert not remains.has_end or max(remains.known_index, remains.stretches[-1].last) >= 60


def test_missing_empty_and_foreign_segments() -> None:
    one = puts(1, 10)
    two = puts(11, 20, onto=Writer(one.crc))
    first, second = (FIRST, one.content), (f"{1:016x}-{11:016x}.wal", two.content)
    third = (f"{2:016x}-{21:016x}.wal", puts(21, 30, onto=Writer(two.crc)).content + ZEROS)
    assert spans(first, second, third) == ([(1, 30)], True)
    assert spans(first, third) == spans(first, (second[0], b""), third) == ([(1, 10), (21, 30)], True)
    assert spans(first, second) == spans(first, second, (third[0], ZEROS)) == ([(1, 20)], False)
    assert spans((FIRST, puts(1, 10, key=b"x").content), second, third) == ([(1, 10), (11, 30)], True)


def test_uncommitted_entries_that_a_damaged_record_may_have_replaced_are_dropped() -> None:
    writer = puts(6, 9, term=3, onto=puts(1, 6, commit=5, key=b"x"))
    assert spans((FIRST, spoiled(writer, 6).content + ZEROS)) == ([(1, 5), (7, 9)], True)


def test_entries_that_a_received_snapshot_replaced_are_dropped() -> None:
    writer = puts(1, 9, commit=5)
    writer.snapshot(20, 3)
    writer.state(3, 20)
    assert spans((FIRST, writer.content + ZEROS)) == ([(1, 5)], True)
    assert spans((FIRST, puts(21, 22, 3, onto=writer).content + ZEROS)) == ([(1, 5), (21, 22)], True)


def test_members_fill_each_others_gaps(tmp_path: Path) -> None:
    replay = hosts_with(tmp_path, *(spoiled(puts(1, 40), index) for index in (10, 20, 30))).choose()
    assert (replay.base, replay.revision, replay.key_count, replay.losses) == (None, 41, 40, ())
    assert len(replay.notes) == 3


def test_a_later_term_wins_over_a_longer_log(tmp_path: Path) -> None:
    replay = hosts_with(tmp_path, puts(1, 30, commit=10), puts(11, 12, 3, onto=puts(1, 10))).choose()
    assert (replay.last_index, replay.losses) == (12, ())


def test_a_member_of_another_history_fills_no_gap(tmp_path: Path) -> None:
    hosts = hosts_with(tmp_path, spoiled(puts(1, 40), 10), puts(1, 30, key=b"x"))
    assert hosts.refusal().code == "histories-differ"
    assert replace(hosts, survivor=name(1)).choose().revision == 31
    replay = replace(hosts, survivor=name(0)).choose()
    assert replay.revision == 10
    assert "another history" in replay.losses[0]
    assert "entries 10 to 40" in replay.losses[1]


def test_a_minority_of_the_wals_may_lack_writes(tmp_path: Path) -> None:
    [loss] = replace(hosts_with(tmp_path, puts(1, 9)), count=3).choose().losses
    assert "Only 1 of 3" in loss


def test_uncommitted_entries_count_only_without_quorum(tmp_path: Path) -> None:
    hosts = hosts_with(tmp_path, puts(1, 110, commit=99))
    assert hosts.choose().last_index == 110
    hosts.api = healthy_api(0, members(0))
    assert hosts.choose().last_index == hosts.api.status.raft_index == 100


def test_a_replay_ends_before_a_forced_start_with_a_bump(tmp_path: Path) -> None:
    writer = puts(1, 5)
    writer.entry(6, 2, field(2, 1) + field(3, 9), kind=1)
    puts(7, 9, 3, onto=writer)
    assert hosts_with(tmp_path / "plain", writer).choose().last_index == 9
    writer.entry(10, 3, b"\x3a\x06" + field(1, 1_000_000_008))  # a compaction
    replay = hosts_with(tmp_path / "bumped", writer).choose()
    assert (replay.last_index, replay.may_lose) == (5, True)


def test_refusals_say_what_can_be_reached(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert FakeHosts(tmp_path).refusal().code == "nothing-to-replay"
    hosts = hosts_with(tmp_path, spoiled(puts(1, 40), 10))
    old = Snapshot("old.db", 0, "", 4, 3, consistent_index=3, member_ids=frozenset({7}))
    for code, problem in (
        ("revision-unreachable", hosts.refusal(11)),
        ("wal-other-history", hosts.refusal(None, replace(old, member_ids=frozenset({5})))),
    ):
        assert problem.code == code
        assert "--to-revision 10" in problem.remedy
    problem = hosts_with(tmp_path / "purged", puts(20, 40)).refusal(None, old)
    assert problem.code == "wal-gap"
    assert "entries 4 to 19" in problem.summary
    assert "old.db alone, at revision 4" in problem.remedy

    def fail(*_, **__):
        raise RemoteError("etcd-0", expected="the WAL", found="the connection was lost", advice="")

    monkeypatch.setattr(FakeRemote, "fetch", fail)
    assert hosts.refusal().code == "member-files-unreadable"


def test_a_rescue_without_files_is_refused(tmp_path: Path) -> None:
    with FakeHosts(tmp_path).sources() as sources, pytest.raises(SnapshotError) as raised:
        sources.rescue()
    assert raised.value.problem.code == "nothing-to-rescue"


@pytest.mark.parametrize(
    ("peer_url", "is_taken"),
    [("http://localhost:2380", False), ("http://etcd:2380", False), (f"http://{name(0)}:2380", True)],
)
def test_a_backup_is_taken_for_this_clusters_only_if_no_other_can_have_its_ids(
    tmp_path: Path, peer_url: str, is_taken: bool
) -> None:
    hosts = hosts_with(tmp_path, puts(1, 5))
    hosts.settings = {"ETCD_INITIAL_ADVERTISE_PEER_URLS": peer_url}
    (backup := tmp_path / "backup/other/member/wal").mkdir(parents=True)
    (backup / FIRST).write_bytes(puts(1, 20, key=b"x").content + ZEROS)
    with hosts.sources() as sources:
        assert [reach.timeline.last_revision for reach in sources.reachable()] == ([6, 21] if is_taken else [6])
    if is_taken:
        assert hosts.choose(15).key_count == 14
    else:
        assert hosts.refusal(15).code == "revision-unreachable"
