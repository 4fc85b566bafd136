"""States that resemble an ordinary outage: data from emptied hosts, hosts with broken SSH, and a misleading quorum."""

from collections.abc import Callable
from dataclasses import replace
from typing import NoReturn

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.api.responses import Status
from requorum.etcd.storage.data_dir import unreadable
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.preflight.start_failures import down_reasons
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.storage.member_data import read_settled
from requorum.inventory.decisions import with_decisions
from requorum.remote.errors import LoginShellError, RemoteError, SudoRefusedError
from requorum.run.unknown import UnsurveyedError, as_unreachable
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    FIVE,
    STOPPED,
    THREE,
    conf,
    data,
    emptied,
    facts,
    healthy,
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
from tests.unit.hosts.diagnosis.messages import advice, codes, proof, text, with_starts


def bootstrapped(n: int) -> HostFacts:
    """Return an emptied host on which etcd has started once and is now stopped."""
    return stopped(n, data(n, last=(2, 8), commit=8, consistent=3, revision=1, unwritten=True))


def refused(found: HostDiagnosis, verdict: Verdict, *expected: str) -> None:
    assert (found.verdict, found.may_continue, found.acts) == (verdict, False, False)
    for output in expected:
        assert output in text(found)


def test_member_data_on_two_hosts_is_refused() -> None:
    """An old backup of member 0 was restored on another host. Taking the copy for the member would lose writes."""
    copy = data(0, last=(2, 60), commit=60, consistent=60, revision=30)
    evidence = f"{name(1)} has the data of the member of {name(0)}."
    assert_choice(
        survey(stopped(0), stopped(1, copy), emptied(2)), evidence, keeps=0, discards=[1], code="cloned-member"
    )


@pytest.mark.parametrize(
    "copy", [replace(healthy(2), api=healthy(0).api), stopped(2, data(0))], ids=["running", "stopped"]
)
def test_member_on_two_hosts_is_refused_with_quorum(copy: HostFacts) -> None:
    """A copy that is started writes its own name and URL into the member list, and then crashes repeatedly."""
    evidence = f"{name(2)} has the data of the member of {name(0)}."
    assert_choice(survey(healthy(0), healthy(1), copy), evidence, keeps=0, discards=[2], code="cloned-member")


def test_swapped_data_is_not_started() -> None:
    hosts = survey(stopped(0), stopped(1, data(2)), stopped(2, data(1)))
    evidence = f"{name(1)} has the data of the member of {name(2)}."
    assert_choice(hosts, evidence, keeps=0, discards=[1, 2], code="cloned-member")


OLD, NEW = {32: (2, 111), 64: (2, 222)}, {32: (2, 999)}


def test_cluster_bootstrapped_by_emptied_hosts_and_written_to_is_refused() -> None:
    """All hosts have data for the same member IDs. Started together, Raft would mix the two histories."""
    ours, theirs = data(0, samples=OLD), {"samples": NEW, "last": (2, 40), "commit": 40, "consistent": 40}
    found = diagnose(
        inventory(), survey(stopped(0, ours), stopped(1, data(1, **theirs)), stopped(2, data(2, **theirs)))
    )
    refused(
        found, Verdict.UNPROVEN, f"{name(0)} and {name(1)} have committed different entries at index 32", "Do not start"
    )
    same = survey(stopped(0, ours), stopped(1, data(1, samples={32: (2, 111)})), emptied(2))
    assert diagnose(inventory(), same).verdict is Verdict.RESTARTABLE


def test_only_committed_entries_distinguish_histories() -> None:
    other = data(1, samples={**OLD, 64: (3, 5)}, last=(3, 64), commit=63, consistent=63)
    stored = data(0, samples=OLD, last=(2, 64), commit=63, consistent=63)
    assert (
        diagnose(inventory(), survey(stopped(0, stored), stopped(1, other), emptied(2))).verdict is Verdict.RESTARTABLE
    )


