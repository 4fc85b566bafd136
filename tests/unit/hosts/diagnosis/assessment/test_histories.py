"""Separate histories are found, compared, and discarded only with the decisions that their data calls for.

The keys come from a fake reader. The rehearsals compare those of real members.
"""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import unreadable
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.key_digests import KeyDigests
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.assessment.capabilities import HISTORIES
from requorum.hosts.diagnosis.assessment.histories import (
    find_hosts_to_compare,
    group_by_history,
    identity,
    is_contained,
)
from requorum.hosts.diagnosis.unreachable import Survey
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.histories import HistoryRepair
from requorum.hosts.procedures.registry import capabilities_of
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.comparisons.histories import HistoryComparison
from requorum.hosts.survey.surveyor import Surveyor
from requorum.run.diagnosis import RepairWork
from tests.unit.builders import (
    data,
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
from tests.unit.hosts.diagnosis.choices import decided, keeping

States = dict[int, dict[bytes, bytes]]
"""A host's keys at each revision that it has not compacted."""
Decide = Callable[..., HostDiagnosis]
OLD = {b"a": b"1", b"b": b"1"}
SURVIVOR: States = {40: OLD, 41: OLD | {b"a": b"2"}, 50: {b"a": b"3", b"new": b"1"}}


def forced(n: int, at: int = 90) -> HostFacts:
    removals = tuple(ConfChange(at, "remove", node(m), "", (), 2, forced=True) for m in range(3) if m != n)
    return replace(healthy(n, members(n), leader=n), live_data=data(n, members(n), changes=removals))


@pytest.fixture
def decide(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Decide:
    def run(
        other: HostFacts,
        states: States,
        survivor: int | None = None,
        *,
        accept: bool = False,
        lost: tuple[int, ...] = (),
    ) -> HostDiagnosis:
        def fake_keys(_: object, facts: HostFacts, revision: int) -> KeyDigests | None:
            if facts.data and facts.data.error:
                raise DataError(facts.data.error)
            own = SURVIVOR if facts.name == name(0) else states
            at = revision or max(own)
            return KeyDigests(at, own[at]) if at in own else None

        monkeypatch.setattr(HistoryComparison, "_read_keys", fake_keys)
        monkeypatch.setattr(HistoryComparison, "_other_data", lambda *_: "")
        given, hosts = inventory(2, survivor=survivor, accept_loss=accept, lost=lost), survey(forced(0), other)
        repair = HistoryRepair(Run("recovery", given, tmp_path, "r1", "ada@desk", 1, (), hosts))
        return repair.diagnose(diagnose(given, hosts, capabilities=capabilities_of(repair.run)))

    return run


@pytest.mark.parametrize(
    ("hosts", "groups"),
    [
        ([forced(0), stopped(1), stopped(2)], [(0,), (1, 2)]),
        ([forced(0), forced(1), forced(2)], [(0,), (1,), (2,)]),
        ([healthy(0, members(0)), healthy(1), healthy(2)], [(0,), (1, 2)]),
        ([healthy(0), healthy(1), stopped(2, data(2, cluster=7))], [(0, 1), (2,)]),
        ([healthy(0), healthy(1), stopped(2)], [(0, 1, 2)]),
        ([healthy(0, members(0, 1)), stopped(2)], [(0, 2)]),  # removed by a quorum
        ([healthy(0), stopped(2, unreadable("torn"))], [(0, 2)]),
        ([replace(forced(0), forced_by=recovery_marker()), stopped(1)], [(0,)]),
    ],
)
def test_hosts_are_grouped(hosts: list[HostFacts], groups: list[tuple[int, ...]]) -> None:
    assert [one.names for one in group_by_history(find_hosts_to_compare(hosts))] == [names(*group) for group in groups]


@pytest.mark.parametrize(
    ("kinds", "is_forced", "is_marked", "is_compared"),
    [
        (["add-learner", "remove"], False, True, False),
        (["add-learner", "remove"], False, False, True),
        (["add-learner", "remove"], True, True, True),
        (["add-learner", "promote", "remove"], False, True, True),
        (["remove"], False, True, True),
    ],
    ids=["rolled back", "no recovery", "forced out", "promoted", "join not in the WAL"],
)
def test_learner_of_a_failed_join_is_no_history(kinds, is_forced, is_marked, is_compared) -> None:
    changes = tuple(
        ConfChange(90 + position, kind, node(1), "", (), forced=is_forced and kind == "remove")
        for position, kind in enumerate(kinds)
    )
    survivor = replace(healthy(0, members(0)), data=data(0, members(0), changes=changes))
    learner = stopped(1, data(1, members(0, 1, learners=[1])), marker=recovery_marker() if is_marked else None)
    assert (learner in find_hosts_to_compare([survivor, learner])) is is_compared


def test_wal_shows_that_nothing_is_lost_only_if_it_ends_before_the_forced_start() -> None:
    assert is_contained(stopped(1), forced(0, at=101))
    assert not is_contained(stopped(1), forced(0, at=100))
    assert not is_contained(healthy(1), forced(0, at=101))


def test_entry_that_a_recovery_appended_does_not_stand_for_a_write_of_the_old_member() -> None:
    survivor = forced(0, at=101)
    assert survivor.on_disk is not None
    survivor = replace(survivor, data=replace(survivor.on_disk, own_entries=frozenset({100})))
    assert not is_contained(stopped(1), survivor)


def test_stopped_ancestor_needs_no_decision(decide: Decide) -> None:
    found = decide(stopped(1), {40: OLD})
    assert (found.acts, found.survivor, found.other_cluster, found.joiners) == (True, name(0), names(1), names(1))


def test_serving_ancestor_needs_only_the_survivor(decide: Decide) -> None:
    assert decide(forced(1), {40: OLD}).problems[0].decisions == Decisions(survivor=name(0))
    assert decide(forced(1), {40: OLD}, 0).acts


@pytest.mark.parametrize(
    ("other", "states", "says"),
    [
        (stopped(1), {41: OLD | {b"a": b"other"}}, "1 key with another value: a."),
        (stopped(1), {41: {b"b": b"1"}}, "deleted or never had 1 key: a."),
        (
            stopped(1),
            {41: OLD | {b"z": b"1"}},
            f"1 key that only {name(1)} has: z.",
        ),  # Only the survivor has changed `a`.
        (stopped(1), {41: SURVIVOR[41] | {b"x\n\x1b": b"1"}}, r"has: x\n\x1b."),
        (stopped(1), {39: OLD}, "has compacted revision 39"),
        (stopped(1, unreadable("torn")), {}, "could not be compared: torn."),
    ],
    ids=["update", "deletion", "both wrote", "new key", "compacted", "unreadable"],
)
def test_possible_loss_needs_both_flags(decide: Decide, other: HostFacts, states: States, says: str) -> None:
    for found in (decide(other, states), decide(other, states, 0), decide(other, states, accept=True)):
        assert not found.acts
        assert found.problems[0].decisions == Decisions(survivor=name(0), accept_loss=True)
        assert says in "\n".join(found.proof)
    accepted = decide(other, states, 0, accept=True)
    assert accepted.acts
    assert f"only on {name(1)} is lost" in accepted.loss


def test_choice_shows_the_keys_of_each_history_and_what_keeping_it_loses(decide: Decide) -> None:
    states = {50: {}, 900: {b"heartbeat": b"1"}}
    shown = "\n".join(decide(forced(1), states, 0).proof[:3]).splitlines()
    assert [row.split()[-1] for row in shown[1:4]] == ["keys", "2", "1"]
    own = f"- Keeping {name(0)} loses 1 key that only {name(1)} has: heartbeat."
    assert shown[-2:] == [own, f"- Keeping {name(1)} loses 2 keys that only {name(0)} has: a, new."]
    decided_proof = "\n".join(decide(forced(1), states, 0, accept=True).proof).splitlines()
    assert [line for line in decided_proof if line.startswith("- Keeping")] == [own]


@pytest.mark.parametrize("lost", [(), (1,)])
def test_history_that_contains_the_others_is_recommended(decide: Decide, lost: tuple[int, ...]) -> None:
    found = decide(stopped(1), SURVIVOR | {51: OLD}, lost=lost)
    assert found.problems[0].decisions == Decisions(survivor=name(1))
    assert not any("pending" in line for line in found.proof)


def test_host_declared_lost_is_kept_only_if_it_is_named(decide: Decide) -> None:
    assert decide(stopped(1), {40: OLD}, lost=(0,)).problems[0].decisions == Decisions(survivor=name(0))


@pytest.mark.parametrize("owner", [healthy(0), leaderless(0)])
def test_members_next_to_a_running_copy_are_awaited_after_its_fence(owner: HostFacts) -> None:
    found = decided(survey(owner, leaderless(1), leaderless(2, data(0))), keeping(0))
    assert (found.acts, found.other_cluster, found.joiners) == (True, names(2), names(2)), found.proof
    assert name(1) in found.to_start
    assert not decided(survey(owner, leaderless(1), stopped(2, data(0))), keeping(0)).to_start


def interrupted(*, cluster: int = 7, fenced: bool = True, is_forced: bool = False) -> Survey:
    """Return the hosts of a run that has recorded that it keeps host 0, and discards cluster 7 on host 1."""
    recorded = ((name(1), identity(stopped(1, data(1, cluster=7)))),)
    marker = replace(recovery_marker(), repairs=(RepairWork(HISTORIES, names(1), recorded),))
    kept = replace(forced(0), forced_by=marker) if is_forced else stopped(0, data(0, members(0, 1)))
    other = stopped(1, data(1, members(0, 1), cluster=cluster, revision=70), marker=marker, fenced=fenced)
    return survey(replace(kept, marker=marker), other)


def test_resumed_run_keeps_the_recorded_choice_although_the_other_history_has_more() -> None:
    assert decided(interrupted(), Decisions()).problems[0].decisions == keeping(0)
    found = decided(interrupted(), keeping(0))
    assert (found.acts, found.survivor, found.other_cluster) == (True, name(0), names(1))


def test_recorded_discard_is_final_after_the_forced_start_only_while_the_host_is_fenced() -> None:
    found = decided(interrupted(is_forced=True), Decisions())
    assert (found.acts, found.other_cluster) == (True, names(1))
    assert decided(interrupted(is_forced=True, fenced=False), Decisions()).problems[0].decisions == keeping(0)


def test_record_does_not_cover_other_data_on_the_same_host() -> None:
    assert decided(interrupted(cluster=8), Decisions()).problems[0].decisions == keeping(1)
    assert not decided(interrupted(cluster=8, is_forced=True), Decisions()).may_continue


def test_operator_can_choose_again() -> None:
    assert not decided(interrupted(), Decisions(survivor=name(1))).may_continue
    found = decided(interrupted(), keeping(1))
    assert (found.acts, found.survivor, found.other_cluster) == (True, name(1), names(0))


@pytest.mark.parametrize("is_exposed", [False, True])
def test_a_survivor_that_was_stopped_for_its_protection_is_not_asked_for_its_keys(tmp_path, monkeypatch, is_exposed):
    asked = {}

    def fake_keys(_: object, facts: HostFacts, revision: int) -> KeyDigests:
        asked[facts.name] = facts.api.is_healthy
        return KeyDigests(5, {b"a": b"1"})

    monkeypatch.setattr(HistoryComparison, "_read_keys", fake_keys)
    monkeypatch.setattr(HistoryComparison, "_other_data", lambda *_: "")
    monkeypatch.setattr(Surveyor, "data", lambda _, facts: data(0, last=(9, 999)))
    given, hosts = inventory(2, survivor=0), survey(forced(0), forced(1))
    run = Run("recovery", given, tmp_path, "r1", "ada@desk", 1, (), hosts)
    run.diagnosis = replace(diagnose(given, hosts, capabilities=capabilities_of(run)), is_survivor_exposed=is_exposed)
    assert HistoryRepair(run).check_no_new_writes() == []
    assert asked == {name(0): not is_exposed, name(1): False}
