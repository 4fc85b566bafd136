"""Recover the external etcd of a real kubeadm control plane: three members as systemd services, and two masters."""

from contextlib import closing
from pathlib import Path

import pytest

from lab import Lab, api_writer, kubernetes
from requorum.hosts.clients.kubernetes.facts import API, COMPONENTS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.restores import assert_succeeded, back_up, kill_after, run_unchanged
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, declared_lost, run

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


def assert_recovered(done: Done, verdict: str, *says: str) -> None:
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=says)


def test_etcd_servers_follow_the_members(lab: Lab, tmp_path: Path) -> None:
    """The second master is unreachable during the forced start, and is restarted when the lost hosts rejoin."""
    before, objects = files(lab), create(lab, "before")
    old = {host: processes(lab, host) for host in MASTERS}
    lab.break_hosts(LOST, "dead")
    lab.run(MASTERS[1], "systemctl stop ssh.socket ssh.service")
    inventory = declared_lost(lab, LOST, tmp_path / "inventory.yaml")

    planned = run_unchanged(lab, "--plan", inventory=inventory)
    assert_recovered(run(lab, inventory=inventory), "lost", "edit configmap kubeadm-config")
    assert "set --etcd-servers=https://" in planned.flat, planned.output
    assert [listed_members(lab, host) for host in MASTERS] == [1, 3]
    assert not processes(lab, MASTERS[0]) & old[MASTERS[0]]

    lab.run(MASTERS[1], "systemctl start ssh.service")
    lab.boot(*LOST, wipe=True)
    assert_recovered(run(lab), "unfinished", "3 of 3 members")
    assert [listed_members(lab, host) for host in MASTERS] == [3, 3]
    assert not processes(lab, MASTERS[1]) & old[MASTERS[1]]
    assert files(lab) == before
    assert api_writer.faults(lab, objects) == []
    assert_outcome(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")


def test_restore_is_aborted_and_resumed(lab: Lab, tmp_path: Path) -> None:
    before, kept = files(lab), create(lab, "kept")
    restore = ("--restore", str(back_up(lab, tmp_path / "backups")))
    create(lab, "lost")

    kill_after(lab, "test_fence[etcd-0.example.com] change 1", *restore)
    assert [processes(lab, host) for host in MASTERS] == [set(), set()]
    aborted = run(lab, "--abort")
    assert_outcome(aborted, exit=0, outcome="aborted", verdict="unproven")
    assert files(lab) == before
    kubernetes.wait_ready(lab, within=60)

    kill_after(lab, "RestoreManifests", *restore)
    done = run(lab, *restore)
    print(done.output)
    assert_succeeded(done)
    assert files(lab) == before
    assert api_writer.faults(lab, kept) == []
    for host in MASTERS:
        with closing(kubernetes.api(lab, host)) as client:
            assert "lost" not in client.config_maps(cached=True)


def test_checks_find_a_stale_cache_and_a_missing_leader(lab: Lab) -> None:
    """The members are put back to an earlier state under the running API servers, as a restore by hand does."""

    def on_members(script: str) -> None:
        for host in lab.hosts:
            lab.run(host, "systemctl stop etcd")
        for host in lab.hosts:
            lab.run(host, f"cd {lab.record.spec.data_dir} && {script} && systemctl start --no-block etcd")
        lab.wait_healthy()

    on_members("cp -a member /var/tmp/member")
    with api_writer.load(lab, lab.host(MASTERS[0]), 200):
        checked = run(lab, "checks/", "-k", "test_api_servers")
    assert checked.exit == 0, checked.output

    on_masters(lab, "systemctl stop kubelet; kill -KILL $(pidof kube-scheduler)")
    on_members("rm -r member && mv /var/tmp/member .")
    kubernetes.wait_ready(lab)
    checked = run(lab, "checks/", "-k", "test_api_servers or test_leaders")
    print(checked.output)
    assert checked.exit == 1, checked.output
    for phrase in (*(f"[kubernetes-cache-differs] {host}" for host in MASTERS), "kube-scheduler has no leader"):
        assert phrase in checked.flat, checked.output
