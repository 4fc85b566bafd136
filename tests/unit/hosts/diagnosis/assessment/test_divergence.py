"""A forced start has split the cluster into two histories, and nothing shows which one is intended."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    FIVE,
    THREE,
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
    unreachable,
)
from tests.unit.hosts.diagnosis.choices import assert_choice
from tests.unit.hosts.diagnosis.messages import codes, proof, with_starts

OLD = tuple(node(n) for n in (1, 2))
STILL_RUNNING = "has removed a member that the running cluster still lists."
STILL_IN_WAL = f"The data of {name(0)} has removed a member that the newer WAL of {name(1)} still lists."
AHEAD = f"{name(1)} is at revision 150 and has committed entry 200. The running cluster is at revision 50, entry 100."


def forced(n: int, *others: int, last: tuple[int, int] = (3, 103)) -> DataDir:
    """Return the data of member n after a forced start has removed the others."""
    return data(n, members(n), last=last, commit=last[1], removed=tuple(node(other) for other in others))


def old_quorum(*numbers: int) -> list[HostFacts]:
    listed = members(*FIVE) if len(numbers) > 2 else members(*THREE)
    return [facts(n, api=healthy_api(n, listed, leader=numbers[0])) for n in numbers]


@pytest.mark.parametrize("lost", [(), (0,)])
@pytest.mark.parametrize("given", [stopped, leaderless])
@pytest.mark.parametrize("marked", [False, True])
@pytest.mark.parametrize("learner", [False, True])
def test_recovered_history_is_detected_on_a_host_that_joined_the_survivor(
    lost: tuple[int, ...], given: object, marked: bool, learner: bool
) -> None:
    """A recovery forced host 0 and added host 1 as member 7. Host 0 dies, and the old quorum of 2, 3 and 4 boots."""
    listed = members(0, 7, learners=[7] * learner)
    joined = data(7, listed, last=(3, 150), commit=150, removed=tuple(node(n) for n in (1, 2, 3, 4)))
    host = given(1, joined, marker=recovery_marker() if marked else None)  # type: ignore[operator]
    hosts = survey(unreachable(0), host, *old_quorum(2, 3, 4))
    assert_choice(hosts, f"{name(1)} {STILL_RUNNING}", keeps=2, discards=[1], lost=lost, then_lost=[0])


def test_recovered_history_is_detected_on_a_new_host() -> None:
    joined = stopped(3, data(7, members(0, 7), last=(3, 150), commit=150, removed=OLD))
    assert_choice(survey(unreachable(0), *old_quorum(1, 2), joined), STILL_RUNNING, keeps=1, discards=[3], lost=[0])


@pytest.mark.parametrize("behind", [False, True])
def test_manually_forced_data_next_to_the_old_quorum_is_refused(behind: bool) -> None:
    given = forced(0, 1, 2, last=(3, 90) if behind else (3, 100))
    assert_choice(survey(stopped(0, given), *old_quorum(1, 2)), STILL_RUNNING, keeps=1, discards=[0])


def test_unreachable_old_member_does_not_hide_the_split() -> None:
    hosts = survey(stopped(0, forced(0, 1, 2, 3, 4)), unreachable(1), *old_quorum(2, 3, 4))
    assert_choice(hosts, STILL_RUNNING, keeps=2, discards=[0], lost=[1])


def test_manually_forced_data_is_refused_when_all_members_are_stopped() -> None:
    later = [stopped(n, data(n, last=(9, 140))) for n in (1, 2)]
    alone = stopped(0, forced(0, 1, 2))
    assert_choice(survey(alone, *later), STILL_IN_WAL, keeps=1, discards=[0])
    assert_choice(survey(alone, later[0], unreachable(2)), STILL_IN_WAL, keeps=1, discards=[0], lost=[2])


def removes(given: DataDir, index: int, *others: int, first: int = 1) -> HostFacts:
    """Return host 0 with this data. Its WAL begins at `first` and removes these members from `index` on."""
    assert given.log is not None
    changes = tuple(ConfChange(index + n, "remove", node(other), "", ()) for n, other in enumerate(others))
    return stopped(0, replace(given, log=replace(given.log, conf_changes=changes, first_index=first)))


FORCED = forced(0, 1, 2, last=(12, 300))


@pytest.mark.parametrize("given", [removes(FORCED, 101, 1, 2), removes(FORCED, 0, first=102)], ids=["whole", "purged"])
def test_manually_forced_data_is_refused_when_its_wal_is_the_newest(given: HostFacts) -> None:
    """It elects itself at every start, so its term is the highest. It must not be started at the others' expense."""
    old = [stopped(n, data(n, last=(5, 125), commit=125, revision=75)) for n in (1, 2)]
    assert_choice(survey(given, *old), "which continued without knowing of that", keeps=1, discards=[0])
    behind = [stopped(n, data(n)) for n in (1, 2)]
    assert diagnose(inventory(), survey(given, *behind)).verdict is Verdict.RESTARTABLE


