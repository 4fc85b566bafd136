"""Verdicts for a cluster without quorum (lost, restartable, unproven), and the choice of the survivor."""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from functools import partial

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.data_dir import unreadable
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.running import FailedUrl, RunningEtcd
from requorum.hosts.facts.network.peers import Outcome
from requorum.inventory import Inventory
from requorum.run.loss import Unread
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    FIVE,
    THREE,
    conf,
    data,
    emptied,
    facts,
    inventory,
    leaderless,
    machine,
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
from tests.unit.hosts.diagnosis.choices import assert_choice, decided, keeping
from tests.unit.hosts.diagnosis.messages import advice, codes, proof, with_starts
from tests.unit.made_certificates import CONF, NOW, certificate, files


def test_lost_when_two_of_three_are_emptied() -> None:
    found = diagnose(inventory(), survey(leaderless(0), emptied(1), emptied(2)))
    assert found.verdict is Verdict.LOST
    assert found.acts
    assert found.survivor == name(0)
    assert (found.members, found.others, found.joiners, found.missing) == (names(0), names(1, 2), names(1, 2), ())
    assert found.possible_loss.unread is Unread.UNKNOWN
    assert "Quorum needs 2 members, and only 1 can come back." in found.proof


@pytest.mark.parametrize(("committed", "verdict"), [(98, Verdict.LOST), (99, Verdict.LOST), (100, Verdict.UNFINISHED)])
def test_forced_start_that_elected_no_leader_is_repeated(committed: int, verdict: Verdict) -> None:
    """Its database lists only itself. Started normally, it would wait for votes from the members in its WAL."""
    changes = tuple(ConfChange(98 + n, "remove", node(n), "", (), forced=True) for n in (1, 2))
    alone = data(0, members(0), commit=committed, consistent=97, changes=changes, removed=(node(1), node(2)))
    others = (emptied(1, fenced=True, marker=recovery_marker()), emptied(2, fenced=True, marker=recovery_marker()))
    found = diagnose(inventory(), survey(stopped(0, alone, marker=recovery_marker()), *others))
    assert (found.verdict, found.survivor, found.acts) == (verdict, name(0), True)
    assert (f"The forced start of {name(0)} elected no leader" in proof(found)) == (verdict is Verdict.LOST)


def test_first_force_of_the_only_member_is_no_repetition_and_loses_nothing() -> None:
    """Its member list looks like that of an interrupted force, but no voter was dropped from it."""
    only_member = leaderless(0, data(0, members(0)))
    diagnosis = decided(survey(only_member), Decisions(survivor=name(0)))
    assert (diagnosis.verdict, diagnosis.acts) == (Verdict.LOST, True)
    assert diagnosis.possible_loss.unread is Unread.ALL_READ
    assert not diagnosis.possible_loss.is_forced_again
    assert "has to be repeated" not in proof(diagnosis)


@pytest.mark.parametrize(("days_valid", "code"), [(5, "certificate-expired"), (365, "client-url-not-serving")])
def test_a_quorum_that_rejects_its_clients_is_explained_by_an_expired_certificate(days_valid: int, code: str) -> None:
    """The peers keep their old connections. Advice about the client URL would not bring the clients back."""
    hosts = []
    for number in THREE:
        address = f"10.0.0.{10 + number}"
        url = f"https://{address}:2379"
        settings = conf(number, **CONF, ETCD_ADVERTISE_CLIENT_URLS=url)
        leaf = certificate("leaf", names=[address], begins=NOW - timedelta(days=10), days=days_valid)
        running = RunningEtcd(
            committing_urls=("http://127.0.0.1:2381",), failed_urls=(FailedUrl(url, Outcome.REJECTED),)
        )
        hosts.append(replace(leaderless(number), conf=settings, certificates=files(leaf), running=running))
    diagnosis = diagnose(inventory(), survey(*hosts))
    assert (diagnosis.verdict, diagnosis.acts) == (Verdict.DEGRADED, False)
    assert set(codes(diagnosis)) == {(code, host) for host in names(*THREE)}


@pytest.mark.parametrize("back", [unreachable(2), unreachable(2, alive=True)], ids=["not declared lost", "login fails"])
def test_forced_start_is_not_repeated_while_a_host_may_be_back(back: UnreachableHost) -> None:
    """Its database lists no other member, but the lost members may have come back and formed a quorum."""
    changes = tuple(ConfChange(98 + n, "remove", node(n), "", (), forced=True) for n in (1, 2))
    alone = data(0, members(0), commit=98, consistent=97, changes=changes, removed=(node(1), node(2)))
    hosts = survey(stopped(0, alone, marker=recovery_marker()), unreachable(1), back)
    found = diagnose(inventory(lost=[1, 2] if back.alive else [1]), hosts)
    assert (found.verdict, found.acts) == (Verdict.UNPROVEN, False)
    assert name(2) in advice(found)
    assert name(1) not in advice(found)


