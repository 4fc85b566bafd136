"""Conditions that stop the run whatever the verdict would otherwise be."""

from dataclasses import replace
from typing import Any

import pytest

from requorum.etcd.config.model import Launch
from requorum.etcd.storage.data_dir import DataDir, unreadable
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.launchers.facts.process import Process
from requorum.inventory.decisions import with_decisions
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    DEAF,
    FIVE,
    conf,
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    machine,
    members,
    name,
    names,
    peer,
    process,
    recovery_marker,
    stopped,
    survey,
    unit,
    unreachable,
)
from tests.unit.hosts.diagnosis.messages import advice, codes, proof

DENIED = replace(DEAF, error="Error: etcdserver: permission denied")


def refused(*hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> HostDiagnosis:
    found = diagnose(inventory(len(hosts), lost=lost), survey(*hosts))
    assert (found.verdict, found.may_continue, found.acts) == (Verdict.UNPROVEN, False, False)
    assert found.advice
    return found


def with_machine(n: int, **more: object) -> HostFacts:
    return replace(healthy(n), machine=machine(n, **more))


def test_data_directory_must_be_known() -> None:
    """If only the unit sets it and etcd is stopped, intact data would count as gone and another member be forced."""
    unset = replace(stopped(1), conf=conf(1, ETCD_DATA_DIR=""), machine=machine(1, has_wal=False))
    found = refused(stopped(0), unset, unreachable(2), lost=(2,))
    assert [one.code for one in found.problems] == ["data-dir-unset"]
    assert f"{name(1)}: /etc/etcd/etcd.conf does not set ETCD_DATA_DIR" in found.proof[0]
    assert "Set ETCD_DATA_DIR in /etc/etcd/etcd.conf" in found.advice[0]


def test_two_names_for_one_machine_are_refused() -> None:
    twin = with_machine(1, machine_id="machine-0", boot_id="boot-0")
    assert f"{name(0)} and {name(1)} lead to the same machine" in refused(healthy(0), twin, healthy(2)).proof[0]
    assert [one.code for one in refused(healthy(0), twin, healthy(2)).problems] == ["duplicate-machine"]


@pytest.mark.parametrize("same", [{"machine_id": "machine-0"}, {"boot_id": "boot-0"}])
def test_clones_and_containers_are_separate_machines(same: dict[str, object]) -> None:
    found = diagnose(inventory(), survey(healthy(0), with_machine(1, **same), healthy(2)))
    assert found.verdict is Verdict.HEALTHY


@pytest.mark.parametrize("hostname", ["etcd-2.example.com", "etcd-2"])
@pytest.mark.parametrize("other", [healthy(2), unreachable(2)])
def test_machine_with_the_name_of_another_host_is_refused(hostname: str, other: HostFacts | UnreachableHost) -> None:
    found = refused(healthy(0), with_machine(1, hostname=hostname), other, lost=(2,))
    assert codes(found) == [("hostname-mismatch", name(1))]
    assert hostname in found.proof[0]


@pytest.mark.parametrize("hostname", ["node-7", "etcd-1", "etcd-2.example.org", "ip-10-0-0-2"])
def test_machine_with_an_unrelated_name_is_accepted(hostname: str) -> None:
    found = diagnose(inventory(), survey(healthy(0), with_machine(1, hostname=hostname), healthy(2)))
    assert found.verdict is Verdict.HEALTHY


def test_authentication_is_detected_from_the_api() -> None:
    hosts = (replace(leaderless(n, data(n)), api=DENIED) for n in range(3))
    assert "etcdserver: permission denied" in refused(*hosts).proof[0]


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ({"unit": replace(unit(), overrides=("ETCD_DATA_DIR in /x",))}, "ETCD_DATA_DIR in /x"),
        ({"unit": replace(unit(), exec_start="etcd --data-dir /x")}, "--data-dir /x in ExecStart"),
        ({"processes": (replace(process(), environ={"ETCD_DATA_DIR": "/x/"}),)}, "process 100 has data directory /x"),
    ],
)
def test_overridden_settings_are_refused(more: dict[str, Any], expected: str) -> None:
    """The data is not where the settings say, so the member would be taken for lost."""
    found = refused(healthy(0), replace(emptied(1), **more), emptied(2))
    assert [one.code for one in found.problems] == ["settings-overridden"]
    assert expected in found.proof[0]
    assert ("ETCD_DATA_DIR in /etc/etcd/etcd.conf to /x" in found.advice[0]) == ("processes" in more)


def test_flags_and_further_files_are_no_overrides_if_the_settings_include_the_command() -> None:
    flagged = replace(unit(), exec_start="etcd --data-dir /var/lib/etcd", overrides=("ETCD_NAME in /x",))
    host = replace(healthy(1), unit=flagged, conf=replace(conf(1), launch=Launch("/usr/bin/etcd")))
    assert diagnose(inventory(), survey(healthy(0), host, healthy(2))).verdict is Verdict.HEALTHY


