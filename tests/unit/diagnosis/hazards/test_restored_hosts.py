"""A snapshot that was restored on some hosts and not on all; and an emptied host that founded another cluster."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from requorum.diagnosis.hazards.misplaced_data import set_aside_command
from requorum.diagnosis.verdict import Diagnosis, Verdict, diagnose
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.facts.host import HostFacts
from tests.unit.builders import (
    THREE,
    answers,
    data,
    deaf,
    emptied,
    facts,
    inventory,
    members,
    name,
    node,
    peer,
    silent,
    stopped,
    survey,
)

Held = Callable[[int, DataDir], HostFacts]

FOUNDERS = tuple(ConfChange(n + 1, "add", node(n), f"m{n}", (peer(n),)) for n in THREE)


def restored(n: int, revision: int = 261) -> DataDir:
    return data(n, last=(1, 3), commit=3, consistent=3, revision=revision, changes=FOUNDERS)


def grown(n: int, entry: int = 273, revision: int = 261) -> DataDir:
    return data(n, last=(2, entry), commit=entry, consistent=entry, revision=revision, changes=FOUNDERS)


def aside(n: int) -> str:
    return f"on {name(n)}: {set_aside_command('/var/lib/etcd/member')}, and keep it"


def refused(found: Diagnosis) -> str:
    said = "\n".join((*found.proof, *found.advice))
    assert (found.verdict, found.path, found.acts) == (Verdict.UNPROVEN, False, False), said
    assert "systemctl start" not in said
    return said


@pytest.mark.parametrize("revision", [201, 261, 300], ids=["it holds less", "as much", "more"])
def test_restored_on_one_host_beside_a_member_with_its_own_log(revision: int) -> None:
    hosts = survey(stopped(0, grown(0, revision=revision)), stopped(1, restored(1)), silent(2))
    said = refused(diagnose(inventory(lost=[2]), hosts))
    assert f"{name(1)} holds a snapshot that was restored there (at revision 261 after entry 3)" in said
    assert f"the log of {name(0)} goes on to entry 273 (at revision {revision} after entry 273)" in said
    assert f"to keep {name(0)} (revision {revision}): stop etcd on {name(1)}; then {aside(1)}" in said
    way = f"to keep {name(1)} (revision 261, the higher one): stop etcd on {name(0)}; then {aside(0)}"
    assert (way in said) is (aside(0) in said) is (revision < 261)


def test_both_ways_out_of_that_lead_on() -> None:
    for hosts in ((stopped(0, grown(0)), emptied(1)), (emptied(0), stopped(1, restored(1)))):
        assert diagnose(inventory(lost=[2]), survey(*hosts, silent(2))).verdict is Verdict.LOST


def test_restored_on_two_hosts_of_three() -> None:
    said = refused(diagnose(inventory(), survey(stopped(0, grown(0)), *(stopped(n, restored(n)) for n in (1, 2)))))
    assert f"to keep {name(0)} (revision 261): stop etcd on {name(1)}, {name(2)}; then {aside(1)}; {aside(2)}" in said


def test_restored_on_one_host_beside_a_quorum() -> None:
    living = [facts(n, api=answers(n, members(*THREE))) for n in (0, 2)]
    said = refused(diagnose(inventory(), survey(living[0], stopped(1, restored(1, 50)), living[1])))
    assert f"{name(1)} holds a snapshot that was restored there" in said
    assert "the members that answer are at entry 100" in said
    assert f"to keep {name(0)}, {name(2)} (revision 50): stop etcd on {name(1)}; then {aside(1)}" in said
    assert diagnose(inventory(), survey(living[0], emptied(1), living[1])).acts


def test_entries_that_were_applied_twice() -> None:
    """What becomes of it once both were started: the logs are one, the databases are not."""
    said = refused(diagnose(inventory(), survey(stopped(0, grown(0)), stopped(1, grown(1, revision=461)), emptied(2))))
    assert "one log makes no such two" in said
    assert "at revision 461 after entry 273" in said


def test_a_cluster_that_was_restored_as_a_whole_is_one() -> None:
    found = diagnose(inventory(), survey(*(stopped(n, restored(n)) for n in THREE)))
    assert found.verdict is Verdict.RESTARTABLE
    later = [stopped(0, grown(0, 20, 270)), stopped(1, grown(1, 15, 266)), emptied(2)]
    assert diagnose(inventory(), survey(*later)).verdict is Verdict.RESTARTABLE
    assert diagnose(inventory(), survey(later[0], emptied(1), emptied(2))).verdict is Verdict.LOST


def test_but_not_from_two_snapshots() -> None:
    refused(diagnose(inventory(), survey(stopped(0, restored(0)), stopped(1, restored(1, 250)), emptied(2))))


@pytest.mark.parametrize(("entry", "revision"), [(100, 50), (273, 200), (101, 53), (99, 48)])
def test_members_of_one_log_that_lag_behind_each_other(entry: int, revision: int) -> None:
    """An entry may make no revision, or one; and etcd 3.5.0 to 3.5.2 could be one entry off."""
    hosts = survey(stopped(0, grown(0, 100, 51)), stopped(1, grown(1, entry, revision)), emptied(2))
    expected = Verdict.UNPROVEN if (entry, revision) == (99, 48) else Verdict.RESTARTABLE
    assert diagnose(inventory(), hosts).verdict is expected


# -- the survivor of a recovery is emptied after a host has joined


def alone(revision: int) -> HostFacts:
    """Host 0 answers as a cluster of itself, which it has founded."""
    api = answers(0, members(0), cluster=0xC2)
    assert api.status is not None
    return facts(0, api=replace(api, status=replace(api.status, revision=revision)))


@pytest.mark.parametrize("revision", [1, 30], ids=["nothing was written", "clients write to it"])
@pytest.mark.parametrize("held", [deaf, stopped])
def test_data_that_holds_more_than_an_emptied_founder_is_kept(revision: int, held: Held) -> None:
    joined = held(1, data(1, members(0, 1), revision=261))
    said = refused(diagnose(inventory(), survey(alone(revision), joined, emptied(2))))
    assert f"(revision 261), and the members that answer are cluster c2 ({name(0)}, revision {revision})" in said
    assert ("nothing was ever written" in said) is (revision == 1)
    assert f"keep the data of {name(1)}: it holds more" in said
    assert f"stop etcd there; then {aside(0)}; then run the same command again" in said
    assert aside(1) not in said
    cleared = diagnose(inventory(), survey(emptied(0), joined, emptied(2)))
    assert (cleared.verdict, cleared.survivor) == (Verdict.LOST, name(1))


def test_data_that_holds_less_is_moved_aside_only_once_the_reader_is_sure() -> None:
    said = refused(diagnose(inventory(), survey(alone(300), stopped(1), emptied(2))))
    assert f"make sure first that {name(0)} did not found it after being emptied" in said
    assert aside(1) in said


def test_where_the_founder_is_stopped_too_only_its_own_data_may_go() -> None:
    founded = data(0, members(0), cluster=0xC2, revision=1, unwritten=True)
    said = refused(diagnose(inventory(), survey(stopped(0, founded), stopped(1), emptied(2))))
    assert aside(0) in said
    assert aside(1) not in said


def test_where_both_answer_the_revisions_say_which_one_was_founded_anew() -> None:
    """Both others had joined already; stopped then, as told, the founder's own data is what may go."""
    living = [facts(n, api=answers(n, members(*THREE))) for n in (1, 2)]
    said = refused(diagnose(inventory(), survey(alone(1), *living)))
    assert f"{name(0)} is at revision 1\n{name(1)} is at revision 50" in said
    founded = data(0, members(0), cluster=0xC2, revision=1, unwritten=True)
    said = refused(diagnose(inventory(), survey(stopped(0, founded), *living)))
    assert [aside(n) in said for n in THREE] == [True, False, False]