def test_removal_by_a_quorum_is_not_an_interrupted_forced_start() -> None:
    """The commit index on disk lags after a power loss. Three members have their data, so none is forced."""
    removal = (ConfChange(100, "remove", node(3), "", ()),)
    hosts = [
        stopped(n, data(n, members(0, 1, 2), commit=99, changes=removal, removed=(node(3),)), marker=recovery_marker())
        for n in range(3)
    ]
    assert diagnose(inventory(), survey(*hosts)).verdict is Verdict.RESTARTABLE


def test_lost_when_two_of_three_are_unreachable_and_declared_lost() -> None:
    found = diagnose(inventory(lost=[1, 2]), survey(leaderless(0), unreachable(1), unreachable(2)))
    assert found.verdict is Verdict.LOST
    assert (found.others, found.joiners, found.missing) == ((), (), names(1, 2))


def test_only_the_hosts_listed_in_rejoin_join() -> None:
    found = diagnose(inventory(rejoin=[2]), survey(leaderless(0), emptied(1), emptied(2)))
    assert (found.others, found.joiners, found.missing) == (names(1, 2), names(2), names(1))


def test_lost_when_three_of_five_are_gone() -> None:
    five = members(*FIVE)
    left = (leaderless(0, data(0, five)), leaderless(1, data(1, five, last=(2, 101))))
    found = diagnose(inventory(5, lost=[4]), survey(*left, emptied(2), emptied(3), unreachable(4)))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))
    assert (found.others, found.joiners, found.missing) == (names(0, 2, 3), names(0, 2, 3), names(4))


@pytest.mark.parametrize(("with_data", "verdict"), [(3, Verdict.LOST), (4, Verdict.RESTARTABLE)])
def test_seven_members_need_four_with_data(with_data: int, verdict: Verdict) -> None:
    seven = members(*range(7))
    hosts = [stopped(n, data(n, seven)) if n < with_data else emptied(n) for n in range(7)]
    assert diagnose(inventory(7), survey(*hosts)).verdict is verdict


def test_not_lost_when_two_of_five_are_gone() -> None:
    five = members(*FIVE)
    hosts = [leaderless(n, data(n, five)) for n in range(3)]
    found = diagnose(inventory(5), survey(*hosts, emptied(3), emptied(4)))
    assert found.verdict is Verdict.RESTARTABLE


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        (stopped(1), "The next recovery starts"),
        (stopped(1, masked=True), "systemctl unmask etcd"),
        (leaderless(1), "journalctl -u etcd"),
    ],
)
def test_restartable_says_how_to_continue(host: HostFacts, expected: str) -> None:
    found = diagnose(inventory(), {**survey(leaderless(0), emptied(2)), name(1): host})
    assert (found.verdict, found.may_continue) == (Verdict.RESTARTABLE, False)
    assert not found.acts
    assert expected in advice(found)


def test_restartable_lists_the_easiest_member_to_start_first() -> None:
    """A member that is already running is not listed. It is waiting for the others."""
    five = members(*FIVE)
    hosts = (leaderless(0, data(0, five)), stopped(1, fenced=True), stopped(2, masked=True), stopped(3))
    read = [replace(host, data=data(n, five)) for n, host in enumerate(hosts)]
    found = diagnose(inventory(5), with_starts(survey(*read, emptied(4, fenced=True))))
    assert found.verdict is Verdict.RESTARTABLE
    assert found.to_start == names(3, 2, 1)


@pytest.mark.parametrize("index", [95, 99, 100], ids=["in the database", "its last entry", "above it"])
def test_restartable_although_an_addition_was_rejected(index: int) -> None:
    """A `member add` with a URL that is in use is committed, but rejected when applied. It adds no voter."""
    rejected = (ConfChange(index, "add", 0xF4, "", (peer(1),)),)
    one, two = (stopped(n, data(n, commit=100, changes=rejected)) for n in (0, 1))
    assert diagnose(inventory(), survey(one, two, emptied(2))).verdict is Verdict.RESTARTABLE