def test_second_etcd_process_is_not_reported_as_a_settings_problem() -> None:
    other = Process(200, 1, ("etcd", "--data-dir", "/tmp/dev.etcd"), {})
    found = refused(replace(healthy(0), processes=(process(), other)), emptied(1), emptied(2))
    assert codes(found) == [("second-etcd-process", name(0))]
    assert "process 200 (data directory /tmp/dev.etcd)" in found.proof[0]
    assert "systemctl status 200" in found.advice[0]
    assert "etcd.conf" not in found.advice[0]


def test_unmounted_disk_is_not_lost_data() -> None:
    unmounted = replace(emptied(1), data=unreadable("its file system is not mounted at /srv"))
    found = refused(leaderless(0, data(0)), unmounted, emptied(2))
    assert any("not mounted at /srv" in line for line in found.proof)


def test_unreachable_survivor_of_an_unfinished_recovery_is_refused() -> None:
    """It may have been forced and be running. Without the marker, the verdict would be lost."""
    hosts = (
        unreachable(0),
        leaderless(1, marker=recovery_marker(0)),
        emptied(2, marker=recovery_marker(0)),
        emptied(3),
        emptied(4),
    )
    [evidence] = refused(*hosts).proof
    assert evidence.startswith(f"{name(0)}: ")
    assert "may have forced this host. It is unreachable" in evidence


def test_survivor_of_a_recovery_with_quorum_is_an_ordinary_member() -> None:
    """It may be unreachable like any other member, or have left the inventory."""
    unforced = replace(recovery_marker(0), forces=False)
    left = [leaderless(n, data(n, members(*FIVE)), marker=unforced) for n in (1, 2)]
    evidence = "\n".join(refused(unreachable(0), *left, unreachable(3), unreachable(4)).proof)
    assert "may be running" in evidence
    assert "may have forced" not in evidence
    listed = members(*FIVE)
    renamed = replace(unforced, survivor="etcd-9.example.com")
    quorum = [replace(healthy(n, listed), marker=renamed) for n in (0, 1, 2)]
    assert diagnose(inventory(5), survey(*quorum, unreachable(3), unreachable(4))).verdict is not Verdict.UNPROVEN


def test_renamed_survivor_of_an_unfinished_recovery_is_refused() -> None:
    hosts = (
        healthy(0, members(0)),
        emptied(1, marker=replace(recovery_marker(), survivor="etcd-0.old.example.com")),
        emptied(2),
    )
    [remedy] = refused(*hosts).advice
    assert "etcd-0.old.example.com: Put the host back under etcd.hosts" in remedy
    assert "restore its old name" in remedy


def test_members_are_not_started_while_that_survivor_is_unreachable() -> None:
    """They are enough for the old quorum, but the survivor may have accepted writes without them."""
    refused(
        unreachable(0),
        stopped(1, fenced=True, marker=recovery_marker(0)),
        stopped(2, fenced=True, marker=recovery_marker(0)),
    )


def test_survivor_of_an_unfinished_recovery_with_unreadable_data_is_refused() -> None:
    broken = leaderless(0, data(0, error="the log is damaged"), marker=recovery_marker(0))
    [evidence] = refused(broken, leaderless(1, marker=recovery_marker(0)), emptied(2)).proof
    assert "Its data cannot be read (the log is damaged)" in evidence


def test_survivor_of_an_unfinished_recovery_can_be_declared_lost() -> None:
    hosts = (unreachable(0), leaderless(1, marker=recovery_marker(0)), emptied(2))
    found = diagnose(inventory(lost=(0,)), survey(*hosts))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))


def test_lost_survivor_that_listens_is_refused() -> None:
    """Perhaps only SSH is broken there. The fenced members must not be started next to it."""
    hearing = replace(stopped(1, fenced=True, marker=recovery_marker(0)), listening_peer_urls=(peer(0),))
    found = refused(unreachable(0), hearing, stopped(2, fenced=True, marker=recovery_marker(0)), lost=(0,))
    assert f"{peer(0)} accepts connections from {name(1)}" in proof(found)
    assert f"{name(0)}: Fix SSH" in advice(found)
    assert "--lost" not in found.advice[0]


def test_lost_survivor_that_refuses_the_login_is_refused() -> None:
    found = refused(unreachable(0, alive=True), leaderless(1, marker=recovery_marker(0)), emptied(2), lost=(0,))
    assert f"{name(0)}: Compare it" in found.advice[0]
    assert "power it off" in found.advice[0]


# Fenced without a marker: a recovery fences the host of a removed member before it writes any marker


def fenced(n: int, **more: Any) -> HostFacts:
    return replace(stopped(n, fenced=True), **more)


@pytest.mark.parametrize("old", [(1, 2), (1,)])
def test_removed_members_are_not_started_while_the_survivor_is_unreachable(old: tuple[int, ...]) -> None:
    """Its recovery has ended, so no host has a marker. Its etcd serves clients, but SSH does not reach it."""
    hosts = (unreachable(0), *(fenced(n) if n in old else emptied(n) for n in (1, 2)))
    found = refused(*hosts)
    assert f"fenced {', '.join(names(*old))} and left no marker" in found.proof[0]
    assert codes(found) == [("fenced-without-marker", ""), ("forced-data-unavailable", name(0))]
    assert f"{name(0)}: Bring the host up with its data" in found.advice[1]
    assert f"Do not start etcd on {', '.join(names(*old))}" in found.advice[0]
    assert not any("systemctl" in line for line in found.advice)