def test_member_removed_by_a_quorum_is_ignored_even_with_a_higher_revision() -> None:
    """The others were killed before their databases caught up with their WALs."""
    given = data(0, members(0, 1), last=(2, 130), commit=130, consistent=80, revision=40)
    hosts = survey(removes(given, 100, 2), stopped(1, data(1, members(0, 1))), stopped(2, data(2, commit=99)))
    assert diagnose(inventory(), hosts).verdict is Verdict.RESTARTABLE


def test_emptied_hosts_that_removed_the_member_with_data_were_never_its_cluster() -> None:
    bootstrapped = removes(replace(FORCED, samples={9: (2, 1)}), 20, 1, 2)
    hosts = survey(bootstrapped, stopped(1, data(1, samples={9: (2, 2)})), emptied(2))
    assert_choice(hosts, "have committed different entries at index 9", keeps=0, discards=[1])


def test_earlier_leader_may_lack_what_was_committed_after_its_term() -> None:
    """It never replicated its own entry.

    The next leader continued from the earlier entries, which a slow follower has.
    """
    ends = {0: (4, 111), 1: (4, 111), 2: (4, 111), 3: (2, 108), 4: (3, 105)}
    given = {
        n: data(n, members(*FIVE), last=last, commit=min(last[1], 104 if n == 4 else 111)) for n, last in ends.items()
    }
    assert diagnose(inventory(5), survey(*(stopped(n, one) for n, one in given.items()))).verdict is Verdict.RESTARTABLE


def test_wal_of_a_later_term_must_contain_what_was_committed_before() -> None:
    """Emptied hosts have bootstrapped a cluster with a higher term. It must not be chosen as the survivor."""
    bootstrapped = data(1, members(*FIVE), last=(9, 50), commit=50, consistent=50, revision=20)
    given = survey(stopped(0, data(0, members(*FIVE))), stopped(1, bootstrapped), *(unreachable(n) for n in (2, 3, 4)))
    evidence = f"{name(0)} has committed entry 99. The WAL of {name(1)} is from a later term, but ends before"
    assert_choice(given, evidence, keeps=0, discards=[1], lost=[2, 3, 4])


def test_every_voter_added_by_the_last_wal_entries_is_reported() -> None:
    """Neither of the two is in the inventory."""
    added = tuple(ConfChange(99 + n, "add", node(n), f"m{n}", (peer(n),), 2) for n in (3, 4))
    given = data(0, last=(2, 103), changes=added)
    found = diagnose(inventory(lost=[1, 2]), survey(stopped(0, given), unreachable(1), unreachable(2)))
    assert [line.partition(" to ")[0] for line in found.advice] == ["Add the host of m3", "Add the host of m4"]


# A manually forced member that is running


def ahead(n: int) -> HostFacts:
    return stopped(n, data(n, last=(2, 200), commit=200, consistent=200, revision=150))


def test_running_manually_forced_member_is_refused_if_the_removed_have_more() -> None:
    """An operator forced a member that was behind and then restarted it normally. Nothing else shows that."""
    assert_choice(survey(healthy(0, members(0)), ahead(1), ahead(2)), AHEAD, keeps=1, discards=[0])


def test_both_remedies_for_a_manually_forced_member_lead_to_a_recovery() -> None:
    aside = diagnose(inventory(), survey(healthy(0, members(0)), emptied(1), emptied(2)))
    assert (aside.verdict, aside.acts, aside.survivor) == (Verdict.UNFINISHED, True, name(0))
    listed = members(*THREE)
    others = [facts(n, api=healthy_api(n, listed, leader=1)) for n in (1, 2)]
    back = diagnose(inventory(), survey(emptied(0), *others))
    assert (back.verdict, back.acts, back.joiners) == (Verdict.DEGRADED, True, (name(0),))