def test_restartable_although_declared_lost() -> None:
    """A forced start would discard what the returned member had acknowledged."""
    found = diagnose(inventory(lost=[1, 2]), survey(leaderless(0), stopped(1), unreachable(2)))
    assert (found.verdict, found.may_continue) == (Verdict.RESTARTABLE, False)


def test_unproven_while_hosts_are_unreachable() -> None:
    found = diagnose(inventory(), survey(leaderless(0), unreachable(1), unreachable(2)))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert f"`--lost {name(1)}`" in advice(found)
    assert f"`--lost {name(2)}`" in advice(found)


def test_unproven_while_one_unreachable_host_could_complete_the_quorum() -> None:
    found = diagnose(inventory(lost=[2]), survey(leaderless(0), unreachable(1), unreachable(2)))
    assert found.verdict is Verdict.UNPROVEN
    assert name(1) in advice(found)
    assert name(2) not in advice(found)


@pytest.mark.parametrize("listed", [members(*FIVE), members(0, 1, 2, 3)], ids=["a member", "not yet in the newest WAL"])
def test_unproven_while_an_unreachable_host_may_have_the_newest_data(listed: tuple[Member, ...]) -> None:
    """It cannot complete a quorum. But a forced start would lose its writes without the operator's consent."""
    hosts = survey(leaderless(0, data(0, listed)), emptied(1), emptied(2), emptied(3), unreachable(4))
    found = diagnose(inventory(5), hosts)
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert f"`--lost {name(4)}`" in advice(found)
    declared = diagnose(inventory(5, lost=[4]), hosts)
    assert (declared.verdict, declared.survivor, declared.acts) == (Verdict.LOST, name(0), True)


@pytest.mark.parametrize("alive", [False, True], ids=["switched off", "login fails"])
def test_new_host_that_is_not_ready_can_be_left_out(alive: bool) -> None:
    """`lost: true` is ignored for a host whose SSH server responds, and this host has no data to lose."""
    hosts = (leaderless(0), emptied(1), emptied(2))
    found = diagnose(inventory(4, lost=[3] if alive else []), survey(*hosts, unreachable(3, alive=alive)))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert "a new host that never had a member, take it out of the inventory" in found.advice[-1]
    assert diagnose(inventory(), survey(*hosts)).acts


def test_unproven_while_the_unreachable_hosts_could_be_a_quorum() -> None:
    """The only reached host is emptied, so the member list is not known."""
    found = diagnose(inventory(), survey(emptied(0), unreachable(1), unreachable(2)))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert codes(found)[0] == ("no-usable-data", "")


def test_database_without_a_wal_is_reported() -> None:
    """An operator who copied a snapshot file into the data directory needs to know why it does not count."""
    without_wal = replace(emptied(0), machine=machine(0, has_wal=False, data_entries=("member",)))
    found = diagnose(inventory(), survey(without_wal, unreachable(1), unreachable(2)))
    reason = "Its data has no WAL (/var/lib/etcd/member/wal) and is unusable."
    assert f"{name(0)}: {reason}" in proof(found)
    with_survivor = diagnose(inventory(lost=[2]), survey(without_wal, leaderless(1), unreachable(2)))
    assert any(f"m0 on {name(0)}: {reason}" in line for line in with_survivor.proof)


def test_unproven_while_a_member_is_not_in_the_inventory() -> None:
    """The quorum is counted from the member list, never from the inventory."""
    listed = members(0, 7, 8)
    found = diagnose(inventory(1), survey(leaderless(0, data(0, listed))))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert f"m7 ({peer(7)})" in proof(found)
    assert "etcd.hosts" in advice(found)


def test_unproven_while_a_lost_host_refuses_the_login() -> None:
    found = diagnose(inventory(lost=[1, 2]), survey(leaderless(0), unreachable(1, alive=True), unreachable(2)))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert "known_hosts" in advice(found)
    assert "broken for good, power it off" in advice(found)


def test_unproven_with_data_of_two_clusters() -> None:
    hosts = survey(leaderless(0), leaderless(1, data(1, cluster=0xC2)), emptied(2))
    assert_choice(hosts, f"{name(0)} has data of cluster c1, and {name(1)} of c2.", keeps=0, discards=[1])


def test_unproven_when_no_host_can_be_reached() -> None:
    found = diagnose(inventory(lost=[0, 1, 2]), survey(unreachable(0), unreachable(1), unreachable(2)))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert codes(found) == [("no-host-reachable", ""), *(("host-unreachable", name(n)) for n in THREE)]
    assert "no route to host" in proof(found)


