"""Removed members that come back with stale data, and forced starts that were interrupted."""

from dataclasses import replace

import pytest

from requorum.etcd.api.responses import Member
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.changes.wal import RestoreWal
from requorum.hosts.diagnosis.lineage import (
    check_advertised_address,
    check_wal_unchanged,
    find_stale_members,
    is_half_forced,
)
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.operations.etcd import restore_wal_for_rejoin
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    FIVE,
    THREE,
    conf,
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    inventory,
    leaderless,
    machine,
    member,
    members,
    name,
    names,
    node,
    peer,
    recovery_marker,
    stopped,
    survey,
    unit,
    unreachable,
)
from tests.unit.hosts.diagnosis.choices import assert_choice
from tests.unit.hosts.diagnosis.messages import codes, with_starts

GONE = (node(1), node(2))
ALONE = members(0)


def with_force_marker(found: HostFacts) -> HostFacts:
    return replace(found, forced_by=recovery_marker())


def forced_data(*, committed: bool = True, in_database: bool = False) -> DataDir:
    """Return the survivor's data after a forced start, with the removals of the others committed or not."""
    removals = tuple(ConfChange(100 + n, "remove", node(n), "", (), forced=True) for n in (1, 2))
    if in_database:  # etcd 3.4 removes them from the database before the WAL commits that
        return data(0, ALONE, last=(2, 102), commit=99, changes=removals, removed=GONE)
    if committed:
        return data(0, ALONE, last=(3, 103), commit=103, removed=GONE)
    return data(0, last=(2, 102), commit=99, changes=removals)


def old_quorum() -> tuple[HostFacts, HostFacts]:
    return tuple(facts(n, api=healthy_api(n, members(0, 1, 2), leader=1)) for n in (1, 2))  # type: ignore[return-value]


# Stale members and a healthy survivor


def test_stopped_stale_member_is_fenced_first_and_rejoins() -> None:
    found = diagnose(inventory(), survey(healthy(0, ALONE), stopped(1), unreachable(2)))
    assert found.verdict is Verdict.UNFINISHED
    assert (found.stale_members, found.others, found.joiners, found.missing) == (names(1), names(1), names(1), names(2))
    assert any("Its member was removed" in line and "revision 50" in line for line in found.proof)


@pytest.mark.parametrize("how", ["marked", "force marker"])
def test_old_quorum_does_not_count_against_a_survivor_forced_by_a_recovery(how: str) -> None:
    survivor = healthy(0, ALONE, marker=recovery_marker()) if how == "marked" else with_force_marker(healthy(0, ALONE))
    found = diagnose(inventory(), survey(survivor, *old_quorum()))
    assert found.verdict is Verdict.UNFINISHED
    assert found.acts
    assert (found.survivor, found.members, found.stale_members) == (name(0), names(0), names(1, 2))
    assert any("has a quorum of its own" in line for line in found.proof)


@pytest.mark.parametrize(
    "first",
    [
        pytest.param(replace(healthy(1, leader=1), unit=replace(unit(), fence_file=True)), id="the file is written"),
        pytest.param(healthy(1, leader=1, unit=unit(fenced=True)), id="systemd has loaded it"),
    ],
)
def test_old_quorum_is_still_fenced_first_after_an_interrupted_fence(first: HostFacts) -> None:
    survivor = with_force_marker(healthy(0, ALONE, marker=recovery_marker()))
    diagnosis = diagnose(inventory(lost=[1, 2]), survey(survivor, first, healthy(2, leader=1)))
    assert (diagnosis.verdict, diagnosis.acts, diagnosis.survivor) == (Verdict.UNFINISHED, True, name(0))
    assert diagnosis.stale_members == diagnosis.unfenced == names(1, 2)


def test_manually_forced_member_does_not_overrule_a_running_quorum() -> None:
    assert_choice(survey(healthy(0, ALONE), *old_quorum()), "has dropped the member of", keeps=1, discards=[0])


def test_two_clusters_that_removed_each_other_stop_the_run() -> None:
    others = tuple(facts(n, api=healthy_api(n, members(1, 2), leader=1)) for n in (1, 2))
    found = diagnose(inventory(), survey(with_force_marker(healthy(0, ALONE)), *others))
    assert found.verdict is Verdict.UNPROVEN


