"""A higher revision is newer only within one history. tests/real_etcd/test_random_histories.py asks a real etcd."""

import os
from contextlib import ExitStack
from pathlib import Path

import pytest

from requorum.etcd.storage.descent import Relation, relate
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.advice import PathAdvice
from requorum.offline.salvage.choice import Choice, choose_history
from requorum.offline.salvage.inputs import open_inputs
from requorum.offline.salvage.inspection.comparison import share_history
from requorum.offline.salvage.inspection.member import inspect_input
from requorum.offline.salvage.reading.source import open_source
from requorum.offline.salvage.rebuild import open_sources
from requorum.run.snapshots.found import describe_found
from requorum.run.snapshots.search import search_control_node
from tests.unit.hosts.procedures.restore.replay_hosts import hosts_with, puts
from tests.unit.offline.salvage.history_files import write


def choose(preferred: str = "") -> Choice:
    with open_inputs([Path("db")]) as inputs:
        return choose_history(inputs, preferred, "--prefer={}".format)


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("lower", "higher", "is_compacted", "expected"),
    [
        pytest.param("abc", "abcde", False, Relation.SAME, id="continued"),
        pytest.param("abc", "abcaa", True, Relation.SAME, id="the last write outlasts a compaction"),
        pytest.param("abc", "abxde", False, Relation.DIFFERENT, id="parted"),
        pytest.param("abcs", "axyszz", False, Relation.DIFFERENT, id="parted, and then the same write"),
        pytest.param("abs", "axszz", False, Relation.RELATED, id="one record differs"),
        pytest.param("abc", "axxxx", True, Relation.RELATED, id="an old common key shows too little"),
        pytest.param("abc", "xxxxx", True, Relation.UNKNOWN, id="nothing in common"),
        pytest.param("abc", "aaaaa", True, Relation.DIFFERENT, id="too many versions"),
        pytest.param("abc", "acccc", True, Relation.DIFFERENT, id="created at another revision"),
        pytest.param("abc", "abccc", True, Relation.RELATED, id="possible versions"),
        pytest.param("ab" * 900, "ab" * 2000, False, Relation.SAME, id="many leaves"),
    ],
)
def test_relation(lower: str, higher: str, is_compacted: bool, expected: Relation) -> None:
    one = write(Path("one"), lower)
    other = write(Path("other"), higher, is_compacted=is_compacted)
    assert relate(one, other) is relate(other, one) is expected


@pytest.mark.parametrize("is_compacted", [False, True])
def test_an_abandoned_snapshot_does_not_replace_the_member(is_compacted: bool) -> None:
    write(Path("db/etcd/member/snap/db"), "abc")
    write(Path("db/monday"), "a")
    write(Path("db/tuesday"), "axxxx", is_compacted=is_compacted)
    with open_source(Path("db"), ()) as source:
        assert source.label == "db/etcd"
        assert "db/tuesday (snapshot, revision 6) was left out" in source.notes[0]
    with pytest.raises(SnapshotError) as refusal:
        choose()
    assert refusal.value.problem.code == "histories-differ"
    assert refusal.value.problem.remedy.split()[-2:] == ["--prefer=db/etcd", "--prefer=db/tuesday"]
    choice = choose("db/etcd")
    assert [kept.label for kept in choice.inputs] == ["db/etcd", "db/monday"]
    assert choice.highest_revision == 6
    assert len(choose("db/monday").left_out) == 2


def test_a_snapshot_that_continues_the_member_is_newer() -> None:
    write(Path("db/etcd/member/snap/db"), "abc")
    write(Path("db/later"), "abcd")
    with open_source(Path("db"), ()) as source:
        assert source.label == "db/later"


def test_the_restored_snapshot_is_older_despite_its_index() -> None:
    write(Path("db/before"), "ab", index=900)
    write(Path("db/after"), "abc")
    with open_sources(choose().inputs, PathAdvice(())) as sources:
        chosen = sources.choose(None)
        assert (chosen.revision, chosen.losses, sources.describe_unrelated(chosen)) == (4, (), [])