def test_marker_does_not_make_two_clusters_one() -> None:
    """Every host is marked long before the forced start. Data bootstrapped in between must not count as a member's."""
    theirs = {"samples": NEW, "last": (2, 40), "commit": 40, "consistent": 40}
    for marked in ((0,), (0, 1, 2)):
        ours = [recovery_marker() if n in marked else None for n in range(3)]
        hosts = survey(
            stopped(0, data(0, samples=OLD), marker=ours[0]),
            *(stopped(n, data(n, **theirs), marker=ours[n]) for n in (1, 2)),  # type: ignore[arg-type]
        )
        assert_choice(hosts, "have committed different entries at index 32", keeps=1, discards=[0])


def test_unwritten_wals_and_those_left_by_a_forced_start_may_differ() -> None:
    new = bootstrapped(1).data
    assert new is not None
    hosts = survey(stopped(0, data(0, samples={8: (2, 1)})), stopped(1, replace(new, samples={8: (2, 2)})), emptied(2))
    assert diagnose(inventory(), hosts).verdict is Verdict.LOST
    removes = tuple(ConfChange(index, "remove", node(n), "", (), forced=True) for index, n in ((31, 1), (32, 2)))
    ended = data(0, members(0), samples=OLD, changes=removes, removed=(node(1), node(2)))
    begun = data(0, samples=OLD, changes=removes, last=(2, 32), commit=30, consistent=30)
    # etcd 3.5 records the removals as applied before the election.
    applied = data(
        0, members(0), samples=OLD, changes=removes, last=(2, 32), commit=30, removed=(node(1), node(2)), consistent=32
    )
    for forced in (ended, begun, applied):
        hosts = survey(
            stopped(0, forced, marker=recovery_marker()),
            stopped(1, data(1, samples=NEW), marker=recovery_marker()),
            emptied(2),
        )
        assert "different entries" not in "\n".join(diagnose(inventory(), hosts).proof)


def test_data_bootstrapped_by_emptied_hosts_does_not_count() -> None:
    found = diagnose(inventory(), survey(stopped(0), bootstrapped(1), bootstrapped(2)))
    assert (found.verdict, found.survivor, found.others) == (Verdict.LOST, name(0), names(1, 2))
    assert "WAL contains no writes" in proof(found)


def test_data_bootstrapped_by_an_emptied_host_is_never_forced() -> None:
    found = diagnose(inventory(lost=[1, 2]), survey(bootstrapped(0), unreachable(1), unreachable(2)))
    refused(found, Verdict.UNPROVEN, "WAL contains no writes", "restore the cluster from a snapshot", "by hand")


def test_unwritten_wal_with_another_cluster_id_counts_as_empty() -> None:
    other = stopped(1, data(1, cluster=0xC2, revision=1, unwritten=True))
    found = diagnose(inventory(), survey(leaderless(0), other, emptied(2)))
    assert (found.verdict, found.acts, found.survivor, found.joiners) == (Verdict.LOST, True, name(0), names(1, 2))


@pytest.mark.parametrize("committed", [False, True])
def test_voter_added_by_the_last_wal_entry_must_be_accounted_for(committed: bool) -> None:
    """The commit index reaches this disk later. The other members may have continued with the new voter."""
    added = ConfChange(100, "add", node(3), "m3", (peer(3),), 2)
    stored = data(0, changes=(added,), commit=99 + committed)
    for known in (False, True):
        found = diagnose(
            inventory(3 + known, lost=[1, 2]),
            survey(stopped(0, stored), *(unreachable(n) for n in range(1, 3 + known))),
        )
        refused(found, Verdict.UNPROVEN, f"`--lost {name(3)}`" if known else "Add the host of m3")
    assert (
        diagnose(inventory(4, lost=[1, 2, 3]), survey(stopped(0, stored), *map(unreachable, (1, 2, 3)))).verdict
        is Verdict.LOST
    )


@pytest.mark.parametrize("ahead", [{"revision": 51}, {"commit": 101}, {"consistent": 101}])
def test_quorum_behind_a_stopped_member_is_refused(ahead: dict[str, int]) -> None:
    hosts = survey(stopped(0, data(0, **ahead)), healthy(1), healthy(2))
    kept, others = (0, [1, 2]) if "revision" in ahead else (1, [0])
    assert_choice(hosts, "The running cluster is at revision 50, entry 100.", keeps=kept, discards=others)