def test_unproven_when_no_data_can_be_read_says_why() -> None:
    hosts = [facts(n, data=unreadable("the database cannot be read: I/O error")) for n in range(3)]
    found = diagnose(inventory(), survey(*hosts))
    assert found.verdict is Verdict.UNPROVEN
    assert f"{name(0)}, {name(1)}, {name(2)}: The database cannot be read: I/O error" in proof(found)


def five_with(
    *extra: HostFacts, survivor: int | None = None
) -> tuple[Inventory, dict[str, HostFacts | UnreachableHost]]:
    """Return five members that are emptied, except for the hosts given."""
    hosts = survey(*(emptied(n) for n in FIVE))
    return inventory(5, survivor=survivor), hosts | survey(*extra)


def with_data(
    n: int, listed: tuple[Member, ...] = members(*FIVE), *, last: tuple[int, int] = (2, 100), commit: int = 99,
    consistent: int = 99, revision: int = 50, stale: bool = False,
) -> HostFacts:  # fmt: skip
    return leaderless(
        n, data(n, listed, last=last, commit=commit, consistent=consistent, revision=revision, stale=stale)
    )


@pytest.mark.parametrize(
    ("less", "more"),
    [
        (partial(with_data, commit=98, consistent=98), partial(with_data, commit=99, consistent=98)),
        (partial(with_data, commit=98, consistent=98), partial(with_data, commit=97, consistent=99)),
        (partial(with_data, last=(2, 200)), partial(with_data, last=(3, 100))),
        (partial(with_data, last=(2, 100)), partial(with_data, last=(2, 101))),
        (partial(with_data, revision=50), partial(with_data, revision=51)),
    ],
)
@pytest.mark.parametrize(("worse", "better"), [(0, 1), (1, 0)])
def test_survivor_has_the_most_data(
    less: Callable[[int], HostFacts], more: Callable[[int], HostFacts], worse: int, better: int
) -> None:
    found = diagnose(*five_with(less(worse), more(better)))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(better))


def test_stopped_member_with_more_data_is_preferred_to_a_running_one() -> None:
    running = with_data(0, last=(2, 90), commit=90, consistent=90, revision=40)
    diagnosis = diagnose(*five_with(running, stopped(4, data(4, members(*FIVE)))))
    assert (diagnosis.verdict, diagnosis.acts, diagnosis.survivor) == (Verdict.LOST, True, name(4))


def test_tie_goes_to_the_first_host_of_the_inventory() -> None:
    found = diagnose(*five_with(with_data(1), with_data(0)))
    assert found.survivor == name(0)


def test_named_survivor_with_as_much_data_is_accepted() -> None:
    found = diagnose(*five_with(with_data(0), with_data(1), survivor=1))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))


def test_named_survivor_with_less_data_is_refused() -> None:
    found = diagnose(*five_with(with_data(0), with_data(1, last=(2, 90), commit=90, consistent=90), survivor=1))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert f"{name(0)} has more data" in proof(found)
    assert "rerun with `--survivor " in advice(found)


@pytest.mark.parametrize("named", [None, 0])
def test_markers_do_not_fix_the_survivor_before_the_forced_start(named: int | None) -> None:
    """A killed run had selected the member that is behind. Nothing is lost yet, so a better choice still applies."""
    marker = recovery_marker(survivor=1)
    behind = with_data(1, last=(2, 90), commit=90, consistent=90)
    hosts = [replace(host, marker=marker) for host in (with_data(0), behind)]
    diagnosis = diagnose(*five_with(*hosts, survivor=named))
    assert (diagnosis.verdict, diagnosis.survivor) == (Verdict.LOST, name(0))


def test_named_survivor_without_data_is_refused() -> None:
    found = diagnose(*five_with(with_data(0), with_data(1), survivor=2))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert f"The candidates are: {', '.join(names(0, 1))}" in advice(found)


def test_learner_is_never_the_survivor() -> None:
    listed = members(0, 1, 2, 3, learners=[3])
    hosts = survey(with_data(0, listed, commit=98, consistent=98), emptied(1), emptied(2), with_data(3, listed))
    found = diagnose(inventory(4), hosts)
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(0))
    assert f"{name(3)} cannot be the survivor. It is a learner, so etcd would panic." in found.proof
    assert f"The survivor is {name(0)}. No candidate has more data." in found.proof, "both WALs end at entry 100"


