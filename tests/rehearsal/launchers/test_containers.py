"""Recoveries of an etcd whose unit calls `docker run`, as on OpenShift's containerized hosts."""

import pytest

from lab import Lab, docker
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import LOST, put_other_etcd
from tests.rehearsal.helpers.image_runtimes import assert_recovered, files
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.power_loss import assert_tail_kept, grow_tail
from tests.rehearsal.helpers.runbook_runs import broken, run, written


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(topology="container")


def test_another_etcd_on_the_host(lab: Lab) -> None:
    """A package installed for its etcdctl brings another etcd. The sandbox must use the image's etcd."""
    before = files(lab)
    writes = broken(lab, LOST, "destroyed")
    put_other_etcd(lab, [host.short for host in lab.hosts])
    lab.power_off(*LOST)  # They are empty, and would bootstrap a new cluster while the survivor is down.
    grow_tail(lab, "etcd-0")
    lab.boot(*LOST)
    done = run(lab)
    assert_recovered(lab, done, writes, before, verdict="lost")
    assert_tail_kept(done)


@pytest.mark.bump_revision(False)
def test_a_restart_policy_does_not_lift_the_fence(lab: Lab) -> None:
    """At boot, Docker itself starts a container that has `--restart=always`, even one that was stopped.

    Without a bump, the flag is already in etcd.conf when the hosts reboot.
    """
    writes = written(lab, 20)
    for host in lab.hosts:
        edit = f"sed -i 's/ --rm / --restart=always /' /etc/systemd/system/{docker.ETCD_UNIT}"
        lab.run(host, f"{edit} && systemctl daemon-reload && systemctl restart {docker.ETCD_UNIT}")
    lab.wait_healthy()
    before = files(lab)
    lab.break_hosts(LOST, "destroyed")
    kill(lab, before=At(step="force_new_cluster", change="StartEtcd"))
    assert "ETCD_FORCE_NEW_CLUSTER=true\n" in lab.run("etcd-0", "cat /etc/etcd/etcd.conf").stdout

    started = "docker inspect --format '{{.State.StartedAt}}' etcd_container || true"
    start_times = [lab.run(host, started).stdout for host in lab.hosts]
    assert start_times[0].strip()
    lab.reboot(*lab.hosts)
    assert [lab.run(host, f"systemctl start docker; {started}").stdout for host in lab.hosts] == start_times

    assert_recovered(lab, run(lab), writes, before, verdict="lost")
    policy = "docker inspect --format '{{.HostConfig.RestartPolicy.Name}}' etcd_container"
    assert {lab.run(host, policy).stdout for host in lab.hosts} == {"always\n"}
