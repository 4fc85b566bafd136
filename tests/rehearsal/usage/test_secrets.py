"""Plant secrets under arbitrary names wherever Requorum reads, and find none of them in what its runs leave behind."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, flannel, masters
from tests.planted import leaks_in_folder
from tests.rehearsal.helpers.ansible_inventories import Inventories
from tests.rehearsal.helpers.planted_secrets import (
    CONF,
    assert_recovery_leaks_nothing,
    etcd_group,
    plant,
    run_and_search,
)
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, for_saboteur, run, written

Labs = Callable[..., Lab]


@pytest.mark.parametrize("topology", ["colocated", "static-pod", "container"])
def test_no_command_leaks_a_secret(labs: Labs, tmp_path: Path, topology: str) -> None:
    lab = labs(topology=topology, flannel=topology == "colocated")
    if topology != "container":
        masters.wait_ready(lab)
    if topology == "colocated":
        flannel.wait_ready(lab)
    secret = plant(lab)
    inventory = Inventories(lab, tmp_path, "hosts", etcd_group(lab, secret).encode()).requorum
    survivor, *lost = lab.hosts
    writes = written(lab, 20)
    run_and_search(lab, secret, inventory, "checks/", "-v")

    lab.run(survivor, f"echo 'export BROKEN=\"{secret['malformed']}' >> {CONF}")
    refused = run_and_search(lab, secret, inventory, "checks/", exit=None)
    assert refused.exit in (1, 6)
    assert "export BROKEN=[redacted]" in refused.flat
    lab.run(survivor, f"sed -i '$d' {CONF}")

    lab.break_hosts([host.short for host in lost], "destroyed")
    assert "COLOUR=[redacted]" in run_and_search(lab, secret, inventory, "--plan", "-v").output
    point = {"point": f"test_list_only_survivor[{survivor.name}] change 1", "how": "after"}
    killed = run(lab, "-p", "saboteur", inventory=inventory, beside=for_saboteur(point))
    assert killed.exit == -9, killed.output
    assert leaks_in_folder(killed.journal.parent, secret.values()) == []
    run_and_search(lab, secret, inventory, "--abort", "-v")
    assert_recovery_leaks_nothing(lab, secret, inventory)
    assert_cluster_complete(lab, writes)


def test_failed_start_does_not_repeat_the_logged_environment(lab3: Lab) -> None:
    """The failure quotes the service log, in which a start script has printed its environment."""
    secret = plant(lab3)
    lab3.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    failing = '[Service]\nRestart=no\nExecStartPre=/bin/sh -c "env | grep -e COLOUR -e WEATHER; sleep 1; false"\n'
    lab3.run("etcd-0", "cat >> /etc/systemd/system/etcd.service.d/site.conf; systemctl daemon-reload", stdin=failing)
    done = run_and_search(lab3, secret, lab3.inventory_path, exit=1)
    assert "WEATHER=[redacted]" in done.output
