"""A snapshot that was restored on only some hosts, and an emptied host that bootstrapped another cluster."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from requorum.diagnosis.hazards.misplaced_data import set_aside_command
from requorum.diagnosis.verdict.diagnose import Diagnosis, Verdict, diagnose
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.facts.host import HostFacts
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
from tests.unit.diagnosis.messages import text

MakeHost = Callable[[int, DataDir], HostFacts]

BOOTSTRAP_ENTRIES = tuple(ConfChange(n + 1, "add", node(n), f"m{n}", (peer(n),)) for n in THREE)


def restored(n: int, revision: int = 261) -> DataDir:
    return data(n, last=(1, 3), commit=3, consistent=3, revision=revision, changes=BOOTSTRAP_ENTRIES)


def grown(n: int, entry: int = 273, revision: int = 261) -> DataDir:
    return data(n, last=(2, entry), commit=entry, consistent=entry, revision=revision, changes=BOOTSTRAP_ENTRIES)


def aside(*numbers: int) -> str:
    hosts = ", ".join(map(name, numbers))
    return f"On {hosts}, move the data aside and keep it:\n  {set_aside_command('/var/lib/etcd/member')}"


def refused(found: Diagnosis) -> str:
    output = text(found)
    assert (found.verdict, found.may_continue, found.acts) == (Verdict.UNPROVEN, False, False), output
    assert "systemctl start" not in output
    return output


@pytest.mark.parametrize("revision", [201, 261, 300], ids=["lower", "equal", "higher"])
def test_restore_on_one_host_next_to_a_member_with_its_own_wal_is_refused(revision: int) -> None:
    hosts = survey(stopped(0, grown(0, revision=revision)), stopped(1, restored(1)), unreachable(2))
    output = refused(diagnose(inventory(lost=[2]), hosts))
    assert f"{name(1)} has a restored snapshot (revision 261 after entry 3)" in output
    assert f"The WAL of {name(0)} continues to entry 273 (revision {revision} after entry 273)" in output
    assert f"To keep {name(0)} (revision {revision}), stop etcd on {name(1)}.\n{aside(1)}" in output
    option = f"To keep {name(1)} (revision 261, the higher one), stop etcd on {name(0)}.\n{aside(0)}"
    assert (option in output) is (aside(0) in output) is (revision < 261)


def test_both_remedies_for_a_partial_restore_lead_to_a_recovery() -> None:
    for hosts in ((stopped(0, grown(0)), emptied(1)), (emptied(0), stopped(1, restored(1)))):
        assert diagnose(inventory(lost=[2]), survey(*hosts, unreachable(2))).verdict is Verdict.LOST


def test_restore_on_two_of_three_hosts_is_refused() -> None:
    output = refused(diagnose(inventory(), survey(stopped(0, grown(0)), *(stopped(n, restored(n)) for n in (1, 2)))))
    assert f"To keep {name(0)} (revision 261), stop etcd on {name(1)}, {name(2)}.\n{aside(1, 2)}" in output


def test_restore_on_one_host_next_to_a_quorum_is_refused() -> None:
    healthy = [facts(n, api=healthy_api(n, members(*THREE))) for n in (0, 2)]
    output = refused(diagnose(inventory(), survey(healthy[0], stopped(1, restored(1, 50)), healthy[1])))
    assert f"{name(1)} has a restored snapshot" in output
    assert "The healthy members are at entry 100" in output
    assert f"To keep {name(0)}, {name(2)} (revision 50), stop etcd on {name(1)}.\n{aside(1)}" in output
    assert diagnose(inventory(), survey(healthy[0], emptied(1), healthy[1])).acts


def test_entries_that_were_applied_twice_are_detected() -> None:
    """This is the result of starting both: the WALs agree, but the databases do not."""
    output = refused(
        diagnose(inventory(), survey(stopped(0, grown(0)), stopped(1, grown(1, revision=461)), emptied(2)))
    )
    assert "One WAL cannot produce both databases" in output
    assert "at revision 461 after entry 273" in output


def test_cluster_restored_on_all_hosts_is_one_cluster() -> None:
    found = diagnose(inventory(), survey(*(stopped(n, restored(n)) for n in THREE)))
    assert found.verdict is Verdict.RESTARTABLE
    later = [stopped(0, grown(0, 20, 270)), stopped(1, grown(1, 15, 266)), emptied(2)]
    assert diagnose(inventory(), survey(*later)).verdict is Verdict.RESTARTABLE
    assert diagnose(inventory(), survey(later[0], emptied(1), emptied(2))).verdict is Verdict.LOST


def test_restores_from_two_different_snapshots_are_refused() -> None:
    refused(diagnose(inventory(), survey(stopped(0, restored(0)), stopped(1, restored(1, 250)), emptied(2))))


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
    output = refused(diagnose(inventory(), survey(alone(revision), joined, emptied(2))))
    assert f"The running cluster is c2 ({name(0)}, revision {revision})" in output
    assert f"{name(1)} has data of cluster c1 (revision 261)" in output
    assert ("Nothing was ever written" in output) is (revision == 1)
    assert f"Keep the data of {name(1)}. It has more" in output
    assert f"stop etcd there.\n{aside(0)}\nThen rerun." in output
    assert aside(1) not in output
    cleared = diagnose(inventory(), survey(emptied(0), joined, emptied(2)))
    assert (cleared.verdict, cleared.survivor) == (Verdict.LOST, name(1))


def test_older_data_is_moved_aside_only_after_the_operator_has_checked() -> None:
    output = refused(diagnose(inventory(), survey(alone(300), stopped(1), emptied(2))))
    assert f"first make sure that {name(0)} did not bootstrap after being emptied" in output
    assert aside(1) in output


def test_only_the_freshly_bootstrapped_data_is_moved_aside_when_all_are_stopped() -> None:
    bootstrapped = data(0, members(0), cluster=0xC2, revision=1, unwritten=True)
    output = refused(diagnose(inventory(), survey(stopped(0, bootstrapped), stopped(1), emptied(2))))
    assert aside(0) in output
    assert aside(1) not in output


def test_revisions_show_which_of_two_running_clusters_is_the_new_one() -> None:
    """Both other hosts had already joined. Once the new cluster is stopped, only its data is to be moved aside."""
    healthy = [facts(n, api=healthy_api(n, members(*THREE))) for n in (1, 2)]
    output = refused(diagnose(inventory(), survey(alone(1), *healthy)))
    assert f"{name(0)} is at revision 1.\n{name(1)} is at revision 50" in output
    bootstrapped = data(0, members(0), cluster=0xC2, revision=1, unwritten=True)
    output = refused(diagnose(inventory(), survey(stopped(0, bootstrapped), *healthy)))
    assert [aside(n) in output for n in THREE] == [True, False, False]


@pytest.mark.parametrize("running", [True, False])
def test_restored_cluster_next_to_a_host_with_its_original_data(running: bool) -> None:
    """The restore has lowered the revision, so the data to move aside is the one with the higher revision."""
    listed, old = members(*THREE), stopped(2, data(2, revision=5000))
    new = [
        facts(n, api=healthy_api(n, listed, cluster=0xC2)) if running else stopped(n, data(n, cluster=0xC2))
        for n in (0, 1)
    ]
    output = refused(diagnose(inventory(), survey(*new, old)))
    assert f"If you restored a snapshot on {name(0)}, {name(1)} and your clients have used it since" in output
    assert f"stop etcd on {name(2)}, move the data there aside" in output
    found = diagnose(inventory(), survey(*new, emptied(2)))
    assert found.verdict is (Verdict.DEGRADED if running else Verdict.RESTARTABLE)


def test_restored_cluster_with_the_old_ids_next_to_original_data() -> None:
    """This happens after a second restore with the same token. No ID tells the two apart."""
    new = [facts(n, api=healthy_api(n, members(*THREE))) for n in (0, 1)]
    old = data(2, last=(9, 9000), commit=9000, consistent=9000, revision=5000)
    assert "use a snapshot that you restored, those with older data" in refused(
        diagnose(inventory(), survey(*new, stopped(2, old)))
    )
