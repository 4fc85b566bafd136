"""Verify that the fake static pods behave like real ones, including their failures. They run a real etcd on masters."""

import json
import time
from collections.abc import Callable

import pytest

from lab import Lab, LabError, images, masters, pods, wait
from lab.parallel import in_parallel
from lab.shell import Completed
from lab.spec import Host
from tests.rehearsal.helpers.static_pods import is_etcd_running, set_times

Labs = Callable[..., Lab]
FOLDER = f"/{pods.FOLDER}"
FIRST_IN_PATH = f"/{images.FIRST_IN_PATH}"
"""The directory that comes first in the PATH of an etcd container."""
COUNTING_ETCDCTL = '#!/bin/sh\necho >> /var/lib/etcd/probed\nexec /usr/local/bin/etcdctl.lab "$@"\n'
"""An etcdctl that appends a line to a file on each call. The node service does not log successful probes."""
STUBBORN = {
    "kind": "Pod",
    "apiVersion": "v1",
    "metadata": {"name": "stubborn", "labels": {"openshift.io/component": "stubborn"}},
    "spec": {
        "containers": [
            {
                "name": "stubborn",
                "image": "registry.redhat.io/rhel7/etcd:3.2.26",
                "command": ["/bin/sh", "-c", "trap 'echo ignored' TERM; echo begun; while :; do sleep 1; done"],
            }
        ]
    },
}
LIST = "docker ps --no-trunc --filter label=io.kubernetes.container.name={} --format '{{{{.ID}}}}'"


@pytest.fixture
def lab(labs: Labs) -> Lab:
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    return lab


def container_id(lab: Lab, host: Host, name: str = "etcd") -> str:
    """Return the ID of the running container with this name; empty if there is none."""
    return lab.run(host, LIST.format(name)).stdout.strip()


def node_service_log(lab: Lab, host: Host) -> str:
    return lab.run(host, f"journalctl -u {pods.UNIT} -o cat --no-pager").stdout


def oc(lab: Lab, host: Host, arguments: str) -> Completed:
    return lab.run(host, f"oc {arguments}", check=False)


def test_manifest_directory_decides_what_runs(lab: Lab) -> None:
    """A manifest whose name starts with a dot is ignored. Any other file is run, even a backup copy."""
    host = lab.hosts[2]
    first, api = container_id(lab, host), container_id(lab, host, "api")
    lab.run(host, f"cd {FOLDER} && mv etcd.yaml .etcd.yaml")
    wait.until(lambda: not is_etcd_running(lab, host), "etcd exits", 20)
    assert lab.run(host, f"docker wait {first}").stdout == "0\n"
    gone = lab.run(host, "master-exec etcd etcd true", check=False)
    assert (gone.returncode, gone.stderr.split()[-3:]) == (1, ["is", "not", "running"])  # the container has exited
    list_etcd_containers = "docker ps -q --filter label=openshift.io/component=etcd"
    wait.until(lambda: lab.run(host, list_etcd_containers).stdout == "", "the pause container exits", 20)
    lab.run(host, "docker rm $(docker ps -aq --filter status=exited)")
    for tool in ("master-exec etcd etcd true", "master-logs etcd etcd"):
        nothing = lab.run(host, tool)
        assert (nothing.stdout, nothing.stderr) == ("", "Component etcd is stopped or not running\n")
    health = lab.run(host, ". /etc/profile.d/etcdctl.sh; etcdctl3 endpoint health")
    assert health.stdout == ""
    assert container_id(lab, host, "api") == api
    lab.run(host, f"cd {FOLDER} && mkdir folder && echo 'kind: [' > broken.yaml && cp .etcd.yaml etcd.yaml.bak")
    wait.until(lambda: is_etcd_running(lab, host), "the copy is run", 20)
    log = node_service_log(lab, host)
    assert f'Can\'t process manifest file "{FOLDER}/broken.yaml"' in log
    copy = container_id(lab, host)
    lab.run(host, f"cd {FOLDER} && mv .etcd.yaml etcd.yaml")  # of two files for one pod, the first by name is used
    wait.until(lambda: container_id(lab, host) not in ("", copy), "etcd.yaml is run instead of its copy", 40)
    assert 'duplicate pod name "master-etcd-' in node_service_log(lab, host)
    lab.run(host, f"cd {FOLDER} && rm etcd.yaml.bak broken.yaml && rmdir folder")
    lab.wait_healthy()