def test_member_that_joined_later_is_not_stale() -> None:
    """The old quorum of hosts 2, 3 and 4 does not know the new member on host 1."""
    new = member(7)
    listed = (member(0), replace(new, peer_urls=member(1).peer_urls))
    joined = facts(1, api=replace(healthy_api(7, listed)))
    survivor = with_force_marker(healthy(0, listed))
    old = [facts(n, api=healthy_api(n, members(*FIVE), leader=2)) for n in (2, 3, 4)]
    assert find_stale_members([survivor, joined, *old]) == dict.fromkeys(names(2, 3, 4), name(0))


def test_emptied_host_is_not_a_stale_member() -> None:
    found = diagnose(inventory(), survey(healthy(0, ALONE), emptied(1), unreachable(2)))
    assert found.stale_members == ()
    assert found.others == names(1)


def test_emptied_host_that_bootstrapped_is_fenced_first_and_reported_as_empty() -> None:
    """It has created a WAL under its old IDs, which contains no old data."""
    bootstrapped = leaderless(1, data(1, last=(1, 3), commit=3, revision=1, unwritten=True))
    found = diagnose(inventory(), survey(healthy(0, ALONE), bootstrapped, unreachable(2)))
    assert found.verdict is Verdict.UNFINISHED
    assert (found.stale_members, found.joiners) == (names(1), names(1))
    (line,) = (line for line in found.proof if "Its member was removed" in line)
    assert "It was emptied, and etcd has started there without data." in line
    assert "stale data" not in line


def test_stale_member_is_fenced_even_if_it_is_not_to_rejoin() -> None:
    found = diagnose(inventory(rejoin=[2]), survey(healthy(0, ALONE), leaderless(1), unreachable(2)))
    assert found.verdict is Verdict.UNFINISHED
    assert (found.stale_members, found.joiners) == (names(1), ())
    assert f"{name(1)}: It has to be fenced." in found.proof


def test_force_marker_stays_while_a_host_is_missing() -> None:
    assert (
        diagnose(inventory(), survey(with_force_marker(healthy(0, ALONE)), unreachable(1), unreachable(2))).verdict
        is Verdict.HEALTHY
    )
    whole = [with_force_marker(healthy(0)), healthy(1), healthy(2)]
    assert diagnose(inventory(), survey(*whole)).verdict is Verdict.UNFINISHED


def test_forced_member_remains_the_survivor_in_later_runs() -> None:
    both = members(0, 1)
    found = diagnose(
        inventory(), survey(with_force_marker(healthy(0, both, leader=1)), healthy(1, both, leader=1), emptied(2))
    )
    assert (found.verdict, found.survivor) == (Verdict.UNFINISHED, name(0))


# Stale members and a stopped survivor


@pytest.mark.parametrize("how", ["marked", "force marker"])
@pytest.mark.parametrize("old", ["answer", "stopped"])
def test_stopped_forced_survivor_is_started_and_never_forced_again(how: str, old: str) -> None:
    survivor = stopped(0, forced_data(), marker=recovery_marker() if how == "marked" else None)
    survivor = survivor if how == "marked" else with_force_marker(survivor)
    later = [stopped(n, data(n, last=(9, 140), revision=90)) for n in (1, 2)]
    found = diagnose(inventory(), survey(survivor, *(old_quorum() if old == "answer" else later)))
    assert found.verdict is Verdict.UNFINISHED
    assert (found.survivor, found.stale_members, found.others) == (name(0), names(1, 2), names(1, 2))
    assert found.acts


# URLs that differ between the settings and the member list


def test_emptied_host_with_a_differently_spelled_url_is_matched_to_its_member() -> None:
    """It was reprovisioned with its name in its URL. The other members know it by its address."""
    reprovisioned = replace(emptied(1), conf=conf(1, ETCD_INITIAL_ADVERTISE_PEER_URLS=f"http://{name(1)}:2380"))
    found = diagnose(inventory(lost=[2]), survey(stopped(0), reprovisioned, unreachable(2)))
    assert (found.verdict, found.survivor, found.joiners) == (Verdict.LOST, name(0), names(1))
    found = diagnose(inventory(), survey(healthy(0), reprovisioned, healthy(2)))
    assert (found.verdict, found.removals, found.joiners) == (Verdict.DEGRADED, (member(1),), names(1))


