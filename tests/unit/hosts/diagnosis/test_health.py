"""The routine checks on unreachable hosts, hosts declared lost, and `initial-cluster`."""

from dataclasses import replace

from requorum.api import Verdict
from requorum.common.problems import Problem
from requorum.hosts.diagnosis.endpoints import host_addresses
from requorum.hosts.diagnosis.health import (
    advise_if_removed,
    check_no_extra_initial_members,
    check_no_missing_initial_members,
    check_not_declared_lost,
    find_left_behind,
    inventory_cleanup_notes,
    reachability,
)
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.recovery.joins.stale_members import do_not_force_advice
from requorum.internal import check_same_member_list, loopback_note
from requorum.internal.preflight import check_verdict
from tests.unit.builders import (
    conf,
    emptied,
    healthy,
    inventory,
    leaderless,
    members,
    name,
    names,
    peer,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)


def test_reached_host_is_no_problem() -> None:
    assert reachability(healthy(1), lost=True) == []


def test_unreachable_host_should_be_brought_up() -> None:
    [problem] = reachability(unreachable(1), lost=False)
    assert problem.code == "check-host-unreachable"
    assert "no route to host" in problem.summary
    assert problem.remedy.startswith("is it switched on?\nBring the host up")


def test_host_that_refuses_login_is_not_said_to_be_down() -> None:
    facts = unreachable(1, alive=True)
    assert [problem.remedy for problem in reachability(facts, lost=False)] == [facts.advice]


def test_host_declared_lost_is_reported_with_both_options() -> None:
    removed = HostDiagnosis(Verdict.HEALTHY, (), members=names(0, 2), missing=names(1))
    assert advise_if_removed(name(1), inventory(), replace(removed, verdict=Verdict.DEGRADED)) == ""
    [problem] = reachability(unreachable(1), lost=True, retirement=advise_if_removed(name(1), inventory(), removed))
    assert "declared lost" in problem.summary
    assert "no route to host" in problem.summary
    assert "pytest runbook/" in problem.remedy
    assert f"In {inventory().path.name}, see {name(1)} (line " in problem.remedy
    assert problem.code == "check-host-lost"


def test_returned_member_should_not_stay_declared_lost() -> None:
    """A later recovery would go on without it, without asking, whenever it is unreachable."""
    [problem] = check_not_declared_lost(healthy(1), names(0, 1), lost=True)
    assert "Remove its `lost: true`" in problem.remedy
    assert problem.code == "member-declared-lost"
    assert check_not_declared_lost(healthy(1), names(0, 1), lost=False) == []
    assert check_not_declared_lost(healthy(1), names(0), lost=True) == []


def test_settings_for_one_recovery_should_be_removed_afterwards() -> None:
    """A host that is still missing stays declared lost."""
    assert inventory_cleanup_notes(inventory(), names(0, 1, 2)) == []
    agreed = inventory(lost=[1, 2], survivor=0, accept_loss=True)
    agreed = replace(agreed, etcd=replace(agreed.etcd, keep_tail=False))
    back, loss, tail = inventory_cleanup_notes(agreed, names(0, 1))
    assert back.startswith(f"{name(1)} is a member again. Remove its `lost: true`")
    assert "`accept_loss: true`" in loss
    assert "`keep_tail: false`" in tail


def test_lost_host_that_refuses_login_gets_login_advice() -> None:
    [problem] = reachability(unreachable(1, alive=True), lost=True)
    assert problem.summary.endswith("It responds, but could not be surveyed.")
    assert problem.remedy.startswith("compare it, then add it to known_hosts")


def compare(initial_cluster: str, *listed: int) -> tuple[list[Problem], list[Problem]]:
    """Return the extra and the missing entries of this `initial-cluster`."""
    facts = replace(healthy(0), conf=conf(0, ETCD_INITIAL_CLUSTER=initial_cluster))
    known = host_addresses(inventory(), survey(facts, healthy(1), healthy(2)))
    return check_no_extra_initial_members(facts, members(*listed), known), check_no_missing_initial_members(
        facts, members(*listed), known
    )