def test_quorum_in_an_earlier_term_than_a_stopped_member_is_refused() -> None:
    """Emptied hosts have bootstrapped under the old IDs, and have since written as much as the old cluster had."""
    hosts = survey(stopped(0, data(0, last=(7, 90), revision=40)), healthy(1), healthy(2))
    assert_choice(hosts, "ends in term 7, but the running cluster is in term 2", keeps=1, discards=[0])


def test_member_that_writes_to_its_database_may_have_quorum() -> None:
    """Its certificates may have expired while connected clients keep writing. Nothing is damaged or lost."""
    error = "the database cannot be read: etcd is writing to it"
    writes = replace(leaderless(0), data=replace(data(0, error=error), busy=True))
    for lost in ((), (0, 1, 2)):
        found = diagnose(inventory(lost=lost), survey(writes, emptied(1), emptied(2)))
        refused(found, Verdict.UNPROVEN, "keeps writing to its database", "Stop nothing and force nothing")
        assert [one.code for one in found.problems] == ["writing-but-not-responding"]


@pytest.mark.parametrize("field", ["marker", "forced_by"])
def test_survivor_may_be_behind_the_members_that_it_removed(field: str) -> None:
    """A recovery forced it, with `accept_loss` or while the others were away. They rejoin whatever they have."""
    survivor = replace(healthy(0, members(0)), **{field: recovery_marker()})  # type: ignore[arg-type]
    alone = survey(survivor, stopped(1, data(1, revision=90)), emptied(2))
    assert diagnose(inventory(), alone).verdict is Verdict.UNFINISHED


@pytest.mark.parametrize("fenced", [False, True])
def test_marker_does_not_excuse_a_quorum_that_is_behind(fenced: bool) -> None:
    """A run was killed before the forced start. Its survivor then formed a quorum with an emptied host."""
    hosts = survey(
        healthy(0, marker=recovery_marker()),
        stopped(1, data(1, revision=90), fenced=fenced),
        healthy(2, marker=recovery_marker()),
    )
    assert_choice(hosts, f"{name(1)} is at revision 90", keeps=1, discards=[0, 2])


@pytest.mark.parametrize(("host", "may_continue"), [(leaderless, True), (stopped, False)])
def test_running_learner_of_a_recovery_may_be_ahead_of_the_leader(
    host: Callable[..., HostFacts], may_continue: bool
) -> None:
    """Its data is read after the survivor's status, while clients write. A stopped learner has no such excuse."""
    listed = members(0, 2, learners=[2])
    hosts = survey(healthy(0, listed, marker=recovery_marker()), emptied(1), host(2, data(2, listed, revision=51)))
    assert diagnose(inventory(), hosts).may_continue is may_continue


def test_quorum_next_to_data_of_another_cluster_is_refused() -> None:
    hosts = survey(stopped(0, data(0, cluster=0xC2)), healthy(1), healthy(2))
    assert_choice(hosts, f"{name(1)} has data of cluster c1, and {name(0)} of c2.", keeps=1, discards=[0])


def test_quorum_replaces_a_member_that_an_emptied_host_bootstrapped() -> None:
    found = diagnose(inventory(), survey(bootstrapped(0), healthy(1), healthy(2)))
    assert (found.verdict, found.acts, found.removals) == (Verdict.DEGRADED, True, (members(0)[0],))


def hearing(host: HostFacts, *numbers: int) -> HostFacts:
    return replace(host, listening_peer_urls=tuple(peer(n) for n in numbers))


def test_listening_host_that_refuses_the_login_is_not_to_be_powered_off() -> None:
    found = diagnose(inventory(), survey(hearing(leaderless(0), 1), unreachable(1, alive=True), unreachable(2)))
    output = advice(found)
    assert "Compare it, then add it to known_hosts" in output
    assert codes(found)[0] == ("host-still-running", name(1))
    assert "power the host off" not in output


