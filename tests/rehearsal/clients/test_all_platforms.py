"""Test all lists of members together: etcd's own, master-config.yaml, etcd.conf, Ansible's [etcd] and Flannel's."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, flannel, masters
from tests.rehearsal.helpers.ansible_inventories import Inventories
from tests.rehearsal.helpers.flannel_hosts import assert_flannel_serves, flannel_checksums, lost_hosts, state_files
from tests.rehearsal.helpers.openshift_masters import assert_masters_serve, config_checksums
from tests.rehearsal.helpers.planted_secrets import assert_recovery_leaks_nothing, etcd_group, plant, run_and_search
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, left_behind, written

UNKNOWN_MEMBER = "old=https://192.0.2.9:2380"


@pytest.mark.system("masters, Flannel and Ansible at once")
def test_lists_agree_after_recovery_and_checks_report_each_mismatch(labs: Callable[..., Lab], tmp_path: Path) -> None:
    lab = labs(topology="colocated", flannel=True)
    masters.wait_ready(lab)
    flannel.wait_ready(lab)
    first, second, third = lab.hosts
    secret = plant(lab)
    names = "".join(f"{host.name}\n" for host in lab.hosts)
    inventories = Inventories(lab, tmp_path, "hosts", f"[masters]\n{names}\n{etcd_group(lab, secret)}".encode())
    before, leases = (config_checksums(lab), flannel_checksums(lab)), flannel.leases(lab, first)
    writes = written(lab)  # not a saved state, which would lack the secrets
    lab.break_hosts(lost_hosts(lab), "destroyed")
    done = assert_recovery_leaks_nothing(lab, secret, inventories.requorum)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert (config_checksums(lab), flannel_checksums(lab)) == before
    assert state_files(lab) == ["", "", ""]
    inventories.assert_unchanged()
    assert_masters_serve(lab, list(lab.hosts), [], "after")
    assert_flannel_serves(lab, lab.hosts, leases, lab.hosts)
    assert_outcome(
        run_and_search(lab, secret, inventories.requorum, "checks/"), exit=0, outcome="checks", verdict="healthy"
    )

    # Break every list except etcd's own, on different hosts. A single run of the checks must report them all.
    masters.edit_config(lab, first, f"c['etcdClientInfo']['urls'].remove('https://{second.name}:2379')")
    lab.run(second, f"sed -i '/^ETCD_INITIAL_CLUSTER=/s|$|,{UNKNOWN_MEMBER}|' /etc/etcd/etcd.conf")
    lab.run(third, f"sed -i 's!,{third.client_url}!!' {flannel.CONF}")
    lab.run(third, f"sed -i 's!{first.name}:2379!{first.name}:2397!' {masters.CONFIG}")
    lab.run(third, f"sed -i 's!{first.address}:2379!{first.address}:2397!' {flannel.CONF}")
    incomplete = "".join(f"{host.name}\n" for host in (first, second))
    inventories.ansible.write_text(f"[masters]\n{names}\n[etcd]\n{incomplete}", encoding="utf-8")
    checked = run_and_search(lab, secret, inventories.requorum, "checks/", exit=1)
    assert_outcome(checked, exit=1, outcome="failed", verdict="unfinished", says=[
        "FAILED   30", f"{third.name} is a member but is not in [etcd]",
        f"FAILED   31  {first.name}", f"{first.name}: etcdClientInfo.urls does not list the member on {second.name}",
        f"ok       31  {second.name}",
        f"FAILED   31  {third.name}", f"etcdClientInfo.urls lists https://{first.name}:2397, but that member serves at",
        f"FLANNEL_ETCD lists https://{first.address}:2397, but that member serves at",
        f"FAILED   32  {third.name}", f"{third.name}: FLANNEL_ETCD does not list the member on {third.name}",
        f"ok       32  {first.name}",
        f"FAILED   33  {second.name}", "lists old (https://192.0.2.9:2380), which is not a member",
        f"ok       33  {third.name}",
    ])  # fmt: skip
