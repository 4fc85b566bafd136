"""Verdicts for a cluster that has quorum: healthy, degraded and unfinished."""

from dataclasses import replace

import pytest

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.assessment.hosts import Assessment, DataStatus
from requorum.hosts.diagnosis.lineage import host_of
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.run.loss import NO_LOSS
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    STOPPED,
    conf,
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    inventory,
    leaderless,
    member,
    members,
    name,
    names,
    node,
    peer,
    process,
    recovery_marker,
    stopped,
    survey,
    unit,
    unreachable,
)
from tests.unit.hosts.diagnosis.choices import assert_choice
from tests.unit.hosts.diagnosis.messages import advice, codes, proof


def test_healthy_when_all_members_respond_and_nothing_is_pending() -> None:
    found = diagnose(inventory(), survey(healthy(0), healthy(1), healthy(2)))
    assert found.loss == "None. The cluster has quorum."
    assert found == HostDiagnosis(
        Verdict.HEALTHY,
        proof=(f"3 of 3 voting members respond to a linearizable read: {', '.join(names(0, 1, 2))}.",),
        survivor=name(0),
        possible_loss=NO_LOSS,
        members=names(0, 1, 2),
        assessments=tuple(Assessment(name(n), DataStatus.OWN, f"{node(n):x}") for n in range(3)),
    )
    assert found.may_continue
    assert not found.acts


def test_cluster_is_managed_through_the_leader() -> None:
    found = diagnose(inventory(), survey(*(healthy(n, leader=2) for n in range(3))))
    assert found.survivor == name(2)


def test_cluster_is_managed_through_the_marked_survivor_whoever_leads() -> None:
    hosts = [healthy(n, leader=2, marker=recovery_marker(1)) for n in range(3)]
    assert diagnose(inventory(), survey(*hosts)).survivor == name(1)


def test_quorum_without_the_named_survivor_is_refused() -> None:
    """An emptied host may have bootstrapped this cluster. The operator has said whose data counts."""
    found = diagnose(inventory(survivor=0), survey(stopped(0), healthy(1, members(1, 2)), healthy(2, members(1, 2))))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert codes(found) == [("stale-member-not-stopped", name(0)), ("survivor-not-member", "")]
    assert "rerun with `--survivor " in advice(found)


def test_single_member_cluster_is_healthy() -> None:
    found = diagnose(inventory(1), survey(healthy(0, members(0))))
    assert (found.verdict, found.never_written) == (Verdict.HEALTHY, False)
    assert found.members == names(0)


def test_member_of_a_lost_host_is_removed_and_reported_missing() -> None:
    found = diagnose(inventory(lost=[2]), survey(healthy(0), healthy(1), unreachable(2)))
    assert found.verdict is Verdict.DEGRADED
    assert found.removals == (member(2),)
    assert (found.members, found.others, found.joiners, found.missing) == (names(0, 1), (), (), names(2))
    assert found.acts
    assert f"Member m2 on {name(2)} does not respond." in found.proof


def test_member_of_an_emptied_host_is_removed_and_the_host_rejoins() -> None:
    found = diagnose(inventory(), survey(healthy(0), healthy(1), emptied(2)))
    assert found.verdict is Verdict.DEGRADED
    assert found.removals == (member(2),)
    assert (found.members, found.others, found.joiners, found.missing) == (names(0, 1), names(2), names(2), ())
    assert found.acts


def test_emptied_host_that_is_not_in_rejoin_is_only_removed() -> None:
    found = diagnose(inventory(rejoin=[1]), survey(healthy(0), healthy(1), emptied(2)))
    assert (found.removals, found.joiners, found.missing) == ((member(2),), (), names(2))


@pytest.mark.parametrize("lost", [(), (2,)])
def test_stopped_member_with_its_data_is_started_not_removed(lost: tuple[int, ...]) -> None:
    """This also applies if its host was declared lost and has come back."""
    found = diagnose(inventory(lost=lost), survey(healthy(0), healthy(1), stopped(2)))
    assert found.verdict is Verdict.DEGRADED
    assert not found.may_continue
    assert found.removals == ()
    assert codes(found) == [("member-stopped", name(2))]


def test_unreachable_host_must_be_declared_lost() -> None:
    found = diagnose(inventory(), survey(healthy(0), healthy(1), unreachable(2)))
    assert (found.verdict, found.may_continue, found.removals) == (Verdict.DEGRADED, False, ())
    assert "--lost" in advice(found)
    assert name(2) in advice(found)