def test_container_is_isolated_from_the_host(lab: Lab) -> None:
    host = lab.hosts[1]
    assert lab.run(host, "command -v etcd etcdctl", check=False).stdout == ""
    assert (
        lab.run(host, "systemctl start etcd", check=False).stderr
        == "Failed to start etcd.service: Unit etcd.service is masked.\n"
    )
    assert "etcdctl version" in lab.run(host, "master-exec etcd etcd etcdctl --version").stdout
    variables = lab.run(host, "xargs -0n1 < /proc/$(pidof etcd)/environ").stdout.splitlines()
    assert f"ETCD_NAME={host.name}" in variables
    assert lab.run(
        host, "cat /proc/$(pidof etcd)/comm; stat -c %U /proc/$(pidof etcd) /var/lib/etcd"
    ).stdout.split() == [
        "etcd",
        "root",
        "root",
    ]
    refused = lab.run(host, "master-exec etcd etcd touch /etc/etcd/x", check=False)
    assert "Read-only file system" in refused.stderr
    lab.run(host, "master-exec etcd etcd touch /lost /var/lib/etcd/kept")
    assert lab.run(host, "ls /lost /var/lib/etcd/kept", check=False).stdout == "/var/lib/etcd/kept\n"
    assert lab.run(host, "master-exec etcd etcd cat", stdin="no input").stdout == ""
    log = lab.run(host, "master-logs etcd etcd --tail 1")
    assert (log.stdout, log.stderr.count("\n")) == ("", 1)
    before = container_id(lab, host)
    result = lab.run(host, "master-restart etcd and more", timeout=90)
    assert result.stdout.startswith("Stopping container ")
    assert result.stdout.endswith("\n0\n")
    wait.until(lambda: container_id(lab, host) not in ("", before), "a new container", 20)
    assert lab.run(host, "master-exec etcd etcd ls /lost", check=False).returncode == 2
    assert lab.run(host, "master-restart controller").stderr == "Component controller is already stopped\n"
    lab.wait_healthy()


def test_probe_kills_etcd_only_without_quorum(lab: Lab) -> None:
    first, second, third = lab.hosts
    lab.break_hosts([third], "stopped")
    lab.run(
        first,
        f"cd {FIRST_IN_PATH} && mv etcdctl etcdctl.lab && cat > etcdctl && chmod 755 etcdctl",
        stdin=COUNTING_ETCDCTL,
    )
    set_times(lab, first, second, probe_delay=2, probe_period=1, backoff_first=1)
    before = container_id(lab, first)

    def probe_count() -> int:
        return len(lab.run(first, "cat /var/lib/etcd/probed", check=False).stdout)

    wait.until(lambda: probe_count() >= 5, "five probes have run (three failures would kill the container)", 60)
    assert container_id(lab, first) == before
    health = lab.run(first, ". /etc/profile.d/etcdctl.sh; etcdctl2 cluster-health")
    assert "cluster is degraded" in health.stdout
    assert lab.healthy(first)
    lab.break_hosts([second], "stopped")
    wait.until(lambda: container_id(lab, first) not in ("", before), "etcd is killed and restarted", 60)
    again = container_id(lab, first)
    wait.until(lambda: container_id(lab, first) not in ("", before, again), "etcd is restarted again", 60)
    log = node_service_log(lab, first)
    assert log.count("container failed liveness probe, container will be killed and recreated") >= 2
    assert "Back-off" in log
    lab.run(first, f"rm /{pods.TIMING} && systemctl restart {pods.UNIT}")
    lab.heal()


