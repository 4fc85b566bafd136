"""Recover etcd on OpenShift masters that also run Flannel, and that an Ansible inventory lists.

Each of these has its own list of the members, which must follow the recovery and be the original one in the end.
"""

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import pytest

from lab import Lab, checksums, flannel, masters
from lab.parallel import in_parallel
from lab.spec import Host
from requorum.audit.journal.records import StepEnded
from requorum.hosts.diagnosis.preflight.capacity import LARGE_BYTES
from tests.planted import leaks_in_folder
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.ansible_inventories import Inventories
from tests.rehearsal.helpers.flannel_hosts import FLANNEL_START_TIME, assert_flannel_serves, flannel_checksums
from tests.rehearsal.helpers.hazards import put
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.killed_runs import changes, entries
from tests.rehearsal.helpers.openshift_masters import (
    assert_masters_serve,
    config_checksums,
    create_service,
    list_state_files,
)
from tests.rehearsal.helpers.planted_secrets import (
    CONF,
    assert_recovery_leaks_nothing,
    etcd_group,
    plant,
    run_and_search,
)
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    not_undone,
    run,
    written,
)

LOST = ["master-0", "master-1"]
"""The first host of the Ansible group is among them. The survivor is the last master to be restarted."""
UNKNOWN_MEMBER = "old=https://192.0.2.9:2380"
BY_RANGE = b"[masters]\nmaster-[0:2].example.com\n\n[etcd]\nmaster-[0:2].example.com # all\n"


@pytest.fixture
def lab(labs: Labs) -> Lab:
    lab = labs(topology="colocated", flannel=True)
    masters.wait_ready(lab)
    flannel.wait_ready(lab)
    return lab