def test_lost_host_that_listens_is_still_running() -> None:
    found = diagnose(inventory(lost=[1, 2]), survey(hearing(leaderless(0), 1), unreachable(1), unreachable(2)))
    refused(found, Verdict.UNPROVEN, f"{peer(1)} accepts connections from {name(0)}", "Fix SSH")


def test_lost_host_that_listens_is_not_removed_from_a_quorum() -> None:
    hosts = survey(hearing(healthy(0), 2), healthy(1), unreachable(2))
    refused(diagnose(inventory(lost=[2]), hosts), Verdict.DEGRADED, "Its etcd may still be running")


def test_unreadable_data_does_not_count_as_gone() -> None:
    broken = facts(1, data=unreadable("the database cannot be read: I/O error"))
    hosts = survey(leaderless(0), broken, emptied(2))
    refused(diagnose(inventory(), hosts), Verdict.UNPROVEN, "cannot be read", "--replace")
    assert diagnose(inventory(lost=[1]), hosts).verdict is Verdict.LOST


AHEAD = "Its database (member/snap/db) is ahead of its log: expected entry 99 in member/wal, found 95 as the last"


def ahead(n: int, revision: int = 50) -> HostFacts:
    """Return a member whose database has entries that its WAL lacks.

    etcd would skip as many of the leader's entries.
    """
    return stopped(n, data(n, last=(2, 95), commit=95, consistent=101, revision=revision, error=AHEAD))


def test_database_ahead_of_its_wal_must_not_be_started() -> None:
    """It does not count as gone either. It may have the only copy of some writes, so the operator must decide."""
    hosts = survey(stopped(0), ahead(1), emptied(2))
    found = diagnose(inventory(), hosts)
    refused(found, Verdict.UNPROVEN, f"m1 on {name(1)}: {AHEAD}", "Do not start etcd on this data", "--replace")
    assert "systemctl start" not in advice(found)
    declared = diagnose(inventory(lost=[1]), hosts)
    assert (declared.verdict, declared.survivor, declared.others) == (Verdict.LOST, name(0), names(1, 2))
    assert f"m1 on {name(1)}: {AHEAD}" in proof(declared)


def test_damaged_member_is_not_started_when_the_others_are_a_quorum() -> None:
    read = survey(stopped(0), ahead(1), stopped(2))
    found, planned = diagnose(inventory(), read), diagnose(inventory(), with_starts(read))
    refused(found, Verdict.RESTARTABLE, AHEAD, f"{name(1)}: Do not start etcd on this data")
    assert codes(found) == [("data-damaged", name(1)), ("members-stopped", "")]
    assert planned.to_start == names(0, 2)


def test_an_unreadable_wal_needs_no_decision_beside_a_quorum_that_the_member_was_in() -> None:
    bad = stopped(2, unreadable("The WAL cannot be read: a checksum"))
    found = diagnose(inventory(), survey(healthy(0), healthy(1), bad))
    assert (found.acts, found.removals, found.joiners) == (True, members(2), names(2))
    listed = members(0, 1, 2, unstarted=[2])
    assert not diagnose(inventory(), survey(healthy(0, listed), healthy(1, listed), bad)).removals


def test_damaged_data_that_is_ahead_of_the_quorum_must_be_declared_lost() -> None:
    bad = ahead(2)
    hosts = survey(healthy(0), healthy(1), bad)
    found = diagnose(inventory(), hosts)
    refused(found, Verdict.DEGRADED, bad.data.error if bad.data else "", "--replace")
    assert "systemctl start" not in advice(found)
    declared = diagnose(inventory(lost=[2]), hosts)
    assert (declared.verdict, declared.acts, declared.removals) == (Verdict.DEGRADED, True, (members(2)[0],))
    assert declared.joiners == names(2)