@pytest.mark.parametrize(
    ("advertised", "listed", "misleads"),
    [
        ("http://192.168.9.9:2380", peer(0), True),
        (peer(0), peer(0), False),
        (peer(0), "http://localhost:2380", False),
        (peer(0), "http://192.168.9.9:2380", False),
        (f"http://{name(0)}:2380", peer(0), False),
        ("http://192.168.9.9:2380", "http://192.168.9.8:2380", False),
    ],
    ids=["old", "the same", "after a force", "the list is old", "by name", "another network"],
)
def test_outdated_advertised_address_does_not_replace_the_right_one(
    advertised: str, listed: str, misleads: bool
) -> None:
    own, old = replace(member(0), peer_urls=(listed,)), conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS=advertised)
    for survivor in (healthy(0, (own, member(1))), stopped(0, data(0, (own, member(1))))):
        problems = check_advertised_address(replace(survivor, conf=old), inventory())
        assert [problem.code for problem in problems] == ["peer-url-mismatch"] * misleads


def test_host_listed_by_name_may_advertise_the_address_on_which_it_listens() -> None:
    own, url = replace(member(0), peer_urls=(f"http://{name(0)}:2380",)), "http://192.168.9.9:2380"
    for at, misleads in ((url, False), ("http://0.0.0.0:2380", True)):
        settings = conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS=url, ETCD_LISTEN_PEER_URLS=at)
        assert bool(check_advertised_address(replace(healthy(0, (own,)), conf=settings), inventory())) == misleads


# A forced start that elected no leader

MARKED = recovery_marker()
in_database = pytest.mark.parametrize("applied", [False, True], ids=["wal", "database"])


@in_database
def test_interrupted_forced_start_can_only_be_forced_again(applied: bool) -> None:
    survivor = stopped(0, forced_data(committed=False, in_database=applied), marker=recovery_marker())
    assert is_half_forced(survivor)
    assert not is_half_forced(stopped(0, forced_data(), marker=recovery_marker()))
    found = diagnose(inventory(lost=[1, 2]), survey(survivor, unreachable(1), unreachable(2)))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(0))


@in_database
def test_old_members_with_a_quorum_of_data_overrule_an_interrupted_forced_start(applied: bool) -> None:
    survivor = stopped(0, forced_data(committed=False, in_database=applied), marker=recovery_marker())
    found = diagnose(inventory(), with_starts(survey(survivor, stopped(1), stopped(2))))
    assert found.verdict is Verdict.RESTARTABLE
    assert (found.to_start, found.others) == (names(1, 2), names(0))


@in_database
@pytest.mark.parametrize("marker", [MARKED, None], ids=["by a recovery", "by hand"])
def test_half_forced_member_rejoins_a_running_quorum_as_a_new_member(applied: bool, marker: Marker | None) -> None:
    survivor = stopped(0, forced_data(committed=False, in_database=applied), marker=marker)
    found = diagnose(inventory(), survey(survivor, *old_quorum()))
    assert found.verdict is Verdict.DEGRADED
    assert found.removals == (member(0),)
    assert (found.stale_members, found.others, found.joiners) == ((), names(0), names(0))


def half_forced(
    last: tuple[int, int], commit: int, *, applied: bool, among: int = 3, marker: Marker | None = MARKED
) -> HostFacts:
    """Return host 0, forced and stopped before the election. Its removals have the term of its last failed campaign."""
    removals = tuple(ConfChange(commit + n, "remove", node(n), "", (), forced=True) for n in range(1, among))
    listed = ALONE if applied else members(*range(among))
    stored = data(
        0, listed, last=last, commit=commit, consistent=last[1] if applied else commit, revision=53,
        changes=removals, removed=tuple(node(n) for n in range(1, among)) if applied else (), commit_term=2,
    )  # fmt: skip
    return stopped(0, stored, marker=marker)