def test_removed_member_is_not_forced_while_the_survivor_is_unreachable() -> None:
    """Without the fence the verdict would be lost, since at most 2 of 5 can respond."""
    refused(
        unreachable(0), fenced(1, data=data(1, members(*FIVE))), *(unreachable(n) for n in (2, 3, 4)), lost=(2, 3, 4)
    )


def test_lost_host_does_not_keep_fenced_members_from_being_started() -> None:
    found = diagnose(inventory(lost=(0,)), survey(unreachable(0), fenced(1), fenced(2)))
    assert found.verdict is Verdict.RESTARTABLE


@pytest.mark.parametrize("declared", [(), (0,)])
def test_survivor_that_listens_is_running_even_if_declared_lost(declared: tuple[int, ...]) -> None:
    found = refused(unreachable(0), fenced(1, listening_peer_urls=(peer(0),)), fenced(2), lost=declared)
    assert f"{peer(0)} accepts connections from {name(1)}" in proof(found)
    assert f"{name(0)}: Fix SSH" in advice(found)
    assert not any("--lost" in line for line in found.advice)


def test_survivor_with_unreadable_data_may_have_removed_the_fenced_members() -> None:
    found = refused(leaderless(0, data(0, error="the log is damaged")), fenced(1), fenced(2))
    assert "Its data cannot be read (the log is damaged)" in proof(found)


def test_survivor_that_is_not_in_the_inventory_may_have_removed_the_fenced_members() -> None:
    """Member 3 had a host of its own, and it is not known which host the recovery forced."""
    found = refused(*(fenced(n, data=data(n, members(*FIVE[:4]))) for n in (0, 1, 2)))
    assert f"m3 ({peer(3)}), which is not in the inventory" in proof(found)
    assert "rerun with `--lost m3`" in advice(found)


def test_old_quorum_is_not_trusted_while_the_survivor_is_unreachable() -> None:
    """One of the five was fenced before the others came back."""
    five = members(*FIVE)
    refused(unreachable(0), fenced(1, data=data(1, five)), *(healthy(n, five, leader=2) for n in (2, 3, 4)))


def test_fence_alone_is_no_objection_if_every_host_was_read() -> None:
    found = diagnose(inventory(), survey(emptied(0), fenced(1), fenced(2)))
    assert found.verdict is Verdict.RESTARTABLE


@pytest.mark.parametrize("unusable", [data(1, unwritten=True), unreadable("it is torn"), None])
def test_fence_on_unusable_data_is_ignored(unusable: DataDir | None) -> None:
    found = diagnose(inventory(), survey(unreachable(0), fenced(1, data=unusable), leaderless(2)))
    assert ("fenced-without-marker", "") not in codes(found)


def test_markers_of_two_recoveries_are_refused() -> None:
    other = Marker("20261106-0300", "prod", name(1), "bob@desk", "2026-11-06T03:00:00Z")
    found = refused(leaderless(0, marker=recovery_marker(0)), leaderless(1, marker=other), emptied(2))
    assert codes(found) == [("conflicting-recoveries", "")]
    assert f"{name(1)}: recovery 20261106-0300 by bob@desk, survivor {name(1)}" in proof(found)
    chosen = with_decisions(inventory(), found.problems[0].decisions)
    assert str(chosen.decisions) == f"--survivor {name(1)}"
    forced = survey(
        emptied(0, marker=recovery_marker(0)), replace(leaderless(1, marker=other), forced_by=other), emptied(2)
    )
    assert diagnose(chosen, forced).problems[0].decisions.accept_loss
    assert diagnose(chosen, survey(emptied(0, marker=recovery_marker(0)), leaderless(1, marker=other), emptied(2))).acts
    unread = survey(unreachable(0), leaderless(1, marker=other), emptied(2, marker=recovery_marker(0)))
    assert ("forced-data-unavailable", name(0)) in codes(diagnose(chosen, unread))


def test_one_recovery_may_have_changed_its_survivor() -> None:
    """Roles can change until the forced start. A run that was killed while rewriting the markers left both."""
    found = diagnose(
        inventory(), survey(leaderless(0, marker=recovery_marker(1)), emptied(1, marker=recovery_marker(0)), emptied(2))
    )
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(0))


def test_marker_of_another_cluster_is_refused() -> None:
    """The inventory describes other hosts or was copied, so it is unclear whose recovery this is."""
    foreign = replace(recovery_marker(0), cluster="other")
    for host in (leaderless(0, marker=foreign), replace(healthy(0), marker=foreign)):
        found = refused(host, emptied(1), emptied(2))
        assert codes(found) == [("marker-of-other-cluster", name(0))]
        assert "Use the inventory of other" in found.advice[0]