@pytest.mark.parametrize("others", [(healthy(0), healthy(1)), (stopped(0), stopped(1)), (stopped(0), emptied(1))])
def test_readable_writes_of_damaged_data_are_not_given_up_by_lost(others: tuple[HostFacts, ...]) -> None:
    hosts = with_starts(survey(*others, ahead(2, revision=60)))
    for declared in (inventory(), inventory(lost=[2]), inventory(lost=[2], survivor=0, accept_loss=True)):
        found = diagnose(declared, hosts)
        refused(found, Verdict.UNPROVEN, "loses up to 10 writes", AHEAD)
        assert found.problems[-1].decisions == Decisions(survivor=name(2))
    accepted = diagnose(with_decisions(inventory(), Decisions(survivor=name(0), accept_loss=True)), hosts)
    assert accepted.acts
    assert "loses up to 10 writes" in accepted.loss
    assert "No candidate has more data" not in proof(accepted)


def test_recovery_does_not_restart_a_member_on_damaged_data() -> None:
    bad = replace(ahead(2), unit=unit(STOPPED, fenced=True), marker=recovery_marker())
    refused(
        diagnose(inventory(), survey(healthy(0, marker=recovery_marker()), healthy(1), bad)), Verdict.DEGRADED, AHEAD
    )


def test_learner_with_damaged_data_is_replaced() -> None:
    listed = members(0, 1, 2, learners=[2])
    found = diagnose(inventory(), survey(healthy(0, listed), healthy(1, listed), ahead(2)))
    assert (found.acts, found.removals, found.joiners) == (True, (listed[2],), names(2))


def unread(n: int) -> HostFacts:
    return stopped(n, unreadable("The WAL did not arrive within 60 s", unread=True))


@pytest.mark.parametrize("lost", [(), (1,), (1, 2)])
@pytest.mark.parametrize("others", [(stopped(0), emptied(2)), (healthy(0), healthy(2))], ids=["lost", "quorum"])
def test_data_that_was_not_read_is_neither_damaged_nor_gone(
    lost: tuple[int, ...], others: tuple[HostFacts, ...]
) -> None:
    """A slow connection is no reason to drop a member or to force without it, even if it is declared lost."""
    found = diagnose(inventory(lost=lost), survey(*others, unread(1)))
    refused(found, Verdict.UNPROVEN, "The WAL did not arrive within 60 s", "Rerun.")
    assert codes(found) == [("data-not-read", name(1))]
    assert (found.removals, found.joiners) == ((), ())


@pytest.mark.parametrize(("output", "is_disk"), [("dd: invalid flag", False), ("dd: Input/output error", True)])
def test_a_failed_read_blames_the_disk_only_for_a_disk_error(output: str, is_disk: bool) -> None:
    def read() -> NoReturn:
        raise RemoteError(name(1), expected="the WAL", found=output, advice="Rerun.")

    [problem] = diagnose(inventory(), survey(emptied(0), stopped(1, read_settled(read)), emptied(2))).problems
    assert output in problem.summary
    assert ("power the host off" in problem.remedy) is is_disk


@pytest.mark.parametrize("kind", [LoginShellError, SudoRefusedError, UnsurveyedError])
def test_a_host_whose_commands_fail_is_not_given_up(kind: type[RemoteError]) -> None:
    unread_host = as_unreachable(name(1), kind(name(1), expected="an answer", found="exit code 1", advice="Fix it."))
    diagnosis = diagnose(inventory(), survey(emptied(0), unread_host, emptied(2)))
    assert codes(diagnosis) == [("host-unreachable", name(1))]
    assert diagnosis.problems[0].remedy == "Fix it."


def test_interrupted_forced_start_is_not_repeated_while_other_data_was_not_read() -> None:
    removals = tuple(ConfChange(100 + n, "remove", node(n), "", (), forced=True) for n in (1, 2))
    begun = data(0, members(0), last=(2, 102), changes=removals, removed=(node(1), node(2)))
    hosts = survey(stopped(0, begun, marker=recovery_marker()), unread(1), emptied(2))
    refused(diagnose(inventory(lost=[1, 2]), hosts), Verdict.UNPROVEN, f"{name(1)}: Its data could not be read")


def alarmed(n: int, alarm: str) -> HostFacts:
    host = healthy(n)
    assert isinstance(host.api.status, Status)
    status = replace(host.api.status, errors=(f"memberID:160 alarm:{alarm} ",))
    return replace(host, api=replace(host.api, status=status))