@in_database
@pytest.mark.parametrize("among", [2, 3, 5])
def test_interrupted_manual_forced_start_is_recognised_without_a_marker(applied: bool, among: int) -> None:
    """Its WAL shows it: the removals have the highest term, and no quorum requested them."""
    by_hand = half_forced((9, 100 + among), 101, applied=applied, among=among, marker=None)
    more = data(1, members(*range(among)), last=(2, 110), commit=109, consistent=109, revision=60)
    others = [unreachable(n) for n in range(2, among)]
    found = diagnose(inventory(among, lost=range(2, among)), survey(by_hand, stopped(1, more), *others))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))


@in_database
@pytest.mark.parametrize("keep_tail", [True, False])
def test_interrupted_forced_start_does_not_outrank_a_member_with_more_data(applied: bool, keep_tail: bool) -> None:
    """Host 0 has only the removals above entry 101. The old leader had continued to entry 110."""
    declared = inventory(lost=[1, 2])
    declared = replace(declared, etcd=replace(declared.etcd, keep_tail=keep_tail))
    leader = stopped(1, data(1, last=(2, 110), commit=109, consistent=109, revision=60), marker=recovery_marker())
    found = diagnose(declared, survey(half_forced((9, 103), 101, applied=applied), leader, unreachable(2)))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))
    (line,) = (line for line in found.proof if line.startswith(f"Candidate {name(0)}: "))
    assert "last entry 101 of term 2" in line
    assert "ignoring an interrupted forced start" in line


@in_database
def test_interrupted_forced_start_among_five_members(applied: bool) -> None:
    five = members(*FIVE)
    back = stopped(1, data(1, five, last=(2, 110), commit=109, consistent=109, revision=60), marker=recovery_marker())
    hosts = survey(half_forced((9, 105), 101, applied=applied, among=5), back, *(unreachable(n) for n in (2, 3, 4)))
    found = diagnose(inventory(5, lost=[1, 2, 3, 4]), hosts)
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))


@in_database
def test_interrupted_forced_start_is_not_repeated_next_to_damaged_data(applied: bool) -> None:
    """Once repaired, that data may be newer, so the operator must decide."""
    hosts = survey(half_forced((9, 103), 101, applied=applied), stopped(1, data(1, error="a checksum")), unreachable(2))
    found = diagnose(inventory(lost=[2]), hosts)
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert ("data-damaged", name(1)) in codes(found)
    accepted = diagnose(inventory(lost=[1, 2]), hosts)
    assert (accepted.verdict, accepted.survivor) == (Verdict.LOST, name(0))


@in_database
def test_interrupted_forced_start_is_repeated_if_no_member_has_more_data(applied: bool) -> None:
    behind = stopped(1, data(1, last=(2, 100), commit=100, consistent=100, revision=50), marker=recovery_marker())
    found = diagnose(
        inventory(lost=[1, 2]), survey(half_forced((9, 103), 101, applied=applied), behind, unreachable(2))
    )
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(0))
    assert found.possible_loss.extent == "none"


# A survivor whose WAL a recovery has committed, but that was not forced

SAVED_SEGMENT = "/var/lib/etcd/openshift-backup-requorum-20261105-0300/wal/0000000000000001-0000000000000064.wal.4096"


def committed(*, ran: bool = False) -> HostFacts:
    """Return host 0 with 20 committed WAL entries that neither its database nor any peer has."""
    own = data(0, last=(2, 120), commit=120, samples={110: (2, 7)})
    entries = ("member", "openshift-backup-requorum-20261105-0300")
    here = machine(0, data_entries=entries, saved_segment="" if ran else SAVED_SEGMENT)
    return replace(stopped(0, own, fenced=True, marker=recovery_marker()), machine=here)


def test_quorum_behind_entries_that_only_a_recovery_committed_is_not_foreign() -> None:
    found = diagnose(inventory(), survey(committed(), *old_quorum()))
    assert (found.verdict, found.may_continue, found.joiners, found.others) == (Verdict.UNFINISHED, True, names(0), ())
    assert diagnose(inventory(), survey(committed(ran=True), *old_quorum())).verdict is Verdict.UNPROVEN


