"""Recover from a loss of quorum in every topology, with every etcd version."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from lab import Lab, pods, wait
from lab.inventory import set_bump_revision
from lab.parallel import in_parallel
from lab.spec import ON_MASTERS
from lab.writer import Write
from tests.rehearsal.helpers.hazards import edited, put_other_etcd
from tests.rehearsal.helpers.image_runtimes import (
    FORCE_FLAG_CHANGE,
    MANIFEST,
    RUNTIMES,
    Labs,
    assert_recovered,
    files,
    given,
    lost_hosts,
    remove_exited_containers,
    survivor_of,
)
from tests.rehearsal.helpers.meetings import run_with_pause
from tests.rehearsal.helpers.power_loss import assert_tail_kept, grow_tail
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged
from tests.rehearsal.helpers.static_pods import is_etcd_running, set_times
from tests.rehearsal.helpers.systems_results import RELEASES, TOPOLOGIES, etcd_of

AS_JSON = "import json, sys, yaml; print(json.dumps(yaml.safe_load(sys.stdin)))"
TO_FLOW_STYLE = f"text=$(python3 -c '{AS_JSON}' < {MANIFEST}) && echo \"$text\" > {MANIFEST}"
SLOW_START = """#!/bin/bash
[[ $* == *k8s_etcd_* ]] || exec /usr/bin/systemd-run "$@"
touch /run/start-begun
until [ -e /run/start-allowed ]; do sleep 0.1; done
/usr/bin/systemd-run "$@" || exit
while systemctl -q is-active holder; do sleep 0.1; done
"""
"""A `systemd-run` that holds up the fake node service before it starts etcd's container, and before it can stop it again."""
each_runtime = pytest.mark.parametrize("runtime", RUNTIMES)
each_topology_and_release = pytest.mark.parametrize(
    ("topology", "release"), [(topology, release) for release in RELEASES for topology in TOPOLOGIES]
)


def with_parked_manifest(lines: set[str]) -> set[str]:
    """Return the `files` of an emptied host after --abort: its original manifest is in the stopped directory."""
    active, parked = f"/{pods.FOLDER}/etcd.yaml ", f"/{pods.STOPPED}/etcd.yaml "
    return {"pods-stopped", *(line.replace(active, parked) for line in lines)}