def test_host_that_refuses_the_login_never_counts_as_lost() -> None:
    found = diagnose(inventory(lost=[2]), survey(healthy(0), healthy(1), unreachable(2, alive=True)))
    assert (found.verdict, found.may_continue, found.removals) == (Verdict.DEGRADED, False, ())
    assert "known_hosts" in advice(found)


def test_member_that_is_not_in_the_inventory_stops_the_run() -> None:
    listed = members(0, 1, 7)
    found = diagnose(inventory(2), survey(healthy(0, listed), healthy(1, listed)))
    assert (found.verdict, found.may_continue, found.removals) == (Verdict.DEGRADED, False, ())
    assert codes(found) == [("member-not-in-inventory", "")]
    assert f"m7 ({peer(7)})" in proof(found)
    assert (found.members, found.missing, found.unknown_members) == (names(0, 1), (), ("m7",))


def test_differing_member_lists_are_unproven() -> None:
    hosts = survey(healthy(0, members(0)), healthy(1, members(1), cluster=0xC2))
    assert_choice(hosts, f"{name(0)} has data of cluster c1, and {name(1)} of c2.", keeps=0, discards=[1])
    changing = diagnose(inventory(), survey(healthy(0), healthy(1), healthy(2, members(0, 1, 2, 3))))
    assert (changing.verdict, codes(changing)) == (Verdict.UNPROVEN, [("member-lists-differ", "")])
    assert changing.problems[0].decisions.replace == names(2)


# Work left by an earlier recovery


def test_unfinished_while_a_host_has_to_rejoin() -> None:
    alone = members(0)
    found = diagnose(inventory(), survey(healthy(0, alone, marker=recovery_marker()), emptied(1), emptied(2)))
    assert found.verdict is Verdict.UNFINISHED
    assert found.acts
    assert (found.members, found.others, found.joiners) == (names(0), names(1, 2), names(1, 2))
    assert f"{name(1)}: It has to rejoin the cluster." in found.proof


def test_cluster_of_one_is_healthy_while_the_other_hosts_are_lost() -> None:
    found = diagnose(inventory(lost=[1, 2]), survey(healthy(0, members(0)), unreachable(1), unreachable(2)))
    assert found.verdict is Verdict.HEALTHY
    assert found.missing == names(1, 2)


@pytest.mark.parametrize(
    ("unfinished", "expected"),
    [
        (healthy(2, unit=unit(fenced=True)), f"{name(2)}: It is still fenced."),
        (healthy(2, unit=unit(forced=True)), f"{name(2)}: --force-new-cluster is still enabled."),
        (
            replace(healthy(2), processes=(process(forced=True),)),
            f"{name(2)}: --force-new-cluster is enabled, but not by Requorum "
            "(ETCD_FORCE_NEW_CLUSTER in the running process 100).",
        ),
        (
            replace(healthy(2), unit=replace(unit(), forces=("/etc/temp.conf",))),
            f"{name(2)}: --force-new-cluster is enabled, but not by Requorum (in /etc/temp.conf).",
        ),
        (
            healthy(2, marker=recovery_marker()),
            f"{name(2)}: Recovery 20261105-0300, started by ada@desk, is unfinished.",
        ),
    ],
)
def test_unfinished_while_something_is_pending_on_a_member(unfinished: HostFacts, expected: str) -> None:
    found = diagnose(inventory(), {**survey(healthy(0), healthy(1)), name(2): unfinished})
    assert found.verdict is Verdict.UNFINISHED
    assert found.acts
    assert expected in found.proof


def test_unfinished_while_a_learner_exists() -> None:
    listed = members(0, 1, 2, learners=[2])
    found = diagnose(inventory(), survey(healthy(0, listed), healthy(1, listed), leaderless(2)))
    assert found.verdict is Verdict.UNFINISHED
    assert found.joiners == names(2)
    assert "Member m2 is a learner and has to be promoted." in found.proof
    assert found.may_continue


def test_unfinished_while_an_added_member_has_never_started() -> None:
    """The run was killed between `member add` and the start, so the member has no name and no client URLs."""
    listed = members(0, 1, 2, unstarted=[2], learners=[2])
    found = diagnose(
        inventory(), survey(healthy(0, listed, marker=recovery_marker()), healthy(1, listed), emptied(2, STOPPED))
    )
    assert (found.verdict, found.may_continue, found.removals) == (Verdict.UNFINISHED, True, ())
    assert found.joiners == names(2)


def test_fenced_stale_member_rejoins_as_a_new_member() -> None:
    """The survivor was forced. The removed member still has its data and is fenced until it rejoins."""
    found = diagnose(
        inventory(), survey(healthy(0, members(0), marker=recovery_marker()), stopped(1, fenced=True), emptied(2))
    )
    assert (found.verdict, found.may_continue) == (Verdict.UNFINISHED, True)
    assert found.joiners == names(1, 2)


