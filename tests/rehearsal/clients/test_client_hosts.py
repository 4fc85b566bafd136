"""etcd runs on dedicated hosts. Its clients, two masters and a node, are on client-only hosts."""

from pathlib import Path

import pytest

from lab import Lab, checksums, flannel, masters
from lab.parallel import in_parallel
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.ansible_inventories import Inventories
from tests.rehearsal.helpers.flannel_hosts import FLANNEL_START_TIME, endpoints
from tests.rehearsal.helpers.hazards import LOST
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.openshift_masters import (
    assert_masters_serve,
    configured_urls,
    create_service,
    list_state_files,
)
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    assert_undone,
    left_behind,
    run,
    written,
)

API_START_TIME = f"; systemctl show {masters.API} -p ExecMainStartTimestampMonotonic --value"
CONFIGS = f"{masters.CONFIG} {flannel.CONF}"
CONFIG_CHECKSUMS = f"sha256sum {CONFIGS} 2>/dev/null; stat -c '%U %a' {CONFIGS} 2>/dev/null"

TICKET = "# ticket 4711: reviewed"
ANSIBLE_YAML = b"""---
all:
  children:
    OSEv3:
      vars: {ansible_user: root}
      children:
        masters:
          hosts:
            "master-[0:1].example.com":
        etcd:
          hosts:
            # the first has the CA
            etcd-0.example.com:
              etcd_ip: 192.0.2.1   # never used

            etcd-[1:2].example.com: {site: a}   # the others
        new_etcd: {}
"""


@pytest.fixture
def lab(labs: Labs) -> Lab:
    """Return a lab with three etcd hosts and three client-only hosts: two masters and a node, each with flanneld."""
    lab = labs(masters=2, nodes=1, flannel=True)
    masters.wait_ready(lab)
    flannel.wait_ready(lab)
    return lab


def on_client_hosts(lab: Lab, command: str) -> list[str]:
    """Run a command on each client-only host that is powered on, and return the outputs."""
    return in_parallel(lambda host: lab.run(host, command, check=False).stdout,
                       [host for host in lab.record.beside if lab.is_on(host)])  # fmt: skip


def assert_restored(lab: Lab, before: list[str]) -> None:
    """Assert that the client configurations are identical to the originals, and that no host has state files left."""
    assert on_client_hosts(lab, CONFIG_CHECKSUMS) == before
    assert list_state_files(lab, [*lab.hosts, *lab.record.beside]) == []
    assert left_behind(lab) == []


def test_a_killed_run_is_finished_from_another_control_node(lab: Lab, tmp_path: Path) -> None:
    """Only the hosts know which restarts are pending. A further run has nothing to do."""
    before = on_client_hosts(lab, CONFIG_CHECKSUMS)
    flannel_started = on_client_hosts(lab, FLANNEL_START_TIME)
    leases = flannel.leases(lab, lab.hosts[0])
    create_service(lab, lab.record.masters[0], "before")
    writes = written(lab, 20)
    lab.break_hosts(LOST, "destroyed")

    kill(lab, before=At("restart_api", "RestartMaster", "master-1"))
    elsewhere = tmp_path / "another machine"
    assert_outcome(run(lab, reports=elsewhere), exit=0, outcome="recovered", verdict="unfinished")
    assert_cluster_complete(lab, writes)
    assert_restored(lab, before)
    assert_masters_serve(lab, list(lab.record.masters), ["before"], "after")
    flannel.wait_ready(lab, within=15)
    assert flannel.leases(lab, lab.hosts[0]) == leases
    assert not set(flannel_started) & set(on_client_hosts(lab, FLANNEL_START_TIME)), "each flanneld must be restarted"

    checked = run(lab, "checks/", reports=elsewhere)
    assert_outcome(checked, exit=0, outcome="checks", verdict="healthy")
    assert "no_pending_restart" in checked.passed_steps


