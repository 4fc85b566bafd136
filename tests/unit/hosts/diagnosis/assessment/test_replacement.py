"""Which members are replaced although they have data, and what that needs from the operator."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import Crash, DataDir, unreadable
from requorum.etcd.survival.comparison import Shortfall
from requorum.hosts.diagnosis.assessment.capabilities import REPLACE
from requorum.hosts.diagnosis.assessment.hosts import CRASHES
from requorum.hosts.diagnosis.assessment.versions import DIFFERS, NOT_COMPARED, find_disagreement
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import Agreement, HostFacts
from requorum.hosts.procedures.registry import capabilities_of
from requorum.hosts.procedures.replace import ReplaceMembers
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
from requorum.inventory.decisions import with_decisions
from requorum.run.diagnosis import RepairWork
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    members,
    name,
    names,
    node,
    recovery_marker,
    stopped,
    survey,
)
from tests.unit.hosts.diagnosis.choices import keeping

TORN = Crash("panic: invalid page type: 0: 0")
SAMPLES = {90: (2, 7)}
NEWER = data(2, last=(2, 120), commit=120, consistent=120, revision=70, samples=SAMPLES)


def crashing(found: DataDir | None = None, crash: Crash = TORN) -> HostFacts:
    return stopped(2, replace(found or data(2), crash=crash))


def codes(found: HostDiagnosis) -> list[str]:
    return [problem.code for problem in found.problems]


def test_beside_a_quorum_a_crashing_member_is_replaced_unless_it_is_ahead() -> None:
    found = diagnose(inventory(), survey(healthy(0), healthy(1), crashing()))
    assert (found.acts, found.removals, found.joiners) == (True, members(2), names(2))
    [problem] = diagnose(inventory(), survey(healthy(0), healthy(1), crashing(NEWER))).problems
    assert (problem.code, problem.decisions) == ("damaged-member-ahead", Decisions(survivor=name(2)))
    assert "loses up to 20 writes" in problem.summary


@pytest.mark.parametrize("crash", [TORN, Crash("tocommit", is_damaged=False)])
def test_a_crashing_member_cannot_restore_a_quorum(crash: Crash) -> None:
    found = diagnose(inventory(), survey(emptied(0), stopped(1), crashing(crash=crash)))
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(1))


def test_its_wal_counts_for_the_loss() -> None:
    hosts = survey(stopped(0), emptied(1), crashing(NEWER))
    for keys in (inventory(lost=[2]), inventory(survivor=0, accept_loss=True)):
        assert codes(diagnose(keys, hosts)) == ["emptied-voter-not-stopped", "damaged-member-ahead"]
    accepted = diagnose(with_decisions(inventory(), Decisions(survivor=name(0), accept_loss=True)), hosts)
    assert accepted.acts
    assert "lacks 20 revisions" in accepted.loss


@pytest.mark.parametrize(
    ("last", "committed", "expected"),
    [
        ((3, 101), 100, []),
        ((2, 101), 100, ["survivor-behind"]),
        ((3, 102), 100, ["survivor-behind"]),
        ((3, 101), 99, ["survivor-behind"]),
    ],
)
def test_only_the_entry_of_an_election_is_no_loss(last: tuple[int, int], committed: int, expected: list[str]) -> None:
    kept = data(0, commit=committed, consistent=committed, samples=SAMPLES)
    longer = data(2, last=last, commit=last[1], consistent=100, samples=SAMPLES)
    assert codes(diagnose(inventory(), survey(stopped(0, kept), emptied(1), crashing(longer)))) == expected


def test_the_only_data_is_forced_unless_it_is_damaged() -> None:
    assert codes(diagnose(inventory(), survey(emptied(0), emptied(1), crashing()))) == ["no-usable-data"]
    contradicted = crashing(crash=Crash("found data inconsistency with peers", is_damaged=False))
    assert diagnose(inventory(), survey(emptied(0), emptied(1), contradicted)).survivor == name(2)


@pytest.mark.parametrize(
    ("damaged", "expected"),
    [
        (replace(data(2, samples=SAMPLES), db=None), []),
        (replace(NEWER, db=None), ["data-damaged"]),
        (replace(data(2, samples={90: (2, 8)}), db=None), ["data-damaged"]),
        (replace(data(2), log=None), ["data-damaged"]),
    ],
    ids=["same WAL", "longer WAL", "other history", "unreadable WAL"],
)
def test_unreadable_data_needs_a_decision_unless_the_survivor_has_its_wal(
    damaged: DataDir, expected: list[str]
) -> None:
    hosts = survey(
        stopped(0, data(0, samples=SAMPLES)), emptied(1, fenced=True), stopped(2, replace(damaged, error="bad"))
    )
    assert [code for code in codes(diagnose(inventory(), hosts)) if code != "emptied-voter-not-stopped"] == expected


def test_a_stopped_member_is_replaced_on_request() -> None:
    asked = with_decisions(inventory(), Decisions(replace=names(2)))
    assert diagnose(asked, survey(healthy(0), healthy(1), stopped(2))).removals == members(2)


@pytest.mark.parametrize(("recorded", "removed"), [(2, members(2)), (7, ())], ids=["old member", "new member"])
def test_the_marker_remembers_the_member_and_not_the_host(recorded: int, removed: object) -> None:
    marker = replace(recovery_marker(), repairs=(RepairWork(REPLACE, names(2), ((f"{node(recorded):x}", CRASHES),)),))
    assert diagnose(inventory(), survey(healthy(0, marker=marker), healthy(1), stopped(2))).removals == removed


def test_a_healthy_leader_is_replaced_only_if_the_quorum_can_spare_it() -> None:
    found = repaired(inventory(), *compared((0,), (1, 2)))
    assert (found.acts, found.survivor, found.members, found.others) == (True, name(1), names(1, 2), names(0))
    assert [one.reason for one in found.replaced] == [DIFFERS]
    degraded, asked = (healthy(0), healthy(1), emptied(2)), Decisions(replace=names(0))
    assert codes(repaired(with_decisions(inventory(), asked), *degraded)) == ["quorum-depends-on-replaced-member"]
    assert repaired(with_decisions(inventory(survivor=1), asked), *degraded).acts


def compared(*groups: tuple[int, ...], ahead: int | None = None) -> list[HostFacts]:
    return [
        replace(healthy(n), agreement=Agreement(names(*group), 50, frozenset(names(0, 1) if n == ahead else ())))
        for group in groups
        for n in group
    ]


@pytest.mark.parametrize(
    ("decided", "hosts", "rejected", "expected"),
    [
        (inventory(), compared((1, 2), (0,)), names(0), []),
        (inventory(), compared((0, 1), (2,), ahead=2), names(2), ["diverged-member-ahead"]),
        (inventory(accept_loss=True), compared((0, 1), (2,), ahead=2), names(2), []),
        (inventory(survivor=2), compared((0, 1), (2,)), names(0, 1), ["diverged-member-ahead"]),
        (inventory(), compared((0,), (1,), (2,)), (), ["members-differ"]),
        (inventory(survivor=1), compared((0,), (1,), (2,)), names(0, 2), []),
    ],
)
def test_whose_data_is_kept(
    decided: Inventory, hosts: list[HostFacts], rejected: tuple[str, ...], expected: list[str]
) -> None:
    found = find_disagreement(decided, hosts)
    assert found is not None
    assert (tuple(found.rejected), [problem.code for problem in found.problems]) == (rejected, expected)


def test_under_the_alarm_a_member_that_cannot_be_compared_is_replaced() -> None:
    first, second = compared((0, 1))
    assert find_disagreement(inventory(), [first, second, stopped(2)]) is None
    assert first.api.status is not None
    alarmed = replace(first, api=replace(first.api, status=replace(first.api.status, errors=("alarm:CORRUPT",))))
    found = find_disagreement(inventory(), [alarmed, second, stopped(2)])
    assert found is not None
    assert found.rejected == {name(2): NOT_COMPARED}


def repaired(decided: Inventory, *hosts: HostFacts) -> HostDiagnosis:
    """Return the diagnosis of a run that can start and replace members."""
    run = Run("plan", decided, Path("unused"), "20261125T000000Z", "ada@desk", 1, ())
    run.survey, repair = survey(*(replace(facts, may_start=True) for facts in hosts)), ReplaceMembers(run)
    run.adopt_recovery()
    capabilities = replace(capabilities_of(run), renewed={f.name: f.certificates.renewed for f in hosts})
    capabilities = replace(capabilities, compare=lambda kept, other: Shortfall(doubt="These hosts have no keys."))
    found = repair.diagnose(diagnose(decided, run.survey, capabilities=capabilities))
    return found.refused(repair.obstacles(found))


@pytest.mark.parametrize(
    ("third", "named", "code"),
    [(crashing(NEWER), (), "damaged-member-ahead"), (stopped(2, NEWER), names(2), "diverged-member-ahead")],
    ids=["crash", "named"],
)
def test_a_restart_drops_later_commits_only_if_the_loss_is_accepted(
    third: HostFacts, named: tuple[str, ...], code: str
) -> None:
    asked = with_decisions(inventory(), Decisions(replace=named))
    assert codes(repaired(asked, stopped(0), stopped(1), third)) == [code]
    covered = repaired(asked, stopped(0), stopped(1, data(1, last=(2, 120))), third)
    assert (covered.acts, covered.loss[:5]) == (True, "None.")

    accepted = with_decisions(inventory(), Decisions(replace=named, accept_loss=True))
    found = repaired(accepted, stopped(0), stopped(1), third)
    assert (found.acts, found.removals) == (True, members(2))
    assert "index 120, but the members that stay end at index 100" in found.loss
    marker = replace(recovery_marker(), forces=False, repairs=found.repairs)
    resumed = repaired(accepted, healthy(0, marker=marker), healthy(1), third)
    assert resumed.acts
    assert "only the replaced members have are lost" in resumed.loss


def test_a_restart_needs_a_decision_about_unreadable_data_with_later_commits() -> None:
    hosts = (stopped(0), stopped(1), stopped(2, replace(NEWER, db=None, error="bad")))
    assert codes(repaired(inventory(), *hosts)) == ["diverged-member-ahead"]
    found = repaired(inventory(lost=[2]), *hosts)
    assert found.acts
    assert "are lost" in found.loss


def test_without_a_majority_a_stopped_member_is_replaced_too() -> None:
    hosts = (*compared((0,), (1,)), stopped(2))
    assert codes(repaired(inventory(), *hosts)) == ["members-differ"]
    found = repaired(inventory(survivor=0), *hosts)
    assert (found.acts, found.removals, found.to_start) == (True, members(1, 2), ())


def test_without_a_majority_each_choice_has_a_command() -> None:
    [problem] = repaired(inventory(), *compared((0,), (1,), (2,), ahead=2)).problems
    flags = re.findall(r"`--survivor (.*?)`", problem.remedy)
    assert flags == [f"{name(0)} --accept-loss", f"{name(1)} --accept-loss", name(2)]
    assert problem.decisions == Decisions(survivor=name(2))


def test_a_tie_has_no_command_to_paste_and_its_loss_is_not_called_none() -> None:
    hosts = [*compared((0,), (2,)), emptied(1)]
    [problem] = repaired(inventory(), *hosts).problems
    assert not problem.decisions
    assert re.findall(r"`--survivor (.*?)`", problem.remedy) == [name(0), name(2)]
    chosen = repaired(inventory(survivor=0), *hosts)
    assert chosen.acts
    assert chosen.loss.startswith("Possible. Writes that only the replaced members have are lost.")


def test_a_running_member_that_gets_new_certificates_explains_the_quorum() -> None:
    def renewed(facts: HostFacts) -> HostFacts:
        return replace(facts, certificates=replace(facts.certificates, renewed=("server",)))

    found = repaired(inventory(), healthy(0), renewed(leaderless(1)), emptied(2))
    assert (found.acts, found.to_start, found.removals) == (True, names(1), members(2))
    slow = replace(leaderless(2), data=data(2, error="bad"))
    for others in ((renewed(stopped(1)), emptied(2)), (leaderless(1), emptied(2)), (renewed(leaderless(1)), slow)):
        assert "quorum-depends-on-slow-member" in codes(repaired(inventory(lost=[2]), healthy(0), *others))


@pytest.mark.parametrize("others", [(stopped(0), emptied(1)), (healthy(0), healthy(1))], ids=["lost", "quorum"])
def test_both_flags_give_up_damaged_data(others: tuple[HostFacts, ...]) -> None:
    hosts = (*others, stopped(2, replace(NEWER, db=None, error="bad")))
    halves = (with_decisions(inventory(), half) for half in (Decisions(survivor=name(0)), Decisions(accept_loss=True)))
    for given in (inventory(), inventory(survivor=0, accept_loss=True), *halves):
        assert "data-damaged" in codes(repaired(given, *hosts))
    found = repaired(with_decisions(inventory(), keeping(0)), *hosts)
    assert (found.acts, found.survivor, [one.host for one in found.replaced]) == (True, name(0), [name(2)])
    assert "only the replaced members have are lost" in found.loss


@pytest.mark.parametrize("others", [(stopped(0), emptied(1)), (healthy(0), healthy(1))], ids=["lost", "quorum"])
def test_both_flags_do_not_give_up_an_unmounted_disk(others: tuple[HostFacts, ...]) -> None:
    host = stopped(2)
    hidden = replace(host.machine, unmounted=("/var/lib/etcd",))
    host = replace(host, machine=hidden, data=unreadable(hidden.data_hidden))
    found = repaired(with_decisions(inventory(), keeping(0)), *others, host)
    assert (found.may_continue, found.replaced) == (False, ())
    assert codes(found)[0] == "data-inaccessible"


def test_two_of_three_healthy_members_are_not_replaced_at_once() -> None:
    asked = with_decisions(inventory(), Decisions(replace=names(1, 2)))
    diagnosis = repaired(asked, healthy(0), healthy(1), healthy(2))
    assert (diagnosis.acts, codes(diagnosis)) == (False, ["quorum-depends-on-replaced-member"])


def test_the_member_that_has_started_is_forced_if_a_crashing_one_with_a_later_election_is_replaced() -> None:
    asked = with_decisions(inventory(), Decisions(replace=names(2)))
    kept = leaderless(0, data(0, commit=100, consistent=100, samples=SAMPLES))
    elected = data(2, last=(3, 101), commit=100, consistent=100, samples=SAMPLES)
    diagnosis = repaired(asked, kept, emptied(1), crashing(elected))
    assert (diagnosis.verdict, diagnosis.acts, diagnosis.survivor) == (Verdict.LOST, True, name(0))
