"""The lab's own commands work in the topologies `compose` and `podman`."""

import pytest

from lab import Lab, checksums, saved
from lab.spec import WITH_DEFINITION
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.engines import assert_survives_recreation, etcd_processes, lose_quorum
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, left_behind, written

pytestmark = pytest.mark.parametrize("topology", WITH_DEFINITION)


def assert_stopped(lab: Lab) -> None:
    assert [etcd_processes(lab, host) for host in lab.hosts] == [""] * 3
    assert all(saved.look(lab, host).stopped for host in lab.hosts)


def test_stopped_members_stay_stopped_until_a_reboot_unless_masked(labs: Labs, topology: str) -> None:
    lab = labs(topology=topology)
    assert (
        lab.run("etcd-0", "command -v etcd etcdctl etcdutl; ls /proc/$(pidof etcd)/root/bin", check=False).stdout == ""
    )
    writes = written(lab, 20)
    lab.break_hosts(lab.hosts, "stopped")
    lab.save("stopped")
    lab.restore("stopped")
    assert_stopped(lab)
    lab.reboot(*lab.hosts)
    lab.wait_healthy()

    lab.break_hosts(lab.hosts, "masked")
    assert {line.partition(":")[0] for line in left_behind(lab)} == {host.short for host in lab.hosts}
    lab.reboot(*lab.hosts)
    assert_stopped(lab)
    lab.heal()
    assert left_behind(lab) == []
    assert_survives_recreation(lab, writes)


def test_power_loss_keeps_the_data_unless_it_is_destroyed(labs: Labs, topology: str) -> None:
    lab = labs(topology=topology)
    writes = written(lab, 20)
    lab.break_hosts(["etcd-1", "etcd-2"], "data", reboot_survivor=True)
    lab.wait_healthy()
    assert_cluster_complete(lab, writes)

    lose_quorum(lab, "etcd-2")
    before = lab.checksums()
    assert [saved.look(lab, host).empty for host in lab.hosts] == [True, True, False]
    assert not any(map(lab.healthy, lab.hosts))
    assert checksums.changes(before, lab.checksums()) == []
    lab.heal()
    assert_cluster_complete(lab, [])
