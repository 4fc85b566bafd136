"""A snapshot that was restored on only some hosts, and an emptied host that bootstrapped another cluster."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    THREE,
    data,
    emptied,
    facts,
    healthy_api,
    inventory,
    leaderless,
    members,
    name,
    node,
    peer,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.choices import assert_choice, decided, keeping

MakeHost = Callable[[int, DataDir], HostFacts]

BOOTSTRAP_ENTRIES = tuple(ConfChange(n + 1, "add", node(n), f"m{n}", (peer(n),)) for n in THREE)


def restored(n: int, revision: int = 261) -> DataDir:
    return data(n, last=(1, 3), commit=3, consistent=3, revision=revision, changes=BOOTSTRAP_ENTRIES)


def grown(n: int, entry: int = 273, revision: int = 261) -> DataDir:
    return data(n, last=(2, entry), commit=entry, consistent=entry, revision=revision, changes=BOOTSTRAP_ENTRIES)


@pytest.mark.parametrize("revision", [201, 261, 300], ids=["lower", "equal", "higher"])
def test_restore_on_one_host_next_to_a_member_with_its_own_wal_is_refused(revision: int) -> None:
    hosts = survey(stopped(0, grown(0, revision=revision)), stopped(1, restored(1)), unreachable(2))
    evidence = f"{name(1)} has a restored snapshot, and the WAL of {name(0)} continues to entry 273."
    kept, other = (1, 0) if revision < 261 else (0, 1)
    assert_choice(hosts, evidence, keeps=kept, discards=[other], lost=[2])


def test_both_remedies_for_a_partial_restore_lead_to_a_recovery() -> None:
    for hosts in ((stopped(0, grown(0)), emptied(1)), (emptied(0), stopped(1, restored(1)))):
        assert diagnose(inventory(lost=[2]), survey(*hosts, unreachable(2))).verdict is Verdict.LOST


def test_restore_on_two_of_three_hosts_is_refused() -> None:
    hosts = survey(stopped(0, grown(0)), *(stopped(n, restored(n)) for n in (1, 2)))
    assert_choice(hosts, f"{name(1)} has a restored snapshot", keeps=1, discards=[0])
    original = decided(hosts, keeping(0))
    assert (original.verdict, original.acts, original.other_cluster) == (Verdict.LOST, True, (name(1), name(2)))


def test_restore_on_one_host_next_to_a_quorum_is_refused() -> None:
    healthy = [facts(n, api=healthy_api(n, members(*THREE))) for n in (0, 2)]
    evidence = f"{name(1)} has a restored snapshot, and the running cluster is at entry 100."
    assert_choice(survey(healthy[0], stopped(1, restored(1, 50)), healthy[1]), evidence, keeps=0, discards=[1])
    assert diagnose(inventory(), survey(healthy[0], emptied(1), healthy[1])).acts


def test_entries_that_were_applied_twice_are_detected() -> None:
    """This is the result of starting both: the WALs agree, but the databases do not."""
    hosts = survey(stopped(0, grown(0)), stopped(1, grown(1, revision=461)), emptied(2))
    assert_choice(hosts, f"461 after entry 273, and {name(0)} at 261 after entry 273.", keeps=1, discards=[0])


def test_cluster_restored_on_all_hosts_is_one_cluster() -> None:
    found = diagnose(inventory(), survey(*(stopped(n, restored(n)) for n in THREE)))
    assert found.verdict is Verdict.RESTARTABLE
    later = [stopped(0, grown(0, 20, 270)), stopped(1, grown(1, 15, 266)), emptied(2)]
    assert diagnose(inventory(), survey(*later)).verdict is Verdict.RESTARTABLE
    assert diagnose(inventory(), survey(later[0], emptied(1), emptied(2))).verdict is Verdict.LOST


def test_restores_from_two_different_snapshots_are_refused() -> None:
    hosts = survey(stopped(0, restored(0)), stopped(1, restored(1, 250)), emptied(2))
    assert_choice(hosts, "One WAL cannot produce both databases", keeps=0, discards=[1])


@pytest.mark.parametrize(("entry", "revision"), [(100, 50), (273, 200), (101, 53), (99, 48)])
def test_members_that_merely_lag_behind_are_one_history(entry: int, revision: int) -> None:
    """An entry adds at most one revision. etcd 3.5.0 to 3.5.2 could be off by one entry."""
    hosts = survey(stopped(0, grown(0, 100, 51)), stopped(1, grown(1, entry, revision)), emptied(2))
    expected = Verdict.UNPROVEN if (entry, revision) == (99, 48) else Verdict.RESTARTABLE
    assert diagnose(inventory(), hosts).verdict is expected


# The survivor of a recovery is emptied after a host has joined


def alone(revision: int) -> HostFacts:
    """Return host 0, running a cluster of one that it has bootstrapped."""
    api = healthy_api(0, members(0), cluster=0xC2)
    assert api.status is not None
    return facts(0, api=replace(api, status=replace(api.status, revision=revision)))


@pytest.mark.parametrize("revision", [1, 30], ids=["nothing was written", "clients write to it"])
@pytest.mark.parametrize("make_host", [leaderless, stopped])
def test_data_newer_than_a_freshly_bootstrapped_cluster_is_kept(revision: int, make_host: MakeHost) -> None:
    joined = make_host(1, data(1, members(0, 1), revision=261))
    assert_choice(survey(alone(revision), joined, emptied(2)), "has data of cluster c2", keeps=1, discards=[0])
    cleared = diagnose(inventory(), survey(emptied(0), joined, emptied(2)))
    assert (cleared.verdict, cleared.survivor) == (Verdict.LOST, name(1))


def test_older_data_is_moved_aside_only_after_the_operator_has_checked() -> None:
    assert_choice(survey(alone(300), stopped(1), emptied(2)), "has data of cluster c2", keeps=0, discards=[1])


def test_only_the_freshly_bootstrapped_data_is_moved_aside_when_all_are_stopped() -> None:
    bootstrapped = data(0, members(0), cluster=0xC2, revision=1, unwritten=True)
    found = diagnose(inventory(), survey(stopped(0, bootstrapped), stopped(1), emptied(2)))
    assert (found.acts, found.survivor, found.joiners) == (True, name(1), (name(0), name(2)))


def test_revisions_show_which_of_two_running_clusters_is_the_new_one() -> None:
    """Both other hosts had already joined. Once the new cluster is stopped, only its data is to be moved aside."""
    healthy = [facts(n, api=healthy_api(n, members(*THREE))) for n in (1, 2)]
    assert_choice(survey(alone(1), *healthy), f"and {name(0)} of c2", keeps=1, discards=[0])
    bootstrapped = data(0, members(0), cluster=0xC2, revision=1, unwritten=True)
    found = diagnose(inventory(), survey(stopped(0, bootstrapped), *healthy))
    assert (found.verdict, found.acts, found.joiners) == (Verdict.DEGRADED, True, (name(0),))


@pytest.mark.parametrize("running", [True, False])
def test_restored_cluster_next_to_a_host_with_its_original_data(running: bool) -> None:
    """The restore has lowered the revision, so the operator may want the history that is not recommended."""
    listed, old = members(*THREE), stopped(2, data(2, revision=5000))
    new = [
        facts(n, api=healthy_api(n, listed, cluster=0xC2)) if running else stopped(n, data(n, cluster=0xC2))
        for n in (0, 1)
    ]
    assert_choice(survey(*new, old), "has data of cluster c2", keeps=2, discards=[0, 1])
    found = decided(survey(*new, old), keeping(0))
    assert (found.acts, found.other_cluster) == (True, (name(2),))
    assert found.verdict is (Verdict.DEGRADED if running else Verdict.RESTARTABLE)


def test_restored_cluster_with_the_old_ids_next_to_original_data() -> None:
    """This happens after a second restore with the same token. No ID tells the two apart."""
    new = [facts(n, api=healthy_api(n, members(*THREE))) for n in (0, 1)]
    old = data(2, last=(9, 9000), commit=9000, consistent=9000, revision=5000)
    assert_choice(survey(*new, stopped(2, old)), f"{name(2)} is at revision 5000", keeps=2, discards=[0, 1])
