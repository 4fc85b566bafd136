"""A host was signed, died, and was given up; it is back with its mark after that recovery has ended, and quorum is lost again."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.diagnosis.lineage import drop_finished_markers
from requorum.diagnosis.rollback import plan_rollback
from requorum.engine.run import Run
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.marker import Marker
from requorum.operations.marker import marker_for
from tests.unit.builders import (
    STOPPED,
    THREE,
    answers,
    data,
    deaf,
    emptied,
    facts,
    healthy,
    inventory,
    member,
    name,
    silent,
    stopped,
    survey,
    unit,
)
from tests.unit.diagnosis.test_two_forces import FIRST, R1, anew, held, ids
from tests.unit.engine.test_survey import Scripted

LISTED = member(0), anew(1)
SURVIVOR = replace(deaf(0, held(member(0), LISTED, ids(member(1), member(2)), 500)), forced_by=R1)
BACK = stopped(2, fenced=True, marker=marker_for(deaf(2), R1))


@dataclass(frozen=True)
class Told(Scripted):
    """One that hears nothing of silent hosts, and reads no disk again."""

    def _listening(self, reached: list[HostFacts]) -> dict[str, HostFacts]:
        return {}

    def _with_data(self, facts: HostFacts | UnreachableHost) -> HostFacts | UnreachableHost:
        return facts


def looked(folder: Path, *hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> Run:
    run = Run("plan", inventory(lost=lost), folder, "20261219T180000Z", "eve@desk", 1, ())
    logs = {7: (1, 7)}  # have an entry in common: no database is read to tell the hosts apart
    found = survey(
        *(replace(h, data=replace(h.data, samples=logs)) if isinstance(h, HostFacts) and h.data else h for h in hosts)
    )
    run.surveyor = Told(dict.fromkeys(found), "/backup", first=found)  # type: ignore[arg-type]
    run.inspect_hosts()
    return run


def undone(run: Run) -> tuple[str, ...]:
    """Why a run that was cut off behind step 20 could not be undone."""
    old = run.current_diagnosis.stale_members
    hosts = [
        replace(facts, marker=marker_for(facts, run.marker, removed=name in old, lost=run.has_lost_marker(name)))
        if name in run.hosts("touched")
        else facts
        for name, facts in run.reached.items()
    ]
    hosts = [
        replace(f, unit=unit(STOPPED), processes=()) if f.name == name(0) and not f.api.is_healthy else f for f in hosts
    ]
    away = [facts for facts in run.survey.values() if isinstance(facts, UnreachableHost)]
    return plan_rollback(run.inventory, survey(*hosts, *away)).problems


def test_the_next_recovery_is_one_of_its_own(tmp_path: Path) -> None:
    """Its backups are made anew, and `--abort` goes back to the member list that it has found."""
    run = looked(tmp_path, SURVIVOR, silent(1), BACK, lost=(1,))
    assert (run.recovery, run.current_diagnosis.survivor) == (run.name, name(0))
    assert [line.partition(" ")[0] for line in run.marker.members] == [f"{m.id:x}" for m in LISTED]
    assert undone(run) == ()


def test_and_so_it_is_where_a_quorum_answers(tmp_path: Path) -> None:
    survivor = replace(healthy(0, LISTED), forced_by=R1)
    run = looked(tmp_path, survivor, facts(1, api=answers(1 + 16, LISTED)), BACK)
    assert (run.recovery, run.current_diagnosis.joiners) == (run.name, (name(2),))
    assert undone(run) == ()


def kept(survivor: HostFacts | UnreachableHost, back: HostFacts = BACK) -> Marker | None:
    found = drop_finished_markers(survey(survivor, silent(1), back))[name(2)]
    assert isinstance(found, HostFacts)
    return found.marker


@pytest.mark.parametrize(
    "survivor",
    [silent(0), replace(SURVIVOR, forced_by=None), replace(SURVIVOR, marker=R1)],
    ids=["silent", "never forced", "signed"],
)
def test_what_may_be_unfinished_is_carried_on(survivor: HostFacts | UnreachableHost) -> None:
    assert kept(survivor) == BACK.marker


def test_a_recovery_that_another_one_has_followed_has_ended() -> None:
    """Cut off behind step 20 or 42 of the next one: the host that is back is not signed anew yet."""
    following = replace(R1, recovery="20261219T180000Z", earlier=R1)
    assert kept(replace(SURVIVOR, marker=following)) is None
    assert kept(replace(SURVIVOR, marker=following, forced_by=following)) is None


def test_a_mark_that_was_to_be_struck_on_a_member_still_is() -> None:
    """Cut off in step 79, which owes the others nothing else."""
    joined = anew(2)
    survivor = replace(healthy(0, (member(0), joined)), forced_by=R1)
    answering = facts(2, api=answers(2 + 16, (member(0), joined)), marker=R1)
    found = kept(survivor, answering)
    assert found is not None
    assert found.recovery == FIRST
    assert kept(survivor, replace(answering, api=answers(2, tuple(map(member, THREE))))) is None


BESIDE = replace(BACK, marker=marker_for(deaf(2), replace(R1, forces=False)))
"""Signed by a recovery beside a quorum, which forced nobody."""


def test_a_recovery_beside_a_quorum_has_ended_where_the_members_are_others(tmp_path: Path) -> None:
    survivor = replace(SURVIVOR, forced_by=None)
    run = looked(tmp_path, survivor, silent(1), BESIDE, lost=(1,))
    assert (run.recovery, run.current_diagnosis.survivor) == (run.name, name(0))
    assert kept(healthy(0, LISTED), BESIDE) is None


@pytest.mark.parametrize("survivor", [deaf(0), healthy(0), emptied(0)], ids=["on disk", "answers", "not known"])
def test_its_mark_stays_while_an_abort_may_still_use_it(survivor: HostFacts) -> None:
    assert kept(survivor, BESIDE) == BESIDE.marker


@pytest.mark.parametrize(("term", "fenced", "ended"), [(3, False, True), (2, False, False), (3, True, False)])
def test_a_recovery_that_was_given_up_before_its_force_has_ended_once_a_quorum_has_elected(
    tmp_path: Path, term: int, fenced: bool, ended: bool
) -> None:
    """The hosts came back, somebody started them as told, and never typed the command again; now quorum is lost anew."""
    sign = replace(R1, term=2)
    survivor = replace(deaf(0, data(0, last=(term, 900))), marker=marker_for(deaf(0), sign))
    other = replace(emptied(1, fenced=fenced), marker=marker_for(deaf(1), sign))
    run = looked(tmp_path, survivor, other, emptied(2))
    assert (run.recovery == run.name) is ended
    assert run.marker.term == (term if ended else 2)
