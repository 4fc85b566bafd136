"""Flannel runs on every host. A recovery updates its endpoints, preserves its leases and restarts it."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, checksums, flannel, masters
from lab.parallel import in_parallel
from lab.spec import ON_MASTERS
from requorum.plugin.output.layout import flatten
from tests.rehearsal.helpers.flannel_hosts import (
    FLANNEL_START_TIME,
    assert_flannel_serves,
    flannel_checksums,
    lost_hosts,
    running_endpoints,
    state_files,
)
from tests.rehearsal.helpers.hazards import refused
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    assert_undone,
    broken,
    declared_lost,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

Labs = Callable[..., Lab]
DOCKER_START_TIME = "systemctl show docker.service -p ExecMainStartTimestampMonotonic --value"


@pytest.fixture
def flannel3(labs: Labs) -> Lab:
    """Return a lab with three dedicated etcd hosts, each with flanneld."""
    lab = labs(flannel=True)
    flannel.wait_ready(lab)
    return lab


@pytest.mark.system("Flannel")
def test_two_of_three_lose_power_and_data(flannel3: Lab) -> None:
    """Each host's file has a different format. All end up identical to the originals, and no lease is lost."""
    lab, before = flannel3, flannel_checksums(flannel3)
    leases = flannel.leases(lab, lab.hosts[0])
    assert sorted(leases.values()) == sorted(host.address for host in lab.hosts)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    planned = run(lab, "--plan")
    assert planned.exit == 0, planned.output
    for text in ("-FLANNEL_ETCD", "systemctl restart flanneld.service"):
        assert text in planned.report.read_text(encoding="utf-8")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert flannel_checksums(lab) == before
    assert state_files(lab) == ["", "", ""]
    assert_flannel_serves(lab, lab.hosts, leases, lab.hosts)
    checked = run(lab, "checks/")
    assert checked.exit == 0, checked.output


PACKAGE_DEFAULTS = 'FLANNEL_ETCD_ENDPOINTS="http://127.0.0.1:2379"\nFLANNEL_ETCD_PREFIX="/atomic.io/network"\n'


def test_unused_flannel_package_is_ignored(labs: Labs) -> None:
    """Flannel is installed but was never started. Nothing is pending, the checks pass, and a recovery leaves it alone."""
    lab = labs()
    unit = "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
    for host in lab.hosts:
        files = f"mkdir -p /etc/sysconfig\nprintf %s '{PACKAGE_DEFAULTS}' > {flannel.CONF}"
        lab.run(host, f"{files}\nprintf %s '{unit}' > /etc/systemd/system/{flannel.UNIT}\nsystemctl daemon-reload")
    checked = run(lab, "checks/")
    assert checked.exit == 0, checked.output
    assert_outcome(run(lab), exit=0, outcome="healthy", verdict="healthy")
    before, writes = flannel_checksums(lab), written(lab)  # not `broken`: its saved state lacks these files
    lab.break_hosts(lost_hosts(lab), "destroyed")
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert flannel_checksums(lab) == before
    assert run(lab, "checks/").exit == 0


@pytest.mark.parametrize("topology", ["external", "container"])
def test_two_hosts_are_declared_lost_and_return_later(labs: Labs, topology: str, tmp_path: Path) -> None:
    """The survivor's flanneld lists one member. When the others return, the original configuration is restored.

    With etcd in a container, the dependencies are circular: the only member needs Docker, Docker needs flanneld, and
    flanneld needs that member.
    """
    lab = labs(topology=topology, flannel=True)
    flannel.wait_ready(lab)
    lost, before = lost_hosts(lab), flannel_checksums(lab)
    leases = flannel.leases(lab, lab.hosts[0])
    survivor = next(host for host in lab.hosts if host.short not in lost)
    docker = lab.run(survivor, DOCKER_START_TIME).stdout
    inventory = declared_lost(lab, lost, tmp_path / "inventory.yaml")
    writes = broken(lab, lost, "dead")
    alone = run(lab, inventory=inventory)
    assert_outcome(alone, exit=0, outcome="recovered", verdict="lost", says=["1 of 3 members"])
    assert_flannel_serves(lab, [survivor], leases, [survivor])
    assert lab.run(survivor, DOCKER_START_TIME).stdout == docker, "the subnet is the same, so Docker needs no restart"
    writes += written(lab, 20, [survivor.short])

    again = run(lab, inventory=inventory)  # the lost hosts are still down
    assert_outcome(again, exit=0, outcome="healthy", verdict="healthy", says=["1 of 3 members"])

    lab.run(survivor, f"sed -i '1i # ticket 4711' {flannel.CONF}")  # an edit made outside Requorum
    lab.boot(*lost, wipe=True)
    done = run(lab, "-n", "3", inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert lab.run(survivor, f"head -n 1 {flannel.CONF}").stdout == "# ticket 4711\n"
    lab.run(survivor, f"sed -i 1d {flannel.CONF}")
    assert flannel_checksums(lab) == before
    assert state_files(lab) == ["", "", ""]
    assert_flannel_serves(lab, lab.hosts, leases, lab.hosts)


def test_docker_is_restarted_for_a_new_subnet(labs: Labs, tmp_path: Path) -> None:
    """The survivor's lease has expired, so flanneld gets a new subnet. Docker restarts, and the only member with it."""
    lab = labs(topology="container", flannel=True)
    flannel.wait_ready(lab)
    lost = lost_hosts(lab)
    survivor = next(host for host in lab.hosts if host.short not in lost)
    flannel.v2(lab, survivor, "-X DELETE", f"{flannel.PREFIX}/subnets?recursive=true")
    lab.break_hosts(lost, "dead")
    docker = lab.run(survivor, DOCKER_START_TIME).stdout
    done = run(lab, inventory=declared_lost(lab, lost, tmp_path / "inventory.yaml"))
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["1 of 3 members"])
    assert lab.run(survivor, DOCKER_START_TIME).stdout != docker
    assert_flannel_serves(lab, [survivor], flannel.leases(lab, survivor), [survivor])
    written(lab, 20, [survivor.short])