@pytest.mark.parametrize("index", [9, 900], ids=["one Raft log", "a restore lies between"])
def test_a_change_of_users_makes_a_snapshot_newer(index: int) -> None:
    write(Path("db/a-before"), "abc", index=index)
    write(Path("db/b-after"), "abc", index=10, users=1)
    with open_sources(choose().inputs, PathAdvice(())) as sources:
        assert sources.choose(None).base.label == "db/b-after"
    with open_source(Path("db"), ()) as source:
        assert source.label == "db/b-after"


def test_a_higher_revision_does_not_replace_later_users() -> None:
    write(Path("db/etcd/member/snap/db"), "abc", users=1)
    write(Path("db/abandoned"), "abcd")
    with pytest.raises(SnapshotError, match="only within one history"):
        choose()


def test_compacted_snapshots_are_ordered_only_if_their_times_agree() -> None:
    write(Path("db/high"), "axxxx", is_compacted=True, day=2)
    write(Path("db/low"), "abc", day=1)
    assert choose().notes[0].endswith("are not known to share its history: db/low.")
    assert "--restore db/low" not in describe_found(search_control_node(Path("db"), "prod"), ())

    write(Path("db/low"), "abc", day=3)
    with pytest.raises(SnapshotError, match="only within one history"):
        choose()
    assert "--restore db/low" in describe_found(search_control_node(Path("db"), "prod"), ())


def write_altered(path: Path, *, values: int = 1, index: int = 0, day: int = 1) -> None:
    """Write the database of "abcd" without a checksum, and change its first values."""
    write(path, "abcd", index=index)
    path.write_bytes(path.read_bytes()[:-32].replace(b"value", b"wrong", values))
    os.utime(path, (day * 86400, day * 86400))


@pytest.mark.parametrize("day", [1, 2, 3])
def test_an_altered_copy_needs_a_majority_whatever_its_time(day: int) -> None:
    write_altered(Path("db/a"), day=day)
    write_altered(Path("db/b"), values=0, day=2)
    with pytest.raises(SnapshotError) as refusal, open_sources(choose().inputs, PathAdvice(())) as sources:
        sources.choose(None)
    assert refusal.value.problem.code == "members-differ"

    write_altered(Path("db/c"), values=0, day=2)
    assert choose().notes == ()
    with open_sources(choose().inputs, PathAdvice(())) as sources:
        assert sources.choose(None).base.label == "db/b"
    with open_source(Path("db"), ()) as source:
        assert source.label == "db/b"


def test_without_a_vote_an_altered_copy_is_not_known_to_share_the_history() -> None:
    write_altered(Path("db/a"))
    write_altered(Path("db/b"), values=0)
    with open_inputs([Path("db")]) as inputs, ExitStack() as files:
        assert share_history(*(inspect_input(given, files) for given in inputs)) is None


@pytest.mark.parametrize("difference", [{"index": 20}, {"values": 2}], ids=["another entry", "two values"])
def test_a_majority_does_not_choose_between_histories(difference: dict[str, int]) -> None:
    write_altered(Path("db/a"), **difference)
    write_altered(Path("db/b"), values=0)
    write_altered(Path("db/c"), values=0)
    with pytest.raises(SnapshotError) as refusal:
        choose()
    assert refusal.value.problem.code == "histories-differ"


def test_a_search_offers_both_histories_whatever_their_times() -> None:
    write(Path("db/high"), "axxxx", day=2)
    write(Path("db/low"), "abc", day=1)
    write(Path("db/copied"), "a", day=3)
    advice = describe_found(search_control_node(Path("db"), "prod"), ())
    assert [name for name in ("high", "low", "copied") if f"--restore db/{name}" in advice] == ["high", "low"]


def test_indexes_do_not_bound_the_loss_of_a_snapshot_that_no_wal_continues() -> None:
    hosts_with(Path("db"), puts(50, 90))
    write(Path("db/snapshot"), "abc", index=40)
    with open_sources(choose().inputs, PathAdvice(())) as sources:
        losses = " ".join(sources.choose(None).losses)
    assert "An unknown number of writes is lost" in losses
    assert "up to" not in losses
