"""The rule by which a backup has the data of a majority, with members whose answers are given."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.etcd.api.responses import Hash
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import Alarm
from requorum.remote import RemoteError
from requorum.run.backup import majority
from requorum.run.backup.majority import JudgedSnapshot, SavedSnapshot, Voters, save_agreed_snapshot
from tests.unit.hosts.facts.samples import Sample


@dataclass(frozen=True)
class Member:
    data: int = 1
    revision: int = 10
    compacted: int = 0
    error: str = ""


RIGHT = Member()
WRONG = Member(data=2)
FAILING = Member(error="cannot read /secret/key")


class FakeVoters(Voters):
    """The members are called a, b, c and so on, and the first is the preferred source."""

    def __init__(self, members: Sequence[Member], count: int = 0) -> None:
        self.members = dict(zip("abcde", members, strict=False))
        self.count = count or len(members)
        self.revisions = {name: member.revision for name, member in self.members.items()}
        self.has_corrupt_alarm = False
        self.hashers = [self.hash_store]
        self.hashed: list[int] = []
        self.saved: list[str] = []

    def read_revision(self, name: str) -> int:
        return self.members[name].revision

    def hash_store(self, name: str, revision: int) -> Hash:
        member = self.members[name]
        if member.error or revision < member.compacted:
            raise RemoteError(name, expected="a hash", found=member.error or "compacted", advice="")
        self.hashed.append(revision)
        return Hash(1, 1000 * member.data + revision + 100 * member.compacted, member.compacted)

    def write(self, revision: int, **changes: int) -> None:
        self.members = {name: replace(member, revision=revision, **changes) for name, member in self.members.items()}


BackUp = Callable[..., JudgedSnapshot]


@pytest.fixture
def back_up(tmp_path: Path) -> BackUp:
    path = tmp_path / "snapshot.db"
    path.write_bytes(Sample("3.4.23").snapshot())

    def run(voters: FakeVoters, sources: str = "", before: Callable = str, after: Callable = str) -> JudgedSnapshot:
        """`before` and `after` change the cluster around the moment of the snapshot."""

        def save(names: Sequence[str]) -> SavedSnapshot:
            before()
            source = names[0]
            revision = voters.members[source].revision
            records_hash = 1000 * voters.members[source].data + revision
            voters.saved.append(source)
            after()
            snapshot = Snapshot(path.name, 1, "", revision, 1, records_hash=records_hash, local_path=str(path))
            return SavedSnapshot(source, snapshot)

        return save_agreed_snapshot(voters, list(sources or voters.members), save)

    return run


@pytest.mark.parametrize(
    ("members", "count", "source", "named"),
    [
        pytest.param([FAILING], 1, "a", "", id="a single member is not asked"),
        pytest.param([RIGHT, RIGHT], 2, "a", "", id="two members"),
        pytest.param([RIGHT, RIGHT], 3, "a", "", id="one of three is down"),
        pytest.param([FAILING, RIGHT, RIGHT], 3, "b", "", id="one of three fails"),
        pytest.param([Member(compacted=5), RIGHT, RIGHT], 3, "b", "", id="another compaction is no difference"),
        pytest.param([WRONG, RIGHT, RIGHT], 3, "b", "a", id="a wrong value"),
        pytest.param([Member(revision=9), RIGHT, RIGHT], 3, "b", "a", id="a skipped write"),
        pytest.param([Member(revision=11), RIGHT, RIGHT], 3, "b", "a", id="a repeated write"),
        pytest.param([WRONG, WRONG, RIGHT, RIGHT, RIGHT], 5, "c", "ab", id="two of five"),
    ],
)
def test_the_majority_is_saved(back_up: BackUp, members: list[Member], count: int, source: str, named: str) -> None:
    voters = FakeVoters(members, count)
    judged = back_up(voters)
    assert (voters.saved, judged.doubt) == ([source], "")
    assert [warning.partition(" has other data")[0] for warning in judged.warnings] == list(named)


@pytest.mark.parametrize(
    ("members", "count", "doubt"),
    [
        ([WRONG, RIGHT], 2, "The members had different data (a, b), and no majority of the 2 voters agreed."),
        ([WRONG, RIGHT, FAILING], 3, "The members had different data (a, b), and no majority of the 3 voters agreed."),
        ([RIGHT, RIGHT], 5, "Fewer than 3 of the 5 voters could be compared."),
        ([RIGHT, FAILING, FAILING], 3, "Fewer than 2 of the 3 voters could be compared."),
    ],
)
def test_without_a_majority_there_is_doubt(back_up: BackUp, members: list[Member], count: int, doubt: str) -> None:
    judged = back_up(FakeVoters(members, count))
    assert (judged.saved.source, judged.doubt) == ("a", doubt)
    assert any("/secret/key" in warning for warning in judged.warnings) == (FAILING in members)


def test_there_is_doubt_if_only_the_minority_can_write_a_snapshot(back_up: BackUp) -> None:
    assert back_up(FakeVoters([WRONG, RIGHT, RIGHT]), "a").doubt == "a had other data than the majority (b, c)."


def test_an_unchanged_store_is_hashed_once(back_up: BackUp) -> None:
    voters = FakeVoters([RIGHT] * 3)
    back_up(voters)
    assert voters.hashed == [10] * 3


def test_a_member_that_diverges_after_the_first_comparison_is_replaced(back_up: BackUp) -> None:
    voters = FakeVoters([RIGHT] * 3)

    def diverge() -> None:
        voters.write(12)
        voters.members["a"] = Member(data=2, revision=12)

    judged = back_up(voters, before=diverge)
    assert (voters.saved, judged.saved.source, judged.doubt) == (["a", "b"], "b", "")
    assert judged.warnings[0].startswith("a has other data")


def test_a_compaction_of_the_snapshots_revision_is_no_doubt(back_up: BackUp) -> None:
    voters = FakeVoters([RIGHT] * 3)
    judged = back_up(voters, before=lambda: voters.write(12), after=lambda: voters.write(20, compacted=15))
    assert (voters.hashed, judged.doubt, judged.warnings) == ([10] * 3 + [20] * 3, "", [])


def test_a_wrong_value_is_not_hidden_by_a_later_write_and_compaction(back_up: BackUp) -> None:
    voters = FakeVoters([WRONG, RIGHT])
    judged = back_up(voters, after=lambda: voters.write(20, data=1, compacted=20))
    assert (voters.saved, judged.saved.snapshot.revision, judged.doubt) == (["a", "a"], 20, "")


def test_the_last_hasher_decides_between_members_with_different_compactions(back_up: BackUp) -> None:
    voters = FakeVoters([RIGHT, Member(compacted=5)])
    voters.hashers = [voters.hash_store, lambda name, revision: Hash(1, 7)]
    assert back_up(voters).doubt == ""


@pytest.mark.parametrize("is_in_status", [True, False])
def test_a_corrupt_alarm_is_a_doubt(back_up: BackUp, monkeypatch: pytest.MonkeyPatch, is_in_status: bool) -> None:
    voters = FakeVoters([RIGHT] * 3)
    voters.has_corrupt_alarm = is_in_status
    if not is_in_status:
        monkeypatch.setattr(majority, "read_local", lambda *_: SimpleNamespace(alarms=[Alarm(1, "CORRUPT")]))
    assert back_up(voters).doubt == "The CORRUPT alarm was raised."
