"""Recover the external etcd of a real kubeadm control plane: three members as systemd services, and two masters."""

from contextlib import closing
from pathlib import Path

import pytest

from lab import Lab, api_writer, kubernetes
from requorum.hosts.clients.kubernetes.facts import API, COMPONENTS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.runbook_runs import assert_outcome, declared_lost, run

MASTERS, LOST = ["master-0", "master-1"], ["etcd-1", "etcd-2"]


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(masters=2, kubernetes="1.34")


def on_masters(lab: Lab, script: str) -> list[str]:
    return [lab.run(host, script, check=False).stdout for host in MASTERS]


def files(lab: Lab) -> list[str]:
    """Return the checksum and mode of every manifest, wherever it is, and of Requorum's own files."""
    found = "find /etc/kubernetes/manifests* /var/lib/requorum -type f | sort"
    return on_masters(lab, f"for file in $({found}); do sha256sum $file; stat -c %a $file; done")


def processes(lab: Lab, host: str) -> set[str]:
    return set(lab.run(host, f"pidof {' '.join(COMPONENTS)}", check=False).stdout.split())


def listed_members(lab: Lab, host: str) -> int:
    """Return the number of endpoints with which the API server is running."""
    flag = lab.run(host, f"tr '\\0' '\\n' < /proc/$(pidof {API})/cmdline | grep -e --etcd-servers=").stdout
    return flag.count("://")


def create(lab: Lab, name: str) -> api_writer.Objects:
    with closing(kubernetes.api(lab, MASTERS[0])) as client:
        return {name: ("value", client.create_config_map(name, "value"))}


def test_etcd_servers_follow_the_members(lab: Lab, tmp_path: Path) -> None:
    """The second master is unreachable during the forced start, and is restarted when the lost hosts rejoin."""
    before, objects = files(lab), create(lab, "before")
    old = {host: processes(lab, host) for host in MASTERS}
    lab.break_hosts(LOST, "dead")
    lab.run(MASTERS[1], "systemctl stop ssh.socket ssh.service")
    inventory = declared_lost(lab, LOST, tmp_path / "inventory.yaml")

    assert_outcome(run(lab, inventory=inventory), exit=0, outcome="recovered", verdict="lost")
    assert [listed_members(lab, host) for host in MASTERS] == [1, 3]
    assert not processes(lab, MASTERS[0]) & old[MASTERS[0]]

    lab.run(MASTERS[1], "systemctl start ssh.service")
    lab.boot(*LOST, wipe=True)
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="unfinished")
    assert [listed_members(lab, host) for host in MASTERS] == [3, 3]
    assert not processes(lab, MASTERS[1]) & old[MASTERS[1]]
    assert files(lab) == before
    assert api_writer.faults(lab, objects) == []
    assert_outcome(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")