def test_docker_flanneld_deadlock_after_reboot_is_refused(labs: Labs, tmp_path: Path) -> None:
    """Docker waits for flanneld, flanneld for etcd, and etcd for Docker. The run changes nothing and prints the remedy."""
    lab = labs(topology="container", flannel=True)
    flannel.wait_ready(lab)
    lost = lost_hosts(lab)
    survivor = next(host for host in lab.hosts if host.short not in lost)
    inventory = declared_lost(lab, lost, tmp_path / "inventory.yaml")
    # As in RHEL's package, Docker also requires flanneld at boot.
    lab.run(survivor, f"systemctl add-requires docker.service {flannel.UNIT} && sync")
    lab.power_off(*lab.hosts)
    lab.boot(survivor)
    remedy = "systemctl disable flanneld && systemctl start docker"
    refused(lab, "lost", ["FAILED   17", "[flannel-docker-deadlock]", remedy], inventory=inventory)
    lab.run(survivor, remedy)
    done = run(lab, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["1 of 3 members"])
    lab.run(survivor, "systemctl start flanneld && systemctl enable flanneld && systemctl restart docker")
    lab.wait_healthy([survivor], within=30)
    written(lab, 20, [survivor.short])


def test_abort_before_the_forced_start_restores_flannel(flannel3: Lab) -> None:
    lab, lost = flannel3, lost_hosts(flannel3)
    survivor = next(host for host in lab.hosts if host.short not in lost)
    broken(lab, lost, "destroyed", reboot_survivor=True)
    before = lab.checksums()
    killed = sabotaged(lab, {"point": f"test_stop_survivor[{survivor.name}] change 1", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    assert [line for line in checksums.changes(before, lab.checksums()) if flannel.CONF in line]
    done = assert_undone(lab, before, verdict="lost")
    assert "systemctl restart flanneld" not in done.journal.read_text(encoding="utf-8"), "flanneld needs no restart"


@pytest.mark.parametrize(
    "point",
    [
        "test_flannel_remaining_members[{survivor}] change 3",
        "test_flannel_all_members[{survivor}] change 1",
        "test_restart_flannel[{survivor}] change 1",
    ],
)
@pytest.mark.parametrize("how", ["before", "after"])
def test_resumed_run_restarts_every_flanneld(flannel3: Lab, point: str, how: str) -> None:
    """The run is killed between the edit and the restart, or later. The rerun performs every pending restart.

    The survivor was rebooted too, so it cannot report the leases.
    """
    lab, before = flannel3, flannel_checksums(flannel3)
    leases = flannel.leases(lab, lab.hosts[0])
    writes = broken(lab, ["etcd-1", "etcd-2"], "destroyed", reboot_survivor=True)
    started = in_parallel(lambda host: lab.run(host, FLANNEL_START_TIME).stdout, lab.hosts)
    killed = sabotaged(lab, {"point": point.format(survivor=lab.hosts[0].name), "how": how})
    assert killed.returncode == -9, killed.stdout
    # A flanneld that waits for etcd, or that systemd keeps restarting, must not be taken for a stopped one.
    assert "on this host, and will not be started" not in flatten(killed.stdout)
    done = run(lab)
    assert done.exit == 0, done.output
    assert "is not responding to v2 requests" in flatten(killed.stdout + done.output), done.output
    assert_cluster_complete(lab, writes)
    assert flannel_checksums(lab) == before
    assert left_behind(lab) == []
    assert state_files(lab) == ["", "", ""]
    assert_flannel_serves(lab, lab.hosts, leases, lab.hosts)
    now = in_parallel(lambda host: lab.run(host, FLANNEL_START_TIME).stdout, lab.hosts)
    assert not set(started) & set(now), "every flanneld must have been restarted"


def test_malformed_flannel_config_does_not_block_the_recovery(flannel3: Lab) -> None:
    lab = flannel3
    writes = broken(lab, lost_hosts(lab), "destroyed")
    lab.run(lab.hosts[0], f"cat > {flannel.CONF}", stdin='# mine\nFLANNEL_ETCD_ENDPOINTS="https://etcd-0\n')
    says = [f"{flannel.CONF}, line 2: expected a closing", "does not edit or restart that client"]
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost", says=says)
    assert_cluster_complete(lab, writes)


def test_unknown_flannel_endpoint_is_left_undone(flannel3: Lab) -> None:
    lab, host = flannel3, flannel3.hosts[0]
    writes = broken(lab, lost_hosts(lab), "destroyed")
    line = "FLANNEL_ETCD_ENDPOINTS=https://vip.example.com:2379"
    lab.run(host, f"cp {flannel.CONF} /root/flanneld && cat > {flannel.CONF}", stdin=f"{line}\n")
    says = ["Left undone on", "lists https://vip.example.com:2379, which is not a host of the inventory"]
    assert_outcome(run(lab), exit=1, outcome="failed", verdict="lost", says=says)
    assert_cluster_complete(lab, writes)
    lab.run(host, f"cp /root/flanneld {flannel.CONF}")
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="unfinished")
    assert left_behind(lab) == []


def test_flanneld_is_not_restarted_without_its_v2_data(flannel3: Lab) -> None:
    """etcd recovers, and the run explains why flanneld was not restarted. A rerun finishes once the network exists."""
    lab, lost, before = flannel3, lost_hosts(flannel3), flannel_checksums(flannel3)
    survivor = next(host for host in lab.hosts if host.short not in lost)
    flannel.v2(lab, lab.hosts[0], "-X DELETE", f"{flannel.PREFIX}?recursive=true")
    lab.run(survivor, "sync")
    started = lab.run(survivor, FLANNEL_START_TIME).stdout
    lab.break_hosts(lost, "destroyed")
    done = run(lab)
    assert done.exit == 1, done.output
    why = f"etcd on {survivor.name} has no Flannel network under /openshift.com/network"
    says = ["FAILED   71", why, "flanneld was not restarted"]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    lab.wait_healthy(within=15)
    assert flannel_checksums(lab) == before
    assert lab.run(survivor, FLANNEL_START_TIME).stdout == started

    flannel.write_network(lab)
    again = run(lab)
    assert_outcome(again, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    flannel.wait_ready(lab)
    assert left_behind(lab) == []
    assert lab.run(survivor, FLANNEL_START_TIME).stdout != started


def test_missing_endpoint_is_reported_and_added(flannel3: Lab) -> None:
    """One flanneld lists only two members of a healthy cluster. The checks report it, and the runbook corrects it."""
    lab, host, before = flannel3, flannel3.hosts[2], flannel_checksums(flannel3)
    lab.run(host, f"sed -i 's!,{lab.hosts[2].client_url}!!' {flannel.CONF}")
    checked = run(lab, "checks/")
    assert checked.exit == 1, checked.output
    assert f"{host.name}: FLANNEL_ETCD does not list the member on {host.name}" in checked.flat
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert flannel_checksums(lab) == before
    assert left_behind(lab) == []
    assert host.client_url in running_endpoints(lab, host)


def test_a_member_is_replaced_with_quorum(flannel3: Lab) -> None:
    lab, before = flannel3, flannel_checksums(flannel3)
    leases = flannel.leases(lab, lab.hosts[0])
    writes = broken(lab, ["etcd-1"], "destroyed")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert flannel_checksums(lab) == before
    assert state_files(lab) == ["", "", ""]
    assert_flannel_serves(lab, lab.hosts, leases, lab.hosts)


@pytest.mark.system("Flannel")
@pytest.mark.parametrize("topology", ["colocated", "container"])
def test_other_topologies(labs: Labs, topology: str) -> None:
    lab = labs(topology=topology, flannel=True)
    if topology in ON_MASTERS:
        masters.wait_ready(lab)
    flannel.wait_ready(lab)
    before, leases = flannel_checksums(lab), flannel.leases(lab, lab.hosts[0])
    writes = broken(lab, lost_hosts(lab), "destroyed")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert flannel_checksums(lab) == before
    assert left_behind(lab) == []
    assert_flannel_serves(lab, lab.hosts, leases, lab.hosts)


@pytest.mark.system("Flannel")
@pytest.mark.parametrize("release", ["bullseye", "trixie"])
def test_other_etcd_releases(labs: Labs, release: str) -> None:
    lab = labs(release=release, flannel=True)
    flannel.wait_ready(lab)
    before, leases = flannel_checksums(lab), flannel.leases(lab, lab.hosts[0])
    writes = broken(lab, lost_hosts(lab), "destroyed")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert flannel_checksums(lab) == before
    assert_flannel_serves(lab, lab.hosts, leases, lab.hosts)