def test_two_etcd_hosts_are_declared_lost_and_return_later(lab: Lab, tmp_path: Path) -> None:
    """Every list has only the survivor. When the others return, the lists are restored, and an operator's edit is kept."""
    survivor = lab.hosts[0]
    master = lab.record.masters[0]
    before = on_client_hosts(lab, CONFIG_CHECKSUMS)
    inventories = Inventories(lab, tmp_path, "hosts.yml", ANSIBLE_YAML, lost=LOST)
    services = ["before"]
    create_service(lab, master, "before")
    writes = written(lab, 20)
    lab.break_hosts(LOST, "dead")

    assert_outcome(run(lab, inventory=inventories.requorum), exit=0, outcome="recovered", verdict="lost")
    for host in lab.record.masters:
        assert configured_urls(lab, host) == [f"https://{survivor.name}:2379"]
    for host in lab.record.beside:
        assert "," not in endpoints(lab, host)
    inventories.assert_lists_only(survivor)
    assert_masters_serve(lab, list(lab.record.masters), services, "alone")
    assert_outcome(run(lab, inventory=inventories.requorum), exit=0, outcome="healthy", verdict="healthy")

    lab.run(master, f"echo '{TICKET}' >> {masters.CONFIG}")
    lab.boot(*LOST, wipe=True)
    assert_outcome(run(lab, inventory=inventories.requorum), exit=0, outcome="recovered", verdict="unfinished")
    assert_cluster_complete(lab, writes)
    assert lab.run(master, f"tail -n 1 {masters.CONFIG}").stdout == f"{TICKET}\n"
    lab.run(master, f"sed -i '$d' {masters.CONFIG}")
    assert_restored(lab, before)
    inventories.assert_unchanged()
    assert_masters_serve(lab, list(lab.record.masters), services, "back")


def test_unreachable_client_hosts_are_restarted_when_they_return(lab: Lab) -> None:
    """Only their SSH is down, so the master may cache objects that the survivor never had. Their files need no edit."""
    unreachable = [lab.host("master-1"), lab.host("node-0")]
    reachable = lab.host("master-0")

    def read_start_times() -> set[str]:
        outputs = in_parallel(lambda host: lab.run(host, FLANNEL_START_TIME + API_START_TIME).stdout, unreachable)
        return set(" ".join(outputs).split()) - {"0"}  # The node has no API server.

    before = on_client_hosts(lab, CONFIG_CHECKSUMS)
    services = ["before"]
    create_service(lab, reachable, "before")
    writes = written(lab, 20)
    lab.break_hosts(LOST, "destroyed")
    started = read_start_times()
    no_ssh = "systemctl stop ssh.socket ssh; systemctl mask --runtime ssh"
    in_parallel(lambda host: lab.run(host, no_ssh, check=False), unreachable)

    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    for host in unreachable:
        assert host.name in done.output
    assert_cluster_complete(lab, writes)
    assert_masters_serve(lab, [reachable], services, "alone")

    in_parallel(lambda host: lab.run(host, "systemctl unmask --runtime ssh && systemctl start ssh"), unreachable)
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="unfinished")
    assert not started & read_start_times(), "flanneld and the API server must have been restarted"
    assert_restored(lab, before)
    assert_masters_serve(lab, list(lab.record.masters), services, "back")


def test_a_killed_abort_is_resumed_and_restores_the_client_hosts(lab: Lab) -> None:
    lab.break_hosts(LOST, "destroyed", reboot_survivor=True)
    before = lab.checksums()
    kill(lab, after=At("stop_survivor", "StopEtcd"))
    edited = "\n".join(checksums.changes(before, lab.checksums()))
    for host in lab.record.masters:
        assert f"{host.name}: {masters.CONFIG}" in edited
    for host in lab.record.beside:
        assert f"{host.name}: {flannel.CONF}" in edited

    # A client-only host has no recovery marker that would show the unfinished abort.
    kill(lab, "--abort", after=At("restore_client_host", "WriteFile .*master-config.yaml", "master-1"))
    aborted = assert_undone(lab, before, verdict="lost")
    assert [change.shown for change in changes(aborted) if "systemctl restart" in change.shown] == []
