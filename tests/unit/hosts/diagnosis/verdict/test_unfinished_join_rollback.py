"""A rollback of a join that was begun and not finished."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.lineage import is_rollback_obsolete
from requorum.hosts.diagnosis.marker import make_marker
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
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
    peer,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.messages import proof

ROLLING_BACK = replace(recovery_marker(), way_back=f"{node(1):x}")


def two_voters(n: int) -> DataDir:
    return data(n, members(0, 1), last=(4, 120), commit=118)


def test_interrupted_rollback_is_finished() -> None:
    survivor = stopped(0, two_voters(0), marker=ROLLING_BACK)
    found = diagnose(inventory(), survey(survivor, stopped(1, two_voters(1)), emptied(2)))
    assert (found.verdict, found.survivor, found.acts) == (Verdict.LOST, name(0), True)
    assert found.others == names(1, 2)
    assert "had begun to roll back the join of m1" in proof(found)


def test_finished_rollback_is_not_repeated() -> None:
    """The marker lists a member that is gone. The voter that has failed now is another one."""
    survivor = stopped(0, two_voters(0), marker=replace(recovery_marker(), way_back="abc"))
    found = diagnose(inventory(), survey(survivor, stopped(1, two_voters(1)), emptied(2)))
    assert found.verdict is Verdict.RESTARTABLE


@pytest.mark.parametrize("way_back", ["", "abc"], ids=["killed after the addition", "the rollback is used up"])
def test_a_voter_that_was_added_and_never_started_is_dropped_by_a_new_forced_start(way_back):
    """etcd 3.3 has no learners, so the addition has cost the forced survivor its quorum."""
    marker = replace(recovery_marker(), way_back=way_back)
    on_disk = data(0, members(0, 1, unstarted=[1]))
    survivor = replace(leaderless(0, on_disk, marker=marker), forced_by=recovery_marker())
    others = [emptied(n, fenced=True, marker=recovery_marker()) for n in (1, 2)]
    diagnosis = diagnose(inventory(), survey(survivor, *others))
    assert (diagnosis.verdict, diagnosis.acts, diagnosis.survivor) == (Verdict.LOST, True, name(0))
    assert diagnosis.joiners == names(1, 2)


ADDED = ConfChange(120, "add", node(2), "", (peer(2),))
PROMOTED = ConfChange(120, "promote", node(2), "", ())
"""Both entries are above the commit index of `two_voters`."""


@pytest.mark.parametrize(
    "survivors",
    [
        data(0, members(0, 1, 2), last=(4, 120), commit=118),
        data(0, members(0, 1), last=(4, 120), commit=118, changes=(ADDED,)),
        data(0, members(0, 1, 2, learners=[2]), last=(4, 120), commit=118, changes=(PROMOTED,)),
    ],
    ids=["committed", "added, not committed here", "promoted, not committed here"],
)
def test_abandoned_rollback_is_not_resumed_once_there_is_a_third_voter(survivors: DataDir) -> None:
    """The voter came back and another host joined. Both may be running, and be a quorum without the survivor."""
    found = diagnose(inventory(), survey(stopped(0, survivors, marker=ROLLING_BACK), unreachable(1), unreachable(2)))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)


def test_rollback_does_not_need_the_dropped_voter() -> None:
    """Neither of two voters is a quorum, so every acknowledged write is in the survivor's WAL."""
    found = diagnose(inventory(), survey(stopped(0, two_voters(0), marker=ROLLING_BACK), unreachable(1), emptied(2)))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(0))


@pytest.mark.parametrize("how", ["SSH", "2380"])
@pytest.mark.parametrize("lost", [(), (1,)])
def test_rollback_is_refused_while_the_dropped_voter_shows_signs_of_life(how: str, lost: tuple[int, ...]) -> None:
    """Otherwise the forced start would be refused later, with the survivor already stopped."""
    listening = replace(emptied(2), listening_peer_urls=(peer(1),) if how == "2380" else ())
    survivor = stopped(0, two_voters(0), marker=ROLLING_BACK)
    found = diagnose(inventory(lost=lost), survey(survivor, unreachable(1, alive=how == "SSH"), listening))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert any(name(1) in line for line in found.advice)


def test_abandoned_rollback_is_forgotten_once_there_is_quorum() -> None:
    """Otherwise the next loss of quorum would resume it without looking at the other members."""
    both = members(0, 1)
    assert is_rollback_obsolete(ROLLING_BACK.way_back, healthy(0, both))
    assert not is_rollback_obsolete(ROLLING_BACK.way_back, healthy(0, members(0, 2))), "it was dropped"
    assert not is_rollback_obsolete(ROLLING_BACK.way_back, stopped(0, two_voters(0))), "there is no quorum"
    assert not is_rollback_obsolete("", healthy(0, both))


def test_no_rollback_happens_while_there_is_quorum() -> None:
    found = diagnose(
        inventory(), survey(healthy(0, members(0, 1), marker=ROLLING_BACK), healthy(1, members(0, 1)), emptied(2))
    )
    assert found.verdict is Verdict.UNFINISHED


def test_resumed_recovery_keeps_the_rollback_that_only_the_survivors_marker_records():
    """Without that record, the recovery could force the survivor a third time."""
    hosts = survey(stopped(0, two_voters(0), marker=ROLLING_BACK), stopped(1, two_voters(1)), emptied(2))
    shared = make_marker(recovery_marker(), [recovery_marker(), ROLLING_BACK], diagnose(inventory(), hosts), hosts)
    assert shared.way_back == ROLLING_BACK.way_back
