"""A learner is verified before it is promoted, and a joined member is compared with the survivor."""

import pytest

from requorum.etcd.api.responses import Api, Hash, Status
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.joins.join import Learner
from requorum.hosts.survey.comparisons.hashes import COMPACTED, CompactedError
from requorum.remote import UnexpectedOutputError
from requorum.run.verdict import Verdict
from tests.unit.builders import facts, name, node
from tests.unit.hosts.recovery.joins.fake_learner import LACKING_WAL, Etcd, cluster, lacks
from tests.unit.local_shell import Said


def test_a_learner_is_queried_on_its_own_host() -> None:
    """Its client URL may be firewalled, or point to localhost."""
    joiner = Etcd(1)
    assert lacks(joiner) == ""
    assert len(joiner.asked) == 2


@pytest.mark.parametrize(
    ("joiner", "summary"),
    [
        (Etcd(1, revision=6), "The learner is at revision 6. The survivor is at 7."),
        (Etcd(1, revision=6, applied=9), f"The learner is at revision 6. The survivor is at 7. {LACKING_WAL}"),
        (Etcd(1, id=node(2)), f"Member {node(2):x} responds on this host, instead of the learner {node(1):x}."),
        (Etcd(1, errors=["memberID:1 alarm:NOSPACE"]), "The learner has an alarm: memberID:1 alarm:NOSPACE."),
        (Etcd(1, keys=2), f"The learner has 2 keys at revision 7. The survivor has 3. {LACKING_WAL}"),
        (Etcd(1, keys=0), f"The learner has 0 keys at revision 7. The survivor has 3. {LACKING_WAL}"),
    ],
)
def test_a_learner_that_is_not_ready_is_reported(joiner: Etcd, summary: str) -> None:
    assert lacks(joiner) == summary


def test_a_new_revision_is_used_after_a_compaction() -> None:
    """Regression: the compacted revision was requested until the timeout, and the learner was removed."""
    survivor, joiner = Etcd(0), Etcd(1)
    fixture = cluster(survivor, joiner)
    learner = Learner(fixture, fixture.member(name(1)))
    survivor.compacted = joiner.compacted = 8
    with pytest.raises(UnexpectedOutputError):
        learner.check_ready()
    survivor.revision = joiner.revision = 9
    assert learner.check_ready() == []


def test_nothing_is_checked_for_a_voter_or_in_a_plan() -> None:
    assert lacks(Etcd(1, revision=1), votes=True) == ""
    assert lacks(Etcd(1, revision=1), mode="plan") == ""


def test_a_compaction_between_two_hashes_is_only_a_transient_difference() -> None:
    """Kubernetes compacts every five minutes, which changes the hash of a revision."""
    survivor, joiner = Etcd(0), Etcd(1)
    survivor.hashes, joiner.hashes = iter((1, 2)), iter((2, 2))
    fixture = cluster(survivor, joiner)
    both = [name(0), name(1)]
    assert fixture.differing(both) == [
        f"{name(1)} has hash 2 of cluster 1 at revision 7, but {name(0)} has hash 1 of cluster 1"
    ]
    assert fixture.differing(both) == []


def test_hashes_of_different_compactions_are_read_again() -> None:
    survivor, joiner = Etcd(0), Etcd(1)
    survivor.hashes, joiner.hashes = iter((1, 2)), iter((2, 2))
    survivor.compactions, joiner.compactions = iter((3, 5)), iter((5, 5))
    assert cluster(survivor, joiner).differing([name(0), name(1)]) == []


def test_a_hash_that_a_compaction_interrupts_is_read_again() -> None:
    survivor, joiner = Etcd(0), Etcd(1)
    refusals, run = [Said(1, "", "Error: etcdserver: mvcc: required revision has been compacted")], joiner.run
    joiner.run = lambda script, seconds: (
        refusals.pop() if refusals and "hashkv" in script else run(script, seconds=seconds)
    )
    assert cluster(survivor, joiner).differing([name(0), name(1)]) == []
    assert refusals == []


def test_a_joined_member_gets_as_long_for_its_hash_as_the_survivor() -> None:
    """Regression: the joiner had no database in the survey, so it got 60 s to hash 8 GB."""
    survivor, joiner = Etcd(0), Etcd(1)
    fixture = cluster(survivor, joiner)
    status = Status(1, node(0), "3.4.23", node(0), 7, 2, 9, db_bytes=8_000_000_000, is_learner=False)
    fixture.run.survey[name(0)] = facts(0, api=Api(None, status, linear=False, error=""))
    assert fixture.differing([name(0), name(1)]) == []
    assert ["PATIENCE=2060s" in one.asked[-1] for one in (survivor, joiner)] == [True, True]