@pytest.mark.parametrize("running", [True, False])
def test_a_restored_cluster_beside_a_host_with_its_data_of_before(running: bool) -> None:
    """Its revisions have gone back: the old data holds more, and is what is to go."""
    listed, old = members(*THREE), stopped(2, data(2, revision=5000))
    new = [
        facts(n, api=answers(n, listed, cluster=0xC2)) if running else stopped(n, data(n, cluster=0xC2)) for n in (0, 1)
    ]
    said = refused(diagnose(inventory(), survey(*new, old)))
    assert f"if you have restored a snapshot on {name(0)}, {name(1)}, and your clients use that since" in said
    assert f"stop etcd on {name(2)}, move the data there aside" in said
    found = diagnose(inventory(), survey(*new, emptied(2)))
    assert found.verdict is (Verdict.DEGRADED if running else Verdict.RESTARTABLE)


def test_the_same_where_the_restored_cluster_has_the_old_ids() -> None:
    """As after a second restore with one token: no ID tells the two apart."""
    new = [facts(n, api=answers(n, members(*THREE))) for n in (0, 1)]
    old = data(2, last=(9, 9000), commit=9000, consistent=9000, revision=5000)
    assert "restored a snapshot, and your clients use that since, those with data from before" in refused(
        diagnose(inventory(), survey(*new, stopped(2, old)))
    )