def test_removed_member_in_initial_cluster_is_reported() -> None:
    initial_cluster = f"m0={peer(0)},m1={peer(1)},old=https://192.0.2.9:2380"
    extra, missing = compare(initial_cluster, 0, 2)
    assert [problem.summary for problem in extra] == [
        f"ETCD_INITIAL_CLUSTER in /etc/etcd/etcd.conf lists m1 ({peer(1)}), which is not a member.",
        "ETCD_INITIAL_CLUSTER in /etc/etcd/etcd.conf lists old (https://192.0.2.9:2380), which is not a member.",
    ]
    [problem] = missing
    assert f"does not list the member m2 ({peer(2)}), which may have joined later" in problem.summary
    assert {one.code for one in extra} == {"initial-cluster-extra"}
    assert problem.code == "initial-cluster-incomplete"


def test_initial_cluster_may_match_by_url_or_by_host() -> None:
    assert compare(f"m0={peer(0)},m1=https://{name(1)}:2380,m2=http://etcd-2.example.com:2380", 0, 1, 2) == ([], [])
    assert compare("", 0, 1, 2) == ([], []), "a member with data does not need it"


def test_a_member_that_advertises_only_localhost_gets_a_note() -> None:
    facts = healthy(0)
    listed = facts.api.members.members
    assert loopback_note(facts, listed) == ""
    local = [replace(member, client_urls=("http://localhost:2379",)) for member in listed]
    assert "only http://localhost:2379" in loopback_note(facts, local)
    assert loopback_note(facts, local[:1]) == "", "a single member may serve only its own host"


def test_members_must_report_the_same_cluster_and_member_list() -> None:
    assert check_same_member_list([healthy(0), healthy(1, members(2, 1, 0)), stopped(2)]) == []
    for other in (healthy(1, members(0, 1)), healthy(1, cluster=0xC2)):
        [problem] = check_same_member_list([healthy(0), other])
        assert problem.code == "check-member-lists-differ"
        assert f"{name(1)} reports cluster " in problem.summary


def test_another_verdict_or_survivor_than_expected_is_a_problem() -> None:
    found = diagnose(inventory(), survey(leaderless(0), emptied(1), emptied(2)))
    assert check_verdict(found, Verdict.LOST, name(0)) == []
    [verdict] = check_verdict(found, Verdict.HEALTHY)
    [survivor] = check_verdict(found, Verdict.LOST, name(1))
    assert verdict.code == survivor.code == "verdict-unexpected"
    assert found.proof[0] in verdict.summary
    assert survivor.summary.startswith(f"The survivor is now {name(0)}, not {name(1)}.")
    assert do_not_force_advice() in survivor.remedy


def test_a_quorum_that_returns_stops_the_run_with_good_news() -> None:
    diagnosis = replace(diagnose(inventory(), survey(healthy(0), healthy(1), healthy(2))), never_written=False)
    [news] = check_verdict(diagnosis, Verdict.LOST, name(0))
    assert news.code == "verdict-unexpected"
    assert "regained quorum" in news.summary
    assert len(str(news).splitlines()) == 2
    doubts = [{"down": True}, {"never_written": True}, {"problems": (news,)}, {"verdict": Verdict.RESTARTABLE}]
    for doubt in doubts:
        [problem] = check_verdict(replace(diagnosis, **doubt), Verdict.LOST, name(0))
        assert "regained quorum" not in problem.summary


def test_a_host_that_a_recovery_has_left_behind_is_to_be_fenced_when_it_returns() -> None:
    diagnosis = HostDiagnosis(Verdict.HEALTHY, (), members=(name(0),), missing=(name(1),))
    assert find_left_behind(diagnosis, [replace(healthy(0), forced_by=recovery_marker())]) == (name(1),)
    assert find_left_behind(diagnosis, [healthy(0)]) == ()
    [problem] = reachability(unreachable(1), lost=False, is_left_behind=True)
    assert "second cluster" in problem.summary
