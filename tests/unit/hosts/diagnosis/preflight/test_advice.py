"""The advice of the preflight checks gives the value to use, and does not stop a serving cluster. The hosts are fakes."""

from dataclasses import replace
from pathlib import PurePosixPath

import pytest

from requorum.hosts.diagnosis.preflight.capacity import advise_quota, check_capacity, check_room_for_snapshot
from requorum.hosts.diagnosis.preflight.hosts import advise_unforcing, check_host, check_joinable
from requorum.hosts.diagnosis.preflight.start_failures import advise_release, check_peer_listener
from requorum.hosts.facts.host import HostFacts
from tests.unit.builders import conf, emptied, healthy, leaderless, machine, name, process
from tests.unit.hosts.runtimes.kubeadm_hosts import configured

ADDRESS = "192.0.2.1"
URL = f"http://{ADDRESS}:2380"
LOCALHOST = "http://localhost:2380"
ONE_AT_A_TIME = "one host at a time"


def first_member(advertised: str, listening: str, *addresses: str) -> HostFacts:
    settings = conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS=advertised, ETCD_LISTEN_PEER_URLS=listening)
    return replace(leaderless(0), conf=settings, machine=machine(0, addresses=("127.0.0.1", *addresses)))


def test_a_peer_url_on_localhost_gets_the_address_at_which_etcd_listens() -> None:
    [problem] = check_joinable(emptied(1), first_member(LOCALHOST, URL, "198.51.100.1", ADDRESS), ())
    assert (problem.code, problem.host) == ("config-setting-missing", name(0))
    assert f"`ETCD_INITIAL_ADVERTISE_PEER_URLS={URL}`" in problem.remedy
    assert "LISTEN" not in problem.remedy


def test_a_member_that_listens_on_localhost_gets_both_settings_and_a_restart() -> None:
    [problem] = check_joinable(emptied(1), first_member(LOCALHOST, LOCALHOST, ADDRESS), ())
    assert f"`ETCD_INITIAL_ADVERTISE_PEER_URLS={URL}`" in problem.remedy
    assert f"`ETCD_LISTEN_PEER_URLS={URL}`" in problem.remedy
    assert "systemctl restart" in problem.remedy


def test_no_address_is_guessed_among_several() -> None:
    [problem] = check_joinable(emptied(1), first_member(LOCALHOST, LOCALHOST, ADDRESS, "198.51.100.1"), ())
    assert "PEER_URLS=http://ADDRESS:2380`" in problem.remedy
    assert "`ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380`" in problem.remedy


def test_members_with_different_ports_may_use_localhost() -> None:
    tunnel = "http://localhost:12380"
    assert check_joinable(emptied(1), first_member(tunnel, tunnel, ADDRESS), ()) == []


def test_a_listener_is_moved_to_the_advertised_url() -> None:
    [problem] = check_peer_listener(first_member(URL, f"http://{ADDRESS}:2390", ADDRESS))
    assert f"`ETCD_LISTEN_PEER_URLS={URL}`" in problem.remedy


def test_the_wal_directory_is_set_to_the_one_in_use() -> None:
    running = replace(process(), argv=("etcd", "--wal-dir=/log/wal"))
    [problem] = check_host(replace(healthy(0), processes=(running,)), PurePosixPath("/backup"))
    assert "wal-dir=/log/wal`" in problem.remedy


def test_edits_of_a_manifest_are_made_on_one_host_at_a_time() -> None:
    pod = configured(healthy(0))
    forced = replace(pod, unit=replace(pod.unit, forces=(pod.unit.runtime.manifest,)))
    for advice in (advise_quota(pod, 1 << 33), advise_unforcing(forced)):
        assert ONE_AT_A_TIME in advice
        assert "systemctl" not in advice


def test_a_running_member_is_stopped_before_its_mount_is_replaced() -> None:
    host = replace(healthy(1), machine=machine(1, mounted_within=("/var/lib/etcd/member",)))
    [problem] = check_capacity(host, healthy(0))
    assert problem.remedy.index(host.advisor.keep_stopped_command(host)) < problem.remedy.index("umount")


def test_serving_members_are_not_told_to_swap_their_releases() -> None:
    newer = replace(healthy(1), machine=machine(1, etcd_version="3.6.1"))
    [problem] = check_joinable(newer, healthy(0), ())
    assert problem.code == "etcd-version-mismatch"
    assert "Install" not in problem.remedy


def test_another_release_of_an_image_is_not_installed() -> None:
    pod = configured(healthy(0))
    assert f"Replace {pod.image} " in advise_release(pod, "3.5")


@pytest.mark.parametrize(("gibibytes", "quota"), [(5, 8), (9, 18)])
def test_a_quota_above_etcds_recommendation_comes_with_a_warning(gibibytes: int, quota: int) -> None:
    problem = check_room_for_snapshot(emptied(0), gibibytes << 30, is_staged=True)[-1]
    assert f"={quota << 30}`" in problem.remedy
    assert ("at most 8 GiB" in problem.remedy) == (quota > 8)
