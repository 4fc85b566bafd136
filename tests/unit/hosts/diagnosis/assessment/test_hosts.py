"""Unreadable data is replaced without a decision only if the other members have every committed write of it."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import Crash, unreadable
from requorum.hosts.diagnosis.assessment.histories import history_of
from requorum.hosts.diagnosis.assessment.hosts import (
    OTHER_HISTORY,
    DataStatus,
    assess_hosts,
    find_sound,
    note_interference,
)
from requorum.hosts.diagnosis.assessment.selection import Selection
from requorum.hosts.diagnosis.assessment.survivor import candidates
from tests.unit.builders import data, emptied, healthy, inventory, leaderless, members, stopped, survey
from tests.unit.hosts.diagnosis.choices import decided, keeping

SAMPLES = {80: (2, 7)}
QUORUM = (healthy(0), healthy(1))
MAJORITY = (stopped(0, data(0, samples=SAMPLES)), stopped(1))
MINORITY = (MAJORITY[0], emptied(1))


def damaged(**more):
    return data(2, **{"error": "bad checksum", "samples": SAMPLES, **more})


def assess(others, on_disk):
    """Return the assessment of host 2, which has this data."""
    hosts = (*others, stopped(2, on_disk))
    sound = find_sound(inventory(), survey(*hosts), candidates(hosts, keep_tail=True))
    return assess_hosts(inventory(), survey(*hosts), hosts, sound, {})[2]


def is_replaced(others, on_disk):
    return assess(others, on_disk).status is DataStatus.FAULTY


@pytest.mark.parametrize("others", [QUORUM, MAJORITY, MINORITY], ids=["quorum", "stopped majority", "minority"])
@pytest.mark.parametrize(
    ("on_disk", "expected"),
    [
        (damaged(commit=100), True),
        (damaged(revision=52), False),
        (damaged(last=(2, 101), commit=101), False),
        (damaged(last=(3, 100)), False),
        (unreadable("timed out", unread=True), False),
        (replace(damaged(), busy=True), False),
    ],
    ids=["level", "higher revision", "later commit", "later term", "not fetched", "being written"],
)
def test_no_readable_part_may_be_ahead(others, on_disk, expected):
    assert is_replaced(others, on_disk) is expected


@pytest.mark.parametrize(
    "on_disk",
    [replace(damaged(), log=None), damaged(last=(2, 101)), damaged(last=(2, 90), commit=95), damaged(samples={})],
    ids=["unreadable WAL", "longer tail", "WAL is cut short", "no common entry"],
)
def test_only_a_majority_vouches_for_entries_that_cannot_be_compared(on_disk):
    assert is_replaced(MAJORITY, on_disk)
    assert not is_replaced(MINORITY, on_disk)


@pytest.mark.parametrize(
    "on_disk",
    [damaged(cluster=7), damaged(samples={80: (2, 8)}), unreadable("bad checksum")],
    ids=["other cluster", "different entry", "nothing is readable"],
)
def test_stopped_majority_does_not_vouch_for_what_may_be_another_history(on_disk):
    assert not is_replaced(MAJORITY, on_disk)


@pytest.mark.parametrize("listed", [members(0, 1), members(0, 1, 2, unstarted=[2])], ids=["unlisted", "never started"])
def test_quorum_does_not_vouch_for_a_member_that_never_took_part_in_it(listed):
    assert not is_replaced((healthy(0, listed), healthy(1, listed)), damaged())


@pytest.mark.parametrize(("revision", "expected"), [(1, False), (2, True)])
def test_quorum_without_a_write_does_not_vouch_for_an_unreadable_database(revision, expected):
    quorum = [replace(f, api=replace(f.api, status=replace(f.api.status, revision=revision))) for f in QUORUM]
    assert is_replaced(quorum, replace(damaged(), db=None)) is expected


@pytest.mark.parametrize(
    ("others", "end", "expected"), [(MINORITY, 100, True), (MINORITY, 101, False), (QUORUM, 101, True)]
)
def test_newest_data_is_not_blamed_when_stopped_peers_contradict_it(others, end, expected):
    contradicted = replace(data(2, last=(2, end)), crash=Crash("data inconsistency with peers", is_damaged=False))
    assert is_replaced(others, contradicted) is expected


@pytest.mark.parametrize("on_disk", [damaged(), replace(data(2), crash=Crash("panic: bad checksum"))])
def test_replacement_is_explained_with_the_error(on_disk):
    assert "ad checksum" in str(assess(QUORUM, on_disk))


def test_discarded_history_is_called_bootstrapped_only_if_it_is():
    found = decided(survey(*QUORUM, stopped(2, data(2, cluster=7))), keeping(0))
    assert [assessment.reason for assessment in found.having(DataStatus.OTHER_HISTORY)] == [OTHER_HISTORY]


@pytest.mark.parametrize(("copy", "expected"), [(leaderless(2, data(1)), True), (stopped(2, data(1)), False)])
def test_running_copy_of_a_member_disturbs_the_members_that_do_not_serve(copy, expected):
    kept = leaderless(0), leaderless(1)
    noted = note_interference(survey(*kept, copy), Selection(history_of(*kept), settled=(copy,)))
    assert [noted[facts.name].is_disturbed for facts in kept] == [expected, expected]