class Clients:
    """The masters and Flannel of a lab, as they were before an outage."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._master_configs = config_checksums(lab)
        self._flannel_configs = flannel_checksums(lab)
        self._leases = flannel.leases(lab, lab.hosts[0])
        create_service(lab, lab.hosts[0], "before")

    def assert_restored(self) -> None:
        """Assert that every client serves with its original configuration, and that the recovery has left nothing."""
        lab = self._lab
        assert config_checksums(lab) == self._master_configs
        assert flannel_checksums(lab) == self._flannel_configs
        assert list_state_files(lab, lab.hosts) == []
        assert left_behind(lab) == []
        assert_masters_serve(lab, list(lab.hosts), ["before"], "after")
        assert_flannel_serves(lab, lab.hosts, self._leases, lab.hosts)


def add_master_lease(lab: Lab, address: str) -> None:
    """Store the lease that an API server at this address would keep in etcd."""
    with closing(lab.client(lab.hosts[0])) as client:
        client.put(f"/kubernetes.io/masterleases/{address}".encode(), b"k8s", client.grant(600))


def store_addon_config(lab: Lab, name: str, hosts: Sequence[Host]) -> None:
    """Store a ConfigMap that lists these members as an API server would: protobuf, with binary data around the URLs."""
    urls = ",".join(f"https://{host.name}:2379" for host in hosts)
    value = b"k8s\x00\n\x02v1\x12\tConfigMap\xff\x22" + urls.encode() + b"\x1a\x00\xfe"
    with closing(lab.client(lab.hosts[0])) as client:
        client.put(f"/kubernetes.io/configmaps/kube-system/{name}".encode(), value)


def list_failed(done: Done) -> set[str]:
    """Return the failed steps with their hosts, such as `test_fence[etcd-1.example.com]`."""
    ended = [entry.record for entry in entries(done) if isinstance(entry.record, StepEnded)]
    return {record.step for record in ended if record.outcome == "failed"}


def read_flannel_start_times(lab: Lab) -> set[str]:
    return set(in_parallel(lambda host: lab.run(host, FLANNEL_START_TIME).stdout, lab.hosts))


def test_all_masters_lose_power_and_two_their_data(lab: Lab, tmp_path: Path) -> None:
    """Each flanneld then waits for etcd, and must not be taken for one that was stopped on purpose.

    `hostname` prints master-0, but the API certificate is for master-0.example.com: the installer uses `hostname -f`.
    """
    for host in lab.hosts:
        lab.run(host, f"hostname {host.short} && echo {host.short} > /etc/hostname")
    secret = plant(lab)
    inventories = Inventories(lab, tmp_path, "hosts", etcd_group(lab, secret).encode())
    clients = Clients(lab)
    store_addon_config(lab, "calico-config", lab.hosts)
    store_addon_config(lab, "nuage-master-config", lab.hosts[:2])
    add_master_lease(lab, "10.99.0.1")
    writes = written(lab, 20)
    lab.break_hosts(LOST, "destroyed", reboot_survivor=True)
    flannel_started = read_flannel_start_times(lab)

    done = assert_recovery_leaks_nothing(lab, secret, inventories.requorum)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert done.summary["revision_bump"]
    assert_cluster_complete(lab, writes)
    clients.assert_restored()
    inventories.assert_unchanged()
    assert not flannel_started & read_flannel_start_times(lab), "every flanneld must have been restarted"
    # The operator learns of the add-on that lacks a member, and of the API server that is on no known master.
    assert "kube-system/nuage-master-config" in done.output
    assert "calico-config" not in done.output
    assert "10.99.0.1" in done.output


def test_checks_report_each_list_that_differs(lab: Lab, tmp_path: Path) -> None:
    first, second, third = lab.hosts
    secret = plant(lab)
    inventories = Inventories(lab, tmp_path, "hosts", etcd_group(lab, secret).encode())
    passed = run_and_search(lab, secret, inventories.requorum, "checks/")
    assert_outcome(passed, exit=0, outcome="checks", verdict="healthy")
    assert {"master_could_be_changed", "same_v2_keys", "preconditions"} <= passed.passed_steps

    # Break every list except etcd's own, on different hosts. A single run of the checks must report them all.
    masters.edit_config(lab, first, f"c['etcdClientInfo']['urls'].remove('https://{second.name}:2379')")
    lab.run(first, f"sed -i 's!{second.name}:2379!{second.name}:2397!' {flannel.CONF}")
    lab.run(second, f"sed -i '/^ETCD_INITIAL_CLUSTER=/s|$|,{UNKNOWN_MEMBER}|' {CONF}")
    lab.run(third, f"sed -i 's!,{third.client_url}!!' {flannel.CONF}")
    lab.run(third, f"sed -i 's!{first.name}:2379!{first.name}:2397!' {masters.CONFIG}")
    inventories.ansible.write_text(f"[etcd]\n{first.name}\n{second.name}\n", encoding="utf-8")
    failed = run_and_search(lab, secret, inventories.requorum, "checks/", exit=1)
    codes = ["ansible-group-differs", "client-endpoints-differ", "client-endpoint-not-served", "initial-cluster-extra"]
    assert_outcome(failed, exit=1, outcome="failed", verdict="unfinished", problems=codes)
    assert {step for step in list_failed(failed) if "_lists_members" in step or "initial_cluster" in step} == {
        f"test_master_lists_members[{first.name}]",
        f"test_master_lists_members[{third.name}]",
        f"test_flannel_lists_members[{first.name}]",
        f"test_flannel_lists_members[{third.name}]",
        f"test_initial_cluster[{second.name}]",
    }


def test_a_member_is_replaced_with_quorum(lab: Lab, tmp_path: Path) -> None:
    inventories = Inventories(lab, tmp_path, "hosts", BY_RANGE)
    clients = Clients(lab)
    writes = written(lab, 20)
    lab.break_hosts(["master-1"], "destroyed")

    assert_outcome(run(lab, inventory=inventories.requorum), exit=0, outcome="recovered", verdict="degraded")
    assert_cluster_complete(lab, writes)
    clients.assert_restored()
    inventories.assert_unchanged()


@pytest.mark.bump_revision(False)
def test_api_servers_restart_before_a_large_database_is_compared(lab: Lab) -> None:
    """They do so only without a bump, which would stop the survivor again."""
    clients = Clients(lab)
    with closing(lab.client(lab.hosts[2], 60)) as client:
        while client.database_bytes() < LARGE_BYTES:
            client.put(b"/app/blob", b"x" * 1_000_000)
    writes = written(lab, 20)
    lab.break_hosts(LOST, "destroyed")

    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    changing_steps = {change.step for change in changes(done)}
    for host in lab.hosts:
        assert f"test_restart_api_early[{host.name}]" in changing_steps
        assert f"test_restart_api[{host.name}]" not in changing_steps
    assert_cluster_complete(lab, writes)
    clients.assert_restored()


def test_faulty_clients_do_not_keep_etcd_down(lab: Lab, tmp_path: Path) -> None:
    """The controllers of one master fail, a flanneld lists an unknown endpoint, and the Ansible inventory is malformed."""
    first, second, _ = lab.hosts
    inventories = Inventories(lab, tmp_path, "hosts", BY_RANGE)
    clients = Clients(lab)
    writes = written(lab, 20)
    lab.break_hosts(LOST, "destroyed")
    drop_in = f"/etc/systemd/system/{masters.CONTROLLERS}.d/test.conf"
    put(lab, first.short, drop_in, "[Service]\nExecStartPre=/bin/false\n")
    lab.run(first, "systemctl daemon-reload")
    unknown_endpoint = "FLANNEL_ETCD_ENDPOINTS=https://vip.example.com:2379\n"
    lab.run(second, f"cp {flannel.CONF} /root/flanneld && cat > {flannel.CONF}", stdin=unknown_endpoint)
    malformed = b"[etcd]\nmaster-[0:2.example.com\n"
    inventories.ansible.write_bytes(malformed)

    done = run(lab, inventory=inventories.requorum)
    codes = ["master-not-restarted", "client-unknown-endpoint", "ansible-not-editable"]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", problems=codes)
    assert_cluster_complete(lab, writes)
    assert inventories.ansible.read_bytes() == malformed
    assert lab.run(second, f"cat {flannel.CONF}").stdout == unknown_endpoint
    # The other masters keep their controllers running while those of the first are not verified.
    for host in lab.hosts:
        assert f"{host.short}: restart-master-controllers" in list_state_files(lab, [host])

    lab.run(first, f"rm {drop_in} && systemctl daemon-reload")
    lab.run(second, f"cat /root/flanneld > {flannel.CONF}")
    inventories.ansible.write_bytes(BY_RANGE)
    assert_outcome(run(lab, inventory=inventories.requorum), exit=0, outcome="recovered", verdict="unfinished")
    clients.assert_restored()
    inventories.assert_unchanged()


def test_a_killed_abort_is_resumed_and_restores_every_list(lab: Lab, tmp_path: Path) -> None:
    survivor = lab.hosts[2]
    secret = plant(lab)
    inventories = Inventories(lab, tmp_path, "hosts", etcd_group(lab, secret).encode())
    inventory = inventories.requorum
    lab.break_hosts(LOST, "destroyed", reboot_survivor=True)
    before = lab.checksums()

    killed = kill(lab, after=At("stop_survivor", "StopEtcd"), inventory=inventory)
    assert leaks_in_folder(killed.journal.parent, secret.values()) == []
    edited = "\n".join(checksums.changes(before, lab.checksums()))
    assert f"{survivor.name}: {masters.CONFIG}" in edited
    assert f"{survivor.name}: {flannel.CONF}" in edited
    inventories.assert_lists_only(survivor)

    # The abort clears one of the master's two pending restarts. The next one must not treat that as performed.
    first_cleared = At("restore_configuration", "RemoveFile .*restart-master-api", survivor.short)
    kill(lab, "--abort", after=first_cleared, inventory=inventory)
    assert f"{survivor.short}: restart-master-controllers" in list_state_files(lab, [survivor])

    aborted = run_and_search(lab, secret, inventory, "--abort")
    assert_outcome(aborted, exit=0, outcome="aborted", verdict="lost")
    assert not_undone(before, lab.checksums()) == []
    inventories.assert_unchanged()
    assert [change.shown for change in changes(aborted) if "systemctl restart" in change.shown] == []