def test_listed_member_that_a_recovery_stopped_is_started_by_it() -> None:
    found = diagnose(inventory(), survey(healthy(0, marker=recovery_marker()), healthy(1), stopped(2, fenced=True)))
    assert (found.verdict, found.may_continue, found.removals) == (Verdict.UNFINISHED, True, ())
    assert found.joiners == names(2)


def test_survivor_stopped_after_its_forced_start_is_unfinished() -> None:
    """The run was killed after it stopped etcd to remove the flag. The WAL lists only the survivor."""
    alone = data(0, members(0))
    found = diagnose(inventory(), survey(stopped(0, alone, marker=recovery_marker()), emptied(1), emptied(2)))
    assert (found.verdict, found.survivor, found.may_continue) == (Verdict.UNFINISHED, name(0), True)
    assert found.joiners == names(1, 2)


def test_host_of_a_member_is_found_by_its_urls() -> None:
    declared, read = inventory(), survey(facts(0), unreachable(1), facts(2, conf=conf(2)))
    assert [host_of(m, declared, read) for m in members(0, 1, 2, 3)] == [*names(0, 1, 2), ""]


def test_host_of_an_unreachable_member_is_found_by_its_name() -> None:
    moved = replace(member(1), name=name(1), peer_urls=("https://192.0.2.9:2380",))
    assert host_of(moved, inventory(), survey(facts(0), unreachable(1), facts(2))) == name(1)


def test_service_that_contains_a_stray_etcd_is_not_stopped() -> None:
    """Stopping sshd would lock the operator out."""
    stray = replace(process(), group="/system.slice/sshd.service")
    host = facts(0, unit=unit(STOPPED), processes=(stray,))
    assert host.advisor.keep_stopped_command(host).endswith("etcd && kill 100 && tail --pid=100 -f /dev/null")


def test_only_a_linearizable_read_shows_quorum() -> None:
    """A member without quorum still returns the member list."""
    listed = members(0, 1, 2)
    no_quorum = replace(healthy_api(0, listed), linear=False)
    found = diagnose(inventory(), survey(facts(0, api=no_quorum, data=data(0)), facts(1, data=data(1)), unreachable(2)))
    assert found.verdict is Verdict.RESTARTABLE


def test_no_member_is_removed_while_the_quorum_depends_on_a_slow_member() -> None:
    """Two of five hosts are emptied. A third has a slow, damaged disk and a leftover `lost: true`."""
    five = members(0, 1, 2, 3, 4)
    slow = facts(2, data=data(2, five, error="its log is damaged"))
    hosts = (healthy(0, five), healthy(1, five), slow, emptied(3), emptied(4))
    found = diagnose(inventory(5, lost=[2]), survey(*hosts))
    assert (found.verdict, found.may_continue) == (Verdict.DEGRADED, False)
    assert codes(found) == [("quorum-depends-on-slow-member", "")]
    assert "needs 3 members, but only 2 responded" in proof(found)
    responded = diagnose(inventory(5), survey(healthy(0, five), healthy(1, five), healthy(2, five), *hosts[3:]))
    assert responded.acts


def test_loss_names_an_initial_member_that_never_joined_the_running_cluster() -> None:
    """It has no client URLs in the list. That happens when its emptied peers bootstrap the cluster again."""
    listed = members(0, 1, 2)
    for founder, loss in (
        (listed[0], "None. The cluster has quorum."),
        (replace(listed[0], client_urls=()), f"Possible. {name(0)} never"),
    ):
        running = [healthy(n, (founder, *listed[1:]), leader=1) for n in (1, 2)]
        found = diagnose(inventory(lost=[0]), survey(unreachable(0), *running))
        assert (found.verdict is not Verdict.UNPROVEN, found.loss[: len(loss)]) == (True, loss)
    assert "at revision 50" in found.loss
    assert f"your data is only on {name(0)}" in found.loss


def test_refusal_derives_proof_and_advice_from_its_problems_once() -> None:
    stop = Problem("emptied-voter-not-stopped", name(1), "It can vote.", "Stop it.")
    start = Problem("members-stopped", "", "Two members are stopped.", "Start them.")
    found = HostDiagnosis(Verdict.LOST, ("No quorum.",))
    assert found.refused([]) == found
    refused = found.refused([start, start]).refused([stop, start], first=True)
    assert (refused.may_continue, refused.acts, refused.problems) == (False, False, (stop, start))
    assert refused.proof == ("No quorum.", "Two members are stopped.", f"{name(1)}: It can vote.")
    assert refused.advice == (f"{name(1)}: Stop it.", "Start them.")