def test_only_removed_members_with_more_data_are_a_second_history() -> None:
    """As far as the data shows, a member with less was removed for good reason."""
    assert_choice(survey(healthy(0, members(0)), ahead(1), stopped(2)), AHEAD, keeps=1, discards=[0, 2])
    assert diagnose(inventory(), survey(healthy(0, members(0)), stopped(1), stopped(2))).acts


@pytest.mark.parametrize("how", ["marked", "force marker", "force marker elsewhere"])
def test_member_forced_by_a_recovery_may_have_less_data(how: str) -> None:
    """This also applies if the forced host is down and its new peers are healthy."""
    if how == "force marker elsewhere":
        listed = members(0, 7, 8)
        joined = [facts(n, api=healthy_api(k, listed, leader=7)) for n, k in ((1, 7), (2, 8))]
        own = data(0, listed, removed=(*OLD, node(3)))
        survivor = replace(stopped(0, own, marker=recovery_marker()), forced_by=recovery_marker())
        assert diagnose(inventory(4), survey(survivor, *joined, ahead(3))).acts
        return
    survivor = healthy(0, members(0), marker=recovery_marker() if how == "marked" else None)
    survivor = survivor if how == "marked" else replace(survivor, forced_by=recovery_marker())
    assert diagnose(inventory(), survey(survivor, ahead(1), ahead(2))).acts


def test_marker_of_a_recovery_that_forces_no_member_does_not_settle_a_split() -> None:
    """It began on a manually forced member while the others were unreachable. Now they are back."""
    survivor = healthy(0, members(0), marker=replace(recovery_marker(), forces=False))
    assert_choice(survey(survivor, ahead(1), ahead(2)), AHEAD, keeps=1, discards=[0])
    assert_choice(survey(survivor, *old_quorum(1, 2)), "has dropped the member of", keeps=1, discards=[0])


def test_old_members_without_later_writes_are_not_a_second_history() -> None:
    found = diagnose(inventory(), with_starts(survey(stopped(0, forced(0, 1, 2)), stopped(1), stopped(2))))
    assert found.verdict is Verdict.RESTARTABLE
    assert found.to_start == names(0)


@pytest.mark.parametrize("how", ["marked", "force marker"])
def test_marker_of_a_forcing_recovery_settles_the_split(how: str) -> None:
    given = stopped(0, forced(0, 1, 2), marker=recovery_marker() if how == "marked" else None)
    given = given if how == "marked" else replace(given, forced_by=recovery_marker())
    assert diagnose(inventory(), survey(given, *old_quorum(1, 2))).verdict is Verdict.UNFINISHED


@pytest.mark.parametrize("ends", [(5, 150), (2, 90)])
@pytest.mark.parametrize("running", [True, False])
def test_two_survivors_of_one_recovery_are_refused(ends: tuple[int, int], running: bool) -> None:
    """Host 0 was forced and declared lost, then host 1 was forced.

    Host 0 is back, and both markers have the same ID.
    """
    first = replace(stopped(0, forced(0, 1, 2, last=ends)), forced_by=recovery_marker(0))
    own = recovery_marker(1)
    second = healthy(1, members(1), marker=own) if running else stopped(1, forced(1, 0, 2, last=(4, 120)), marker=own)
    hosts = survey(first, replace(second, forced_by=own), emptied(2, marker=own))
    kept, other = (1, 0) if running or ends < (4, 120) else (0, 1)
    assert_choice(hosts, f"{name(other)} has removed a member", keeps=kept, discards=[other], then_lost=[other])


def test_removal_by_a_quorum_is_not_a_second_history() -> None:
    """Member 2 was removed before the outage and still has its data. A lagging member may not have committed that."""
    two = members(0, 1)
    knows = data(0, two, removed=(node(2),))
    found = diagnose(inventory(), survey(stopped(0, knows), emptied(1), stopped(2, data(2, last=(2, 80)))))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(0))
    later = data(1, last=(2, 101), commit=98, changes=(ConfChange(99, "remove", node(2), "", ()),))
    found = diagnose(inventory(), survey(stopped(0, knows), stopped(1, later), emptied(2)))
    assert found.verdict is Verdict.RESTARTABLE