def test_pod_that_ignores_sigterm_is_killed_after_the_grace_period(lab: Lab) -> None:
    """The grace period is 30 s unless the manifest sets one."""
    host = lab.hosts[0]
    lab.run(host, f"cat > {FOLDER}/stubborn", stdin=json.dumps(STUBBORN))
    wait.until(lambda: container_id(lab, host, "stubborn") != "", "the pod is run", 20)
    one = container_id(lab, host, "stubborn")

    def has_logged(word: str) -> bool:
        return word in lab.run(host, f"docker logs {one}").stdout

    wait.until(lambda: has_logged("begun"), "the pod has set its SIGTERM trap", 20)
    since = time.monotonic()
    lab.run(host, f"rm {FOLDER}/stubborn")
    wait.until(lambda: has_logged("ignored"), "SIGTERM comes first", 20)
    wait.until(lambda: container_id(lab, host, "stubborn") == "", "the pod is killed", 60)
    assert 29 < time.monotonic() - since < 45
    # Real Docker reports 137. The fake's units do not show which signal killed a PID 1 that ignores other signals.
    assert lab.run(host, f"docker wait {one}").stdout not in {"0\n", "143\n"}


def test_a_stopped_node_service_leaves_containers_alone(lab: Lab) -> None:
    host = lab.hosts[1]
    before = container_id(lab, host)
    lab.run(host, f"systemctl stop {pods.UNIT} && mv {FOLDER}/etcd.yaml /etc/origin/node/")
    assert lab.healthy(host)
    lab.run(host, f"mv /etc/origin/node/etcd.yaml {FOLDER}/ && systemctl start {pods.UNIT}")
    wait_for_node_service(lab, host)
    assert container_id(lab, host) == before
    lab.run(
        host, f"systemctl stop {pods.UNIT} && mv {FOLDER}/etcd.yaml /etc/origin/node/ && systemctl start {pods.UNIT}"
    )
    wait.until(lambda: not is_etcd_running(lab, host), "the pod without a manifest is stopped", 20)
    lab.run(host, f"mv /etc/origin/node/etcd.yaml {FOLDER}/")
    lab.wait_healthy()


def wait_for_node_service(lab: Lab, host: Host) -> None:
    """Wait until the node service is working, that is, until `oc exec` reaches a container through it."""
    pod = f"master-etcd-{host.name}"
    command = f"exec -n kube-system {pod} -- true"
    wait.until(lambda: oc(lab, host, command).returncode == 0, f"the node service of {host.name}", 30)


def test_oc_needs_api_quorum_and_the_node(lab: Lab) -> None:
    first, second, third = lab.hosts
    wait_for_node_service(lab, second)

    def table() -> list[list[str]]:
        lines = oc(lab, first, "get pods -n kube-system -o wide | grep etcd").stdout.splitlines()
        return [line.split()[:3] for line in lines]

    expected = [[f"master-etcd-{host.name}", "1/1", "Running"] for host in lab.hosts]
    wait.until(lambda: table() == expected, "every node has reported its pods", 30)
    pod = f"exec -n kube-system master-etcd-{second.name}"
    done = oc(lab, first, f"{pod} -- /bin/sh -c 'hostname > /var/lib/etcd/by-oc; echo out; echo err >&2; exit 3'")
    assert (done.returncode, done.stdout) == (3, "out\n")
    assert done.stderr == "err\ncommand terminated with exit code 3\n"
    assert lab.run(second, "cat /var/lib/etcd/by-oc").stdout == f"{second.name}\n"
    assert oc(lab, first, "login -u system:admin").returncode == 0
    lab.run(second, f"systemctl stop {pods.UNIT}")
    assert "error dialing backend" in oc(lab, first, f"{pod} -- true").stderr
    lab.run(second, f"systemctl start {pods.UNIT}")
    lab.break_hosts([second, third], "stopped")
    for arguments in ("get pods -n kube-system", f"{pod} -- true"):
        result = oc(lab, first, arguments)
        assert result.returncode == 1
        assert result.stderr.startswith("Error from server (")
    lab.run(first, f"mv {FOLDER}/apiserver.yaml /etc/origin/node/")
    refused = f"The connection to the server {first.name}:8443 was refused - did you specify the right host or port?\n"
    wait.until(lambda: oc(lab, first, "get pods").stderr == refused, "the API server is down", 45)
    assert "connection refused - verify you have" in oc(lab, first, "login -u system:admin").stderr
    assert oc(lab, first, f"{pod} -- true").stderr == refused
    lab.run(first, f"mv /etc/origin/node/apiserver.yaml {FOLDER}/")
    lab.heal()
    masters.wait_ready(lab)