def ran_committed(listed: tuple[Member, ...]) -> HostFacts:
    """Return the same host after an operator has removed its fence and started etcd."""
    here = replace(committed(ran=True).machine, ran_after_commit=("20261105-0300",))
    found = replace(recovery_marker(), members=tuple(f"{node(n):x} {peer(n)}" for n in THREE))
    return replace(committed(), data=data(0, listed, last=(2, 95), commit=95), marker=found, machine=here)


@pytest.mark.parametrize(("others", "forced"), [((1, 2), False), ((7, 8), True)])
def test_member_that_ran_on_entries_a_recovery_committed_rejoins_as_new(others: tuple[int, int], forced: bool) -> None:
    """That does not apply once it was forced and has new peers, because they have the same entries."""
    listed = members(0, *others)
    running = [facts(n, api=healthy_api(other, listed, leader=other)) for n, other in zip((1, 2), others, strict=True)]
    found = diagnose(inventory(), survey(ran_committed(listed), *running))
    assert found.removals == (() if forced else (member(0),))
    assert (found.joiners, found.others) == (names(0), () if forced else names(0))


def test_member_that_ran_on_such_entries_is_not_started_if_the_others_suffice() -> None:
    found = diagnose(inventory(), with_starts(survey(ran_committed(members(*THREE)), stopped(1), stopped(2))))
    assert found.verdict is Verdict.RESTARTABLE
    assert (found.to_start, found.others) == (names(1, 2), names(0))


def test_entries_that_only_a_recovery_committed_are_not_compared() -> None:
    peer = data(1, last=(3, 115), commit=115, samples={110: (3, 9)})
    found = diagnose(inventory(lost=[2]), with_starts(survey(committed(), stopped(1, peer), unreachable(2))))
    assert found.verdict is Verdict.RESTARTABLE
    assert found.to_start == names(1, 0)


def test_original_wal_is_restored_before_the_member_meets_its_old_peers() -> None:
    aside = SAVED_SEGMENT.rpartition("/")[0]
    [change] = restore_wal_for_rejoin(committed())
    assert change == RestoreWal(name(0), "/var/lib/etcd/member/wal", aside)
    assert restore_wal_for_rejoin(change.after(committed())) == restore_wal_for_rejoin(committed(ran=True)) == []


@pytest.mark.parametrize("keep_tail", [True, False])
def test_entries_that_only_a_recovery_committed_do_not_outrank_real_commits(keep_tail: bool) -> None:
    """The operator may have set `keep_tail: false` in between."""
    declared = inventory(5, lost=[2, 3, 4])
    declared = replace(declared, etcd=replace(declared.etcd, keep_tail=keep_tail))
    five = members(*FIVE)
    own = replace(committed(), data=data(0, five, last=(2, 120), commit=120))
    more = stopped(1, data(1, five, last=(3, 115), commit=115, consistent=115, revision=66))
    found = diagnose(declared, survey(own, more, *(unreachable(n) for n in (2, 3, 4))))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))
    # v2 writes do not advance the consistent index, so the database is no reason to prefer a member that is behind.
    own = replace(own, data=data(0, five, last=(2, 120), commit=120, consistent=10))
    stale = stopped(1, data(1, five, last=(2, 60), commit=60, consistent=10))
    assert diagnose(declared, survey(own, stale, *(unreachable(n) for n in (2, 3, 4)))).survivor == name(0)


def test_wal_that_a_leader_changed_since_the_survey_is_detected() -> None:
    """Only a leader appends or truncates. A commit index that is written at shutdown is not an entry."""
    before = data(0, last=(2, 100), commit=99)
    assert check_wal_unchanged(before, data(0, last=(2, 100), commit=100)) == []
    assert check_wal_unchanged(None, before) == []
    for last in ((2, 101), (3, 100), (2, 98)):
        [problem] = check_wal_unchanged(before, data(0, last=last), name(0))
        assert (problem.code, problem.host) == ("wal-changed", name(0))
        assert f"ended with entry 100 of term 2 and now ends with entry {last[1]} of term {last[0]}" in problem.summary