def test_removal_that_only_a_recovery_committed_does_not_count() -> None:
    """Its tail had a removal that the cluster never committed. The WAL is restored before it meets its peers."""
    removal = (ConfChange(110, "remove", node(2), "", ()),)
    entries = ("member", "openshift-backup-requorum-20261105-0300")
    kept = f"/var/lib/etcd/{entries[1]}/wal/0.wal.4096"
    here = machine(0, data_entries=entries, saved_segment=kept)
    own = replace(
        stopped(0, data(0, last=(2, 120), commit=120, changes=removal), marker=recovery_marker()), machine=here
    )
    later = [stopped(n, data(n, last=(3, 115))) for n in (1, 2)]
    assert diagnose(inventory(), survey(own, *later)).verdict is Verdict.RESTARTABLE


# A restore under the same URLs and token gives the initial members their old IDs again

BOOTSTRAP_ENTRIES = tuple(ConfChange(n + 1, "add", node(n), f"m{n}", (peer(n),)) for n in THREE)
RESTORED = [data(n, removed=OLD, changes=BOOTSTRAP_ENTRIES) for n in THREE]


def test_removals_from_before_a_restore_are_not_a_second_history() -> None:
    found = diagnose(inventory(), survey(*(stopped(n, RESTORED[n]) for n in THREE)))
    assert found.verdict is Verdict.RESTARTABLE
    assert "3 voting members" in proof(found)
    running = [healthy(n, leader=0) for n in (0, 1)]
    found = diagnose(inventory(), survey(*running, stopped(2, RESTORED[2])))
    assert ("split-history", "") not in codes(found)
    assert found.verdict is Verdict.DEGRADED


def test_split_of_a_restored_cluster_is_still_detected() -> None:
    removals = tuple(ConfChange(101 + n, "remove", node(n), "", (), forced=True) for n in (1, 2))
    apart = data(0, members(0), last=(3, 103), commit=103, changes=(*BOOTSTRAP_ENTRIES, *removals), removed=OLD)
    later = [
        stopped(n, replace(RESTORED[n], log=data(n, last=(9, 140), changes=BOOTSTRAP_ENTRIES).log)) for n in (1, 2)
    ]
    assert_choice(survey(stopped(0, apart), *later), STILL_IN_WAL, keeps=1, discards=[0])


def test_old_members_in_a_restored_database_do_not_count() -> None:
    """Three of six would not be a quorum, although a real quorum has its data."""
    old = tuple(replace(member(n), id=node(n) + 0x100) for n in THREE)
    given = [data(n, (*members(*THREE), *old), changes=BOOTSTRAP_ENTRIES) for n in THREE]
    for up in (THREE, (0, 1)):
        hosts = survey(*(stopped(n, given[n]) if n in up else emptied(n) for n in THREE))
        found = diagnose(inventory(), hosts)
        assert (found.verdict, found.acts) == (Verdict.RESTARTABLE, False)
        assert "3 voting members" in proof(found)


def test_run_stops_if_old_and_current_members_cannot_be_told_apart() -> None:
    old = tuple(replace(member(n), id=node(n) + 0x100) for n in THREE)
    given = [data(n, (*members(*THREE), *old)) for n in THREE]
    found = diagnose(inventory(), survey(*(stopped(n, given[n]) for n in (0, 1)), emptied(2)))
    assert (found.verdict, found.may_continue, found.acts) == (Verdict.UNPROVEN, False, False)
    assert f"The database of {name(0)} lists several members at {peer(0)}, {peer(1)}, {peer(2)}" in proof(found)
    assert codes(found) == [("member-list-unknown", "")]


def test_member_list_that_predates_a_received_snapshot_is_not_compared() -> None:
    """The leader sent a snapshot that etcd has not installed yet. The old database still lists a removed member."""
    sent = data(0, last=(3, 120), commit=120, consistent=80)
    assert sent.log is not None
    sent = replace(sent, log=replace(sent.log, snapshot_index=120, snapshot_term=3, first_index=None))
    knows = data(1, members(0, 1), last=(3, 110), removed=(node(2),))
    found = diagnose(inventory(), survey(stopped(0, sent), stopped(1, knows), emptied(2)))
    assert ("split-history", "") not in codes(found)