def assert_survives_restarts(lab: Lab, writes: list[Write]) -> None:
    """Restart each member in turn, then reboot all hosts at once, and assert that the cluster is intact.

    A pod's liveness probe kills it until there is quorum. With the real settings it would then back off for minutes.
    """
    if lab.record.spec.topology == "static-pod":
        set_times(lab, *lab.hosts, backoff_first=1, backoff_most=10)
    for host in lab.hosts:
        lab.run(host, lab.runtime.stop, timeout=120)
        lab.run(host, lab.runtime.start)
        lab.wait_healthy(within=300)
    lab.reboot(*lab.hosts)
    lab.wait_healthy(within=300)
    assert_cluster_complete(lab, writes)
    assert_outcome(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")


@pytest.mark.system("2 of 3 back empty")
@each_topology_and_release
def test_hosts_back_empty(labs: Labs, pytestconfig: pytest.Config, topology: str, release: str) -> None:
    lab = given(labs, topology, release)
    if topology == "static-pod" and "not full" in pytestconfig.getoption("markexpr"):
        set_times(lab, *lab.hosts, backoff_first=1, backoff_most=10)  # in CI, back off for seconds instead of minutes
    prefix = {"container": "docker exec etcd_container ", "static-pod": "master-exec etcd etcd "}.get(topology, "")
    assert f"etcd Version: {etcd_of(lab.record.spec)}\n" in lab.run(lab.hosts[0], f"{prefix}etcd --version").stdout
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    assert_recovered(lab, run(lab), writes, before, verdict="lost")
    assert_survives_restarts(lab, writes)


@pytest.mark.system("2 of 3 unreachable, back later")
@each_topology_and_release
def test_hosts_unreachable_and_back_later(labs: Labs, tmp_path: Path, topology: str, release: str) -> None:
    lab = given(labs, topology, release)
    lost = lost_hosts(lab)
    before = files(lab)
    inventory = declared_lost(lab, lost, tmp_path / "inventory.yaml")
    writes = broken(lab, lost, "dead")
    alone = run(lab, inventory=inventory)
    sentence = f"1 of 3 members are healthy. Run the same command when {', '.join(lost)} are back."
    assert_outcome(alone, exit=0, outcome="recovered", verdict="lost", says=[sentence])
    assert_cluster_complete(lab, writes, [survivor_of(lab)])
    writes += written(lab, 20, [survivor_of(lab)])

    lab.boot(*lost, wipe=True)
    done = run(lab, inventory=inventory)
    assert_recovered(lab, done, writes, before, verdict="unfinished")
    assert_survives_restarts(lab, writes)


@pytest.mark.system("5 members, 3 lost")
@pytest.mark.parametrize("topology", ["colocated", *RUNTIMES])
def test_three_of_five(labs: Labs, topology: str) -> None:
    lab = given(labs, topology, members=5)
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    assert_recovered(lab, run(lab, "-n", "3"), writes, before, verdict="lost")
    assert_survives_restarts(lab, writes)


@each_runtime
def test_another_etcd_on_the_host(labs: Labs, runtime: str) -> None:
    """A package installed for its etcdctl brings another etcd. The sandbox test must use the image's etcd."""
    lab = given(labs, runtime)
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    put_other_etcd(lab, [host.short for host in lab.hosts])
    lab.power_off(*lost_hosts(lab))  # they are empty, and would bootstrap a new cluster while the survivor is down
    grow_tail(lab, survivor_of(lab))
    lab.boot(*lost_hosts(lab))
    done = run(lab)
    assert_recovered(lab, done, writes, before, verdict="lost")
    assert_tail_kept(done)


@each_runtime
def test_abort_before_the_forced_start(labs: Labs, tmp_path: Path, runtime: str) -> None:
    """The flag is in etcd.conf, but etcd has not started with it. Manifests, units and etcd.conf are restored."""
    lab = given(labs, runtime)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    before, survivor = files(lab), lab.host(survivor_of(lab))
    unbumped = edited(lab, tmp_path / "unbumped.yaml", ("\netcd:\n", "\netcd:\n  bump_revision: false\n"))
    point = f"test_force_new_cluster[{survivor.name}] change {FORCE_FLAG_CHANGE[runtime]}"
    killed = sabotaged(lab, {"point": point, "how": "after"}, inventory=unbumped)
    assert killed.returncode == -9, killed.stdout
    assert "ETCD_FORCE_NEW_CLUSTER=true\n" in lab.run(survivor, "cat /etc/etcd/etcd.conf").stdout
    done = run(lab, "--abort")
    assert_outcome(done, exit=0, outcome="aborted", verdict="lost", says=["Every host is back in its original state."])
    for host, lines in files(lab).items():
        emptied_pod = runtime == "static-pod" and host != survivor.short
        assert set(lines) == (with_parked_manifest(set(before[host])) if emptied_pod else set(before[host])), host

    # No manual step is needed: the next run finds each manifest where the abort left it, and etcd in its image.
    if runtime == "static-pod":
        remove_exited_containers(lab, lost_hosts(lab))
    again = run(lab)
    assert_recovered(lab, again, writes, before, verdict="lost")


def test_pod_that_starts_long_after_its_fence_does_not_stop_the_run(labs: Labs, tmp_path: Path) -> None:
    """The node service began the start before step 22 and finishes it at step 23, as it may on an overloaded host."""
    lab = given(labs, "static-pod")
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    emptied, survivor = [lab.host(one) for one in lost_hosts(lab)], lab.host(survivor_of(lab))

    def on_emptied(command: str) -> None:
        in_parallel(lambda host: lab.run(host, command), emptied)

    set_times(lab, *emptied, backoff_first=1, backoff_most=1)
    for host in emptied:
        lab.run(host, "install /dev/stdin /usr/local/bin/systemd-run", stdin=SLOW_START)
    on_emptied("until [ -e /run/start-begun ]; do sleep 0.1; done")

    def finish_the_starts() -> None:  # etcd waits for the lock on its database, so the run is sure to see it
        database = f"{lab.record.spec.data_dir_of(emptied[0])}/member/snap/db"
        on_emptied(f"systemd-run --unit=holder flock {database} sh -c 'touch /run/start-allowed; sleep infinity'")
        for host in emptied:
            wait.until(partial(is_etcd_running, lab, host), f"etcd is back on {host.short}", 60)

    with ThreadPoolExecutor(max_workers=1) as pool:
        point = f"test_remove_survivor_probe[{survivor.name}] read 1"
        running = pool.submit(run_with_pause, lab, point, finish_the_starts, tmp_path)
        wait.until(lambda: running.done() or (tmp_path / "ended").exists(), "step 23 has seen etcd", 300)
        on_emptied("systemctl stop holder || true")
    done = running.result()
    assert_recovered(lab, done, writes, before, verdict="lost")
    assert '"kind":"wait-began","step":"test_remove_survivor_probe[' in done.journal.read_text(encoding="utf-8")


def test_no_probe_kills_the_survivor_while_its_data_is_copied(labs: Labs) -> None:
    """No emptied peer is running either, so none can bootstrap a cluster. An abort then restores the manifests."""
    lab = given(labs, "static-pod")
    writes = broken(lab, lost_hosts(lab), "destroyed")
    before, survivor = files(lab), lab.host(survivor_of(lab))
    set_times(lab, survivor, probe_delay=2, probe_period=1, backoff_first=1)
    killed = sabotaged(lab, {"point": f"test_back_up_data[{survivor.name}] change 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    age = lambda: int(lab.run(survivor, "ps -o etimes= -C etcd", check=False).stdout or 0)  # noqa: E731
    wait.until(lambda: age() > 20, "etcd has run for longer than the probe would allow", 60)
    assert [lab.run(host, "pidof etcd", check=False).stdout for host in lost_hosts(lab)] == ["", ""]
    pid = lab.run(survivor, "pidof etcd").stdout
    done = run(lab, "--abort")
    says = ["Every host is back in its original state."]
    assert_outcome(done, exit=0, outcome="aborted", verdict="lost", says=says)
    assert pid not in lab.run(survivor, "pidof etcd", check=False).stdout, (
        "etcd still runs from the manifest without the probe"
    )
    for host, lines in files(lab).items():
        assert set(lines) == (
            set(before[host]) if host == survivor.short else with_parked_manifest(set(before[host]))
        ), host
    assert_recovered(lab, run(lab), writes, before, verdict="lost")


@each_runtime
@pytest.mark.parametrize(
    ("point", "verdict"),
    [
        ("test_fence[{lost}] change 1", "lost"),
        ("test_stop_survivor[{survivor}] change 1", "lost"),
        ("test_force_new_cluster[{survivor}] change {forced}", "lost"),
        ("test_force_new_cluster[{survivor}] change {started}", "unfinished"),
        ("test_restart_without_force[{survivor}] change 1", "unfinished"),
        ("test_restart_without_force[{survivor}] change 2", "unfinished"),
    ],
)
def test_killed_and_rerun(labs: Labs, runtime: str, point: str, verdict: str) -> None:
    lab = given(labs, runtime)
    set_bump_revision(lab.inventory_path, runtime in ON_MASTERS)
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    names = {"lost": lab.host(lost_hosts(lab)[0]).name, "survivor": lab.host(survivor_of(lab)).name}
    number = FORCE_FLAG_CHANGE[runtime]
    killed = sabotaged(lab, {"point": point.format(**names, forced=number, started=number + 1), "how": "after"})
    assert killed.returncode == -9, killed.stdout
    done = run(lab)
    assert done.exit == 0, done.output
    if runtime in ON_MASTERS and point.endswith("{forced}"):  # With a bump, that change installs the forced copy.
        verdict = "unfinished"
    assert_recovered(lab, done, writes, before, verdict=verdict)


@pytest.mark.parametrize("change", [1, 3])
def test_killed_while_the_probe_is_removed(labs: Labs, change: int) -> None:
    """etcd is stopped, and the run is killed before or after the manifest is edited."""
    lab = given(labs, "static-pod")
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    point = f"test_remove_survivor_probe[{lab.host(survivor_of(lab)).name}] change {change}"
    killed = sabotaged(lab, {"point": point, "how": "after"})
    assert killed.returncode == -9, killed.stdout
    assert_recovered(lab, run(lab), writes, before, verdict="lost")


def test_killed_and_the_fenced_host_boots(labs: Labs) -> None:
    """A fenced, emptied pod leaves no container and no log. Its etcd version must have been recorded earlier."""
    lab = given(labs, "static-pod")
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    fenced = lost_hosts(lab)[0]
    killed = sabotaged(lab, {"point": f"test_fence_emptied[{lab.host(fenced).name}] change 1", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    lab.reboot(fenced)
    remove_exited_containers(lab, [fenced])
    done = run(lab)
    assert_recovered(lab, done, writes, before, verdict="lost")


@each_runtime
def test_another_runtime_is_declared(labs: Labs, tmp_path: Path, runtime: str) -> None:
    lab = given(labs, runtime)
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text(lab.inventory_path.read_text().replace("runtime: auto", "runtime: service"))
    broken(lab, lost_hosts(lab), "destroyed")
    before = files(lab)
    done = run(lab, inventory=inventory)
    says = ["[runtime-mismatch]", f"sets etcd.runtime to service, but etcd runs as a {runtime}"]
    assert_outcome(done, exit=6, outcome="refused", verdict="unproven", says=says)
    assert files(lab) == before


def test_a_stopped_node_service_is_refused(labs: Labs) -> None:
    """Nothing would stop the pod. The run is refused in stage 1, with the command that fixes it."""
    lab = given(labs, "static-pod")
    broken(lab, lost_hosts(lab), "destroyed")
    lab.run(survivor_of(lab), f"systemctl stop {pods.UNIT}")
    before = files(lab)
    done = run(lab)
    assert done.exit == 6, done.output
    assert f"systemctl start {pods.UNIT}" in done.output
    assert files(lab) == before


def test_the_masters_have_rebooted_since_the_loss(labs: Labs) -> None:
    """No API server starts without quorum, so the node service stops no pod. Requorum signals etcd itself."""
    lab = given(labs, "static-pod")
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed", reboot_survivor=True)
    done = run(lab)
    assert_recovered(lab, done, writes, before, verdict="lost")


@pytest.mark.parametrize(
    ("topology", "damage", "says"),
    [
        ("static-pod", f"printf 'spec:\\n  containers: [\\n' > {MANIFEST}", f"{MANIFEST}, line 3: expected YAML"),
        ("static-pod", TO_FLOW_STYLE, f"{MANIFEST}, line 1: livenessProbe must be in block style"),
        (
            "static-pod",
            "sed -i 's/^ETCD_DATA_DIR=.*/ETCD_DATA_DIR=$(cat data-dir)/' /etc/etcd/etcd.conf",
            "etcd.conf, line 3: the shell takes the value of ETCD_DATA_DIR from outside this file",
        ),
        (
            "container",
            """sed -i 's/^ETCD_DATA_DIR=\\(.*\\)/ETCD_DATA_DIR="\\1"/' /etc/etcd/etcd.conf""",
            "etcd.conf, line 3, has quotes or spaces around its value",
        ),
    ],
    ids=["invalid YAML", "flow style", "etcd.conf of a pod", "etcd.conf of a container"],
)
def test_an_unusable_manifest_or_etcd_conf_is_refused(labs: Labs, topology: str, damage: str, says: str) -> None:
    lab = given(labs, topology)
    broken(lab, lost_hosts(lab), "destroyed")
    lab.run(survivor_of(lab), damage)
    before = files(lab)
    done = run(lab)
    assert done.exit == 6, done.output
    assert says in done.flat, done.output
    assert "Traceback" not in done.output
    assert files(lab) == before
