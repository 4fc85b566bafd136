"""etcd in a container of real Docker: the lab's unit, and what Docker does behind the back of systemd."""

from collections.abc import Callable

import pytest

from lab import Lab, LabError, docker, wait
from requorum.hosts.runtimes.engines import START_ALONE
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, written
from tests.rehearsal.helpers.sabotage import sabotaged

Labs = Callable[..., Lab]


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(topology="container")


def unit_state(lab: Lab, host: str, unit: str = docker.ETCD_UNIT) -> str:
    return lab.run(host, f"systemctl is-active {unit}", check=False).stdout.strip()


def container_id(lab: Lab, host: str) -> str:
    return lab.run(host, "docker inspect --format '{{.Id}}' etcd_container", check=False).stdout.strip()


def test_unit_manages_the_container(lab: Lab) -> None:
    """etcd runs outside the unit's cgroup and stops cleanly. It is restarted when it exits, and when Docker restarts."""
    host = "etcd-1"
    groups = lab.run(host, "tail -n 1 /proc/$(pidof etcd)/cgroup").stdout.strip()
    assert groups.endswith(f"/docker-{container_id(lab, host)}.scope")
    assert "ETCD_ELECTION_TIMEOUT=2500" in lab.run(host, "xargs -0n1 < /proc/$(pidof etcd)/environ").stdout.split()
    refused = lab.run(host, f"systemctl mask {docker.ETCD_UNIT}", check=False)
    assert refused.returncode == 1
    assert "already exists" in refused.stderr
    lab.run(host, f"systemctl stop {docker.ETCD_UNIT}")
    assert lab.run(host, "docker ps -q; pidof etcd", check=False).stdout == ""
    lab.run(host, f"systemctl start {docker.ETCD_UNIT}")
    lab.wait_healthy()
    before = container_id(lab, host)
    lab.run(host, "kill -KILL $(pidof etcd)")
    wait.until(lambda: container_id(lab, host) not in ("", before), "the unit starts another container", 30)
    before = container_id(lab, host)
    lab.run(host, f"systemctl restart {docker.UNIT}")
    wait.until(lambda: container_id(lab, host) not in ("", before), "etcd is restarted with docker", 30)
    lab.wait_healthy()


@pytest.mark.bump_revision(False)
def test_a_restart_policy_does_not_lift_the_fence(lab: Lab) -> None:
    """At boot, Docker itself starts a container that has `--restart=always`, even one that was stopped."""
    writes = written(lab, 20)
    for host in lab.hosts:
        edit = f"sed -i 's/ --rm / --restart=always /' /etc/systemd/system/{docker.ETCD_UNIT}"
        lab.run(host, f"{edit} && systemctl daemon-reload && systemctl restart {docker.ETCD_UNIT}")
    lab.wait_healthy()
    lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    # The first four changes fence the survivor. The others were fenced earlier.
    killed = sabotaged(lab, {"point": "test_force_new_cluster[etcd-0.example.com] change 4", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    started = "docker inspect --format '{{.State.StartedAt}}' etcd_container || true"
    before = [lab.run(host, started).stdout for host in lab.hosts]
    assert before[0]
    lab.reboot(*lab.hosts)
    assert [lab.run(host, f"systemctl start docker; {started}").stdout for host in lab.hosts] == before
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    policy = "docker inspect --format '{{.HostConfig.RestartPolicy.Name}}' etcd_container"
    assert {lab.run(host, policy).stdout for host in lab.hosts} == {"always\n"}


def test_a_stopped_docker_is_not_started_through_its_socket(lab: Lab) -> None:
    """That would start etcd before any backup or fence, and the emptied hosts would bootstrap a new cluster."""
    writes = written(lab, 20)
    lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    for host in reversed(lab.hosts):
        lab.run(host, "systemctl stop docker && rm /usr/bin/etcd /usr/bin/etcdctl", timeout=120)
    stopped = run(lab)
    assert stopped.exit != 0
    assert START_ALONE in stopped.flat, stopped.output
    assert [unit_state(lab, host.short, docker.UNIT) for host in lab.hosts] == ["inactive"] * 3
    for host in lab.hosts:
        lab.run(host, START_ALONE)
        assert unit_state(lab, host.short) in ("inactive", "failed")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    for host in lab.hosts:
        lab.run(host, f"docker cp {docker.ETCD_CONTAINER}:/usr/bin/etcdctl /usr/bin/")
    assert_cluster_complete(lab, writes)


def test_quotes_stay_in_the_environment(lab: Lab) -> None:
    host = "etcd-2"
    lab.run(host, "sed -i 's/^ETCD_HEARTBEAT_INTERVAL=.*/ETCD_HEARTBEAT_INTERVAL=\"500\"/' /etc/etcd/etcd.conf")
    lab.run(host, f"systemctl restart {docker.ETCD_UNIT}")
    log = f"journalctl -u {docker.ETCD_UNIT} -o cat --no-pager"
    wait.until(lambda: "invalid value" in lab.run(host, log).stdout, "etcd refuses the quotes", 30)
    lab.run(host, "sed -i 's/\"//g' /etc/etcd/etcd.conf")
    lab.run(host, f"systemctl restart {docker.ETCD_UNIT}")
    lab.wait_healthy()


def test_lab_breaks_saves_and_heals_containers(lab: Lab) -> None:
    with pytest.raises(LabError, match="cannot be masked"):
        lab.break_hosts(["etcd-1"], "masked")
    lab.break_hosts(["etcd-1", "etcd-2"], "stopped")
    lab.save("stopped")
    lab.restore("stopped")
    wait.until(lambda: unit_state(lab, "etcd-0") == "active", "the member that was running is started", 20)
    assert [unit_state(lab, host) for host in ("etcd-1", "etcd-2")] == ["inactive", "inactive"]
    enabled = lab.run("etcd-1", f"systemctl is-enabled {docker.ETCD_UNIT} etcd", check=False).stdout.split()
    assert enabled == ["enabled", "masked"]
    lab.heal()
    lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    log = f"journalctl -u {docker.ETCD_UNIT} -o cat --no-pager"
    wait.until(lambda: "already been bootstrapped" in lab.run("etcd-1", log).stdout, "the emptied member fails", 60)
    lab.heal()
    lab.reboot(*lab.hosts)
    lab.wait_healthy()


@pytest.mark.parametrize("release", ["bullseye", "trixie"])
def test_other_etcd_releases(labs: Labs, release: str) -> None:
    lab = labs(topology="container", release=release)
    result = lab.run("etcd-0", ". /etc/profile.d/etcdctl.sh; etcdctl2 cluster-health; etcdctl3 endpoint status")
    assert "cluster is healthy" in result.stdout
    assert "etcdctl version" in lab.run("etcd-0", "docker exec etcd_container etcdctl --version").stdout
    lab.run("etcd-1", f"systemctl stop {docker.ETCD_UNIT}")
    assert unit_state(lab, "etcd-1") == "inactive"