def test_the_survivor_alone_is_not_hashed() -> None:
    survivor = Etcd(0)
    assert (cluster(survivor, Etcd(1)).differing([name(0)]), survivor.asked) == ([], [])


@pytest.mark.parametrize(
    ("verdict", "added", "last"), [(Verdict.LOST, (), [2]), (Verdict.UNFINISHED, (2,), [1]), (Verdict.RESTORE, (), [])]
)
def test_only_the_last_joiner_is_left_to_the_final_comparison(
    verdict: Verdict, added: tuple[int, ...], last: list[int]
) -> None:
    fixture = cluster(Etcd(0), Etcd(1))
    vars(fixture.run).update(hosts=lambda _: (name(1), name(2)), added=set(map(name, added)))
    vars(fixture.diagnosis).update(verdict=verdict)
    assert [n for n in (1, 2) if fixture.is_compared_next(name(n))] == last


@pytest.mark.parametrize("compacted", [5, 7, 9], ids=["still compacting", "at the revision", "past the revision"])
def test_a_race_with_the_same_compaction_is_no_difference(compacted: int) -> None:
    survivor, joiner = Etcd(0), Etcd(1)
    survivor.hashes, joiner.hashes = iter((1, 2)), iter((2, 2))
    survivor.compactions, joiner.compactions = iter([compacted] * 2), iter([compacted] * 2)
    assert cluster(survivor, joiner).differing([name(0), name(1)]) == []


@pytest.mark.parametrize("compacted", [(7, 7), (3, 5)])
@pytest.mark.parametrize("keys", [(1, 1), (1, 2), None], ids=["equal", "different", "compacted"])
def test_keys_decide_if_the_hashes_stay_incomparable(
    monkeypatch: pytest.MonkeyPatch, compacted: tuple[int, int], keys: tuple[int, int] | None
) -> None:
    both = [name(0), name(1)]

    def fake_hash(etcd: EtcdMember, revision: int, bounds: list[bytes] | None) -> Hash:
        n = both.index(etcd.name)
        if bounds is None:
            return Hash(1, n, compacted[n])
        if keys is None:
            raise UnexpectedOutputError(etcd.name, expected="a hash", found=COMPACTED, advice="")
        return Hash(1, keys[n])

    monkeypatch.setattr(EtcdMember, "hash_at", fake_hash)
    monkeypatch.setattr("requorum.hosts.recovery.fixtures.cluster.page_bounds", lambda *_: [])
    fixture = cluster(Etcd(0), Etcd(1))
    if keys is None:
        with pytest.raises(CompactedError):
            fixture.differing(both)
        monkeypatch.setattr(fixture, "differing_members", lambda: fixture.differing(both))
        differing, skipped = fixture.compare_members()
        assert (differing, "compacted" in skipped) == ([], True)
        [stuck] = cluster(Etcd(0), Etcd(1, revision=2)).differing(both)
        assert stuck.startswith(f"{name(1)} stays at revision 2")
    else:
        assert len(fixture.differing(both)) == len(set(keys)) - 1


def test_a_lasting_difference_after_a_compaction_is_reported() -> None:
    survivor, joiner = Etcd(0), Etcd(1)
    joiner.hashes, survivor.compactions, joiner.compactions = iter((2, 2)), iter((5, 5)), iter((5, 5))
    assert len(cluster(survivor, joiner).differing([name(0), name(1)])) == 1


@pytest.mark.parametrize(
    ("mode", "has_auth", "leader", "expected"),
    [
        ("recovery", True, 1, 1),
        ("recovery", True, 0, 0),
        ("recovery", True, 4, 0),
        ("recovery", False, 1, 0),
        ("plan", True, 1, 0),
    ],
)
def test_the_leader_promotes_under_authentication(mode: str, has_auth: bool, leader: int, expected: int) -> None:
    """A follower forwards the request without the login, and retries until the client gives up."""
    fixture = cluster(Etcd(0, votes=True, leader=node(leader)), Etcd(1), mode)
    fixture.run.auth_enabled = has_auth
    assert Learner(fixture, fixture.member(name(1))).find_promoter().name == name(expected)
