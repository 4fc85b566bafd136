"""A marked host died and was declared lost. It returns with its marker after that recovery has ended."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.common.problems import Problem
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.lineage import drop_finished_markers
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.hosts.recovery.run import Run
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import (
    STOPPED,
    THREE,
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    inventory,
    leaderless,
    member,
    name,
    stopped,
    survey,
    unit,
    unreachable,
)
from tests.unit.hosts.diagnosis.verdict.earlier_force import FIRST, R1, ids, rejoined, stored
from tests.unit.hosts.survey.scripted_host import Scripted

LISTED = member(0), rejoined(1)
SURVIVOR = replace(leaderless(0, stored(member(0), LISTED, ids(member(1), member(2)), 500)), forced_by=R1)
BACK = stopped(2, fenced=True, marker=marker_for(leaderless(2), R1))


@dataclass(frozen=True)
class OfflineSurveyor(Scripted):
    """A surveyor that probes no unreachable host and reads no disk."""

    def _with_listening_peers(self, reached: Mapping[str, HostFacts], seconds: float) -> dict[str, HostFacts]:
        return {}

    def with_data(self, facts: HostFacts, *, may_have_ended: bool = True) -> HostFacts:
        return facts

    def _with_histories(self, reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
        return {}


def surveyed_run(directory: Path, *hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> Run:
    run = Run("plan", inventory(lost=lost), directory, "20261219T180000Z", "eve@desk", 1, ())
    samples = {7: (1, 7)}  # with an entry in common, the survey reads no database to compare the hosts
    found = survey(
        *(
            replace(h, data=replace(h.data, samples=samples)) if isinstance(h, HostFacts) and h.data else h
            for h in hosts
        )
    )
    run.surveyor = OfflineSurveyor(dict.fromkeys(found), "/backup", first=found)  # type: ignore[arg-type]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("requorum.hosts.recovery.run.compare_members", lambda remotes, reached: {})
        patch.setattr("requorum.hosts.clients.patroni.fixture._read_clusters", lambda remote, facts: ())
        inspection.examine(run)
    return run


def rollback_problems(run: Run) -> tuple[Problem, ...]:
    """Return why the run could not be rolled back if it were interrupted after writing its markers."""
    old = run.current_diagnosis.stale_members
    hosts = [
        replace(facts, marker=marker_for(facts, run.marker, removed=name in old, lost=run.has_lost_marker(name)))
        if name in run.hosts("affected")
        else facts
        for name, facts in run.reached.items()
    ]
    hosts = [
        replace(f, unit=unit(STOPPED), processes=()) if f.name == name(0) and not f.api.is_healthy else f for f in hosts
    ]
    away = [facts for facts in run.survey.values() if isinstance(facts, UnreachableHost)]
    return plan_rollback(run.inventory, survey(*hosts, *away)).problems


def test_next_recovery_is_a_new_one(tmp_path: Path) -> None:
    """It makes its own backups, and `--abort` rolls back to the member list that it found."""
    run = surveyed_run(tmp_path, SURVIVOR, unreachable(1), BACK, lost=(1,))
    assert (run.recovery, run.current_diagnosis.survivor) == (run.name, name(0))
    assert [line.partition(" ")[0] for line in run.marker.members] == [f"{m.id:x}" for m in LISTED]
    assert rollback_problems(run) == ()


def test_next_recovery_is_a_new_one_with_quorum_too(tmp_path: Path) -> None:
    survivor = replace(healthy(0, LISTED), forced_by=R1)
    run = surveyed_run(tmp_path, survivor, facts(1, api=healthy_api(1 + 16, LISTED)), BACK)
    assert (run.recovery, run.current_diagnosis.joiners) == (run.name, (name(2),))
    assert rollback_problems(run) == ()


def remaining_marker(survivor: HostFacts | UnreachableHost, back: HostFacts = BACK) -> Marker | None:
    found = drop_finished_markers(survey(survivor, unreachable(1), back))[name(2)]
    assert isinstance(found, HostFacts)
    return found.marker


@pytest.mark.parametrize(
    "survivor",
    [unreachable(0), replace(SURVIVOR, forced_by=None), replace(SURVIVOR, marker=R1)],
    ids=["unreachable", "never forced", "marked"],
)
def test_marker_stays_if_its_recovery_may_be_unfinished(survivor: HostFacts | UnreachableHost) -> None:
    assert remaining_marker(survivor) == BACK.marker


def test_recovery_has_ended_once_another_has_followed_it() -> None:
    """The next one was interrupted after marking or forcing the survivor, before it marked the returned host."""
    following = replace(R1, recovery="20261219T180000Z", earlier=R1)
    assert remaining_marker(replace(SURVIVOR, marker=following)) is None
    assert remaining_marker(replace(SURVIVOR, marker=following, forced_by=following)) is None


def test_marker_of_a_healthy_member_stays_until_a_run_removes_it() -> None:
    """The run was interrupted while it removed the markers, with nothing else pending."""
    joined = rejoined(2)
    survivor = replace(healthy(0, (member(0), joined)), forced_by=R1)
    running = facts(2, api=healthy_api(2 + 16, (member(0), joined)), marker=R1)
    found = remaining_marker(survivor, running)
    assert found is not None
    assert found.recovery == FIRST
    assert remaining_marker(survivor, replace(running, api=healthy_api(2, tuple(map(member, THREE))))) is None


BACK_WITHOUT_FORCE = replace(BACK, marker=marker_for(leaderless(2), replace(R1, forces=False)))
"""Marked by a recovery of a cluster with quorum, which forced no member."""


def test_recovery_with_quorum_has_ended_once_the_member_list_differs(tmp_path: Path) -> None:
    with_quorum = tuple(ConfChange(400 + n, "remove", member(n).id, "", ()) for n in (1, 2))
    on_disk = replace(SURVIVOR.data, log=replace(SURVIVOR.data.log, conf_changes=with_quorum))
    survivor = replace(SURVIVOR, forced_by=None, data=on_disk)
    run = surveyed_run(tmp_path, survivor, unreachable(1), BACK_WITHOUT_FORCE, lost=(1,))
    assert (run.recovery, run.current_diagnosis.survivor) == (run.name, name(0))
    assert remaining_marker(healthy(0, LISTED), BACK_WITHOUT_FORCE) is None


@pytest.mark.parametrize("survivor", [leaderless(0), healthy(0), emptied(0)], ids=["on disk", "healthy", "unknown"])
def test_marker_of_a_recovery_with_quorum_stays_while_an_abort_can_use_it(survivor: HostFacts) -> None:
    assert remaining_marker(survivor, BACK_WITHOUT_FORCE) == BACK_WITHOUT_FORCE.marker


@pytest.mark.parametrize(("term", "fenced", "ended"), [(3, False, True), (2, False, False), (3, True, False)])
def test_recovery_abandoned_before_forcing_has_ended_once_a_leader_was_elected(
    tmp_path: Path, term: int, fenced: bool, ended: bool
) -> None:
    """The hosts came back and were started by hand. The operator never reran, and quorum is now lost again."""
    marker = replace(R1, term=2)
    survivor = replace(leaderless(0, data(0, last=(term, 900))), marker=marker_for(leaderless(0), marker))
    other = replace(emptied(1, fenced=fenced), marker=marker_for(leaderless(1), marker))
    run = surveyed_run(tmp_path, survivor, other, emptied(2))
    assert (run.recovery == run.name) is ended
    assert run.marker.term == (term if ended else 2)