def test_database_of_the_only_remaining_learner_is_pointed_out() -> None:
    """The voter was lost before the promotion. The learner may have every write, unlike an old snapshot."""
    listed = members(0, 1, learners=[1])
    found = diagnose(
        inventory(lost=[0, 2]), survey(unreachable(0), stopped(1, data(1, listed, revision=70)), unreachable(2))
    )
    assert (found.verdict, found.acts) == (Verdict.UNPROVEN, False)
    assert f"{name(1)} may have the newest data (revision 70). Leave its data as it is" in advice(found)
    assert "To salvage that data" in advice(found)
    assert found.problems[0].decisions == keeping(1)


def test_learner_does_not_count_for_the_quorum() -> None:
    listed = members(0, 1, 2, 3, learners=[3])
    found = diagnose(inventory(4), survey(with_data(0, listed), emptied(1), emptied(2), with_data(3, listed)))
    assert "A quorum needs 2." in proof(found)


def test_removed_member_is_never_the_survivor() -> None:
    """Member 2 was removed before the outage. Its WAL may not show that, but its database does."""
    without = members(0, 1)
    gone = data(2, without, removed=(node(2),))
    found = diagnose(inventory(), survey(leaderless(0, data(0, without)), emptied(1), stopped(2, gone)))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(0))
    assert "It was removed" in proof(found)


def test_the_only_data_is_salvaged_if_its_member_was_removed() -> None:
    removed = stopped(2, data(2, members(0, 1), removed=(node(2),)))
    diagnosis = diagnose(inventory(), survey(emptied(0), emptied(1), removed))
    assert (diagnosis.verdict, diagnosis.acts) == (Verdict.UNPROVEN, False)
    assert codes(diagnosis) == [("no-eligible-survivor", "")]
    assert diagnosis.problems[0].decisions == keeping(2)


def test_damaged_data_blocks_a_forced_start_until_it_is_declared_lost() -> None:
    """It cannot complete a quorum, but once repaired it may have the newest data."""
    _, hosts = five_with(with_data(0), leaderless(1, data(1, members(*FIVE), last=(2, 190), error="a checksum")))
    found = diagnose(inventory(5), hosts)
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert codes(found)[-1] == ("data-damaged", name(1))
    assert f"{name(1)}: Do not start etcd on this data" in advice(found)
    declared = diagnose(inventory(5, lost=[1]), hosts)
    assert (declared.verdict, declared.survivor) == (Verdict.LOST, name(0))


def test_database_may_be_ahead_by_the_entries_that_a_forced_start_appends() -> None:
    """These are the removals of the four other members and the new leader's empty entry."""
    found = diagnose(*five_with(with_data(0), with_data(1, consistent=100, commit=95)))
    assert found.survivor == name(1)


def test_unproven_when_no_member_can_be_forced() -> None:
    found = diagnose(*five_with(with_data(0, stale=True)))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert codes(found) == [("no-eligible-survivor", "")]


@pytest.mark.parametrize(("second", "settling"), [(leaderless(1), True), (stopped(1), False)])
def test_running_members_may_be_about_to_elect_a_leader(second: HostFacts, settling: bool) -> None:
    assert diagnose(inventory(), survey(leaderless(0), second, emptied(2))).settling is settling


def test_unreachable_host_is_matched_by_a_fully_qualified_member_name() -> None:
    """Member names are fully qualified, URLs use addresses, and the inventory has only short names."""
    listed = tuple(replace(m, name=f"{name(n)}") for n, m in enumerate(members(*THREE)))
    short = replace(inventory(), etcd=replace(inventory().etcd, hosts=tuple(
        replace(host, name=host.name.partition(".")[0], address=host.name.partition(".")[0], lost=n > 0)
        for n, host in enumerate(inventory().etcd.hosts)
    )))  # fmt: skip
    first, second, third = short.host_names
    here = replace(stopped(0, data(0, listed=listed)), name=first)
    found = diagnose(
        short,
        {first: here, second: UnreachableHost(second, "no route", ""), third: UnreachableHost(third, "no route", "")},
    )
    assert (found.verdict, found.acts, found.missing) == (Verdict.LOST, True, (second, third))


def test_member_that_never_started_is_shown_by_its_id() -> None:
    """It was added as a voter, as before etcd 3.4, and the run was killed. Its host has left the inventory."""
    found = diagnose(inventory(), survey(leaderless(0, data(0, members(0, 9, unstarted=[9]))), emptied(1), emptied(2)))
    assert f"Member {node(9):x} was added at http://10.0.0.19:2380 and has never started." in found.proof