def test_master_restart_with_the_node_service_down(lab: Lab) -> None:
    host = lab.hosts[0]
    lab.run(host, f"systemctl stop {pods.UNIT}")
    assert lab.run(host, "master-restart controllers", timeout=120, check=False).returncode == 124
    assert container_id(lab, host, "controllers")
    lab.run(host, f"systemctl start {pods.UNIT}")
    masters.wait_ready(lab)


def test_back_off_with_real_timings(lab: Lab) -> None:
    """Restarts come at once, then after 10 s, then after 20 s. Restarting the service resets that; moving the file does not."""
    host = lab.hosts[0]
    text = "kind: Pod\napiVersion: v1\nmetadata: {name: crash, namespace: default, labels: {openshift.io/component: crash}}\n"
    text += (
        "spec: {containers: [{name: crash, image: 'registry.redhat.io/rhel7/etcd:3.2.26', command: [/bin/false]}]}\n"
    )
    lab.run(host, f"cat > {FOLDER}/crash", stdin=text)
    attempts = "docker ps -a --filter label=io.kubernetes.container.name=crash --format '{{.Names}}' | head -1"

    def attempt() -> int:
        name = lab.run(host, attempts).stdout.strip()
        return int(name.rpartition("_")[2]) if name else -1

    started_at: dict[int, float] = {}

    def reached(number: int) -> bool:
        now = attempt()
        started_at.setdefault(now, time.monotonic())
        return now >= number

    wait.until(lambda: reached(3), "the fourth attempt", 60)
    assert started_at[1] - started_at[0] < 5
    assert 9 < started_at[2] - started_at[1] < 16
    assert 18 < started_at[3] - started_at[2] < 28
    lab.run(host, f"mv {FOLDER}/crash /root/ && mv /root/crash {FOLDER}/")
    wait.until(lambda: "Back-off" in node_service_log(lab, host).splitlines()[-1], "back-off continues", 20)
    since = time.monotonic()
    lab.run(host, f"systemctl restart {pods.UNIT}")
    wait.until(lambda: reached(4), "the back-off is reset", 15)
    assert time.monotonic() - since < 15
    lab.run(host, f"rm {FOLDER}/crash")


def test_lab_breaks_saves_and_heals_pods(lab: Lab) -> None:
    first, second, third = lab.hosts
    with pytest.raises(LabError, match="cannot be masked"):
        lab.break_hosts([second], "masked")
    lab.break_hosts([second, third], "stopped")
    before = lab.checksums()
    lab.save("parked")
    assert [one for one in lab.checksums()[second.name] if one.endswith("pods-stopped/etcd.yaml")]
    lab.restore("parked")
    assert not is_etcd_running(lab, second)
    files = {name for name in before[second.name] if name.startswith("/etc/origin/node")}
    assert {name: before[second.name][name] for name in files} == {
        name: text for name, text in lab.checksums()[second.name].items() if name in files
    }
    lab.heal()
    lab.break_hosts([second, third], "destroyed")
    wait.until(
        lambda: "already been bootstrapped" in lab.run(second, "master-logs etcd etcd").stderr,
        "the emptied member fails",
        60,
    )
    lab.heal()
    lab.reboot(*lab.hosts)
    lab.wait_healthy()
    masters.wait_ready(lab)
    assert json.loads(lab.run(first, f"docker inspect {container_id(lab, first)}").stdout)[0]["State"]["Running"]


@pytest.mark.parametrize("release", ["bullseye", "trixie"])
def test_other_etcd_releases(labs: Labs, release: str) -> None:
    lab = labs(topology="static-pod", release=release)
    masters.wait_ready(lab)
    health = in_parallel(
        lambda host: lab.run(host, ". /etc/profile.d/etcdctl.sh; etcdctl2 cluster-health; etcdctl3 endpoint status"),
        lab.hosts,
    )
    assert all("cluster is healthy" in one.stdout for one in health)
    for host in lab.hosts:
        wait_for_node_service(lab, host)
    lab.break_hosts(lab.hosts[1:], "stopped")
    result = lab.run(lab.hosts[0], ". /etc/profile.d/etcdctl.sh; etcdctl2 cluster-health", check=False)
    assert result.returncode != 0
    lab.heal()