def test_alarms_stop_the_run() -> None:
    full = diagnose(inventory(), survey(alarmed(0, "NOSPACE"), healthy(1), healthy(2)))
    refused(full, Verdict.RESTARTABLE, "NOSPACE", "To free space and disarm the alarm")
    corrupt = diagnose(inventory(), survey(alarmed(0, "CORRUPT"), healthy(1), healthy(2)))
    refused(corrupt, Verdict.UNPROVEN, "members had different data")
    assert [one.code for one in corrupt.problems] == ["alarm-corrupt"]


def test_corrupt_is_reported_before_nospace() -> None:
    found = diagnose(inventory(), survey(alarmed(0, "CORRUPT"), alarmed(1, "NOSPACE"), healthy(2)))
    assert (found.verdict, codes(found)) == (Verdict.UNPROVEN, [("alarm-corrupt", "")])


def test_cluster_that_was_never_written_to_is_flagged() -> None:
    hosts = [healthy(n) for n in THREE]
    new = [replace(h, api=replace(h.api, status=replace(h.api.status, revision=1))) for h in hosts]  # type: ignore[type-var]
    found = diagnose(inventory(), survey(*new))
    assert found.verdict is Verdict.HEALTHY
    assert found.never_written
    assert "Nothing was ever written" in proof(found)


def test_wrong_peer_url_in_the_settings_does_not_hide_the_member() -> None:
    wrong = replace(stopped(1), conf=conf(1, ETCD_INITIAL_ADVERTISE_PEER_URLS="https://10.9.9.9:2380"))
    found = diagnose(inventory(), survey(leaderless(0), wrong, emptied(2)))
    refused(found, Verdict.RESTARTABLE, "set `ETCD_INITIAL_ADVERTISE_PEER_URLS=http")


def known_by_name(**more: str) -> HostFacts:
    """Return a stopped member whose peer URL has a host name."""
    url = f"http://{name(0)}:2380"
    listed = (replace(member(0), peer_urls=(url,)), *members(1, 2))
    return replace(stopped(0, data(0, listed)), conf=conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS=url, **more))


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        (replace(stopped(0), machine=machine(0, ports=frozenset({2380}))), "listens on port 2380"),
        (replace(stopped(0), machine=machine(0, ports=frozenset(), etcd_version="")), "not installed"),
        (replace(stopped(0), machine=machine(0, ports=frozenset(), data_free=0)), "0 bytes free"),
        (
            replace(stopped(0), machine=machine(0, ports=frozenset(), wrong_owner="/d/member")),
            "not owned, readable and writable by etcd",
        ),
        (replace(stopped(0), conf=conf(0, ETCD_LISTEN_PEER_URLS="https://10.9.9.9:2380")), "ETCD_LISTEN_PEER_URLS"),
        (replace(stopped(0), conf=conf(0, ETCD_LISTEN_PEER_URLS="https://0.0.0.0:2380")), ""),
        (known_by_name(ETCD_LISTEN_PEER_URLS="http://10.0.0.10:2380"), ""),  # etcd listens only on IP addresses
        (stopped(0), ""),
        (facts(0, unit=unit(STOPPED), machine=machine(0, ports=frozenset())), ""),
    ],
)
def test_reasons_why_a_member_is_down(host: HostFacts, expected: str) -> None:
    found = down_reasons(host)
    assert (expected in "\n".join(map(str, found))) if expected else found == []


def test_named_survivor_with_less_data_is_accepted_with_accept_loss() -> None:
    five = members(*FIVE)
    stale = leaderless(1, data(1, five, last=(2, 90), commit=90, consistent=90, revision=40))
    hosts = survey(leaderless(0, data(0, five)), stale, emptied(2), emptied(3), emptied(4))
    unaccepted = diagnose(inventory(5, survivor=1), hosts)
    refused(unaccepted, Verdict.UNPROVEN, f"lacks 10 revisions and 10 WAL entries that {name(0)} has", "--accept-loss")
    found = diagnose(inventory(5, survivor=1, accept_loss=True), hosts)
    assert (found.verdict, found.survivor, found.acts) == (Verdict.LOST, name(1), True)
    assert "lacks 10 revisions" in found.loss
