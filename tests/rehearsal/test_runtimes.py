"""Every way to run etcd, with each of its generations: quorum is lost, and the same command brings the cluster back."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from lab import Lab, masters, pods, wait
from lab.parallel import in_parallel
from lab.spec import ON_MASTERS
from lab.writer import Write
from requorum.platforms.openshift.fixture import NO_OC
from tests.rehearsal.hazards import put_other_etcd
from tests.rehearsal.power_loss import assert_tail_kept, grow_tail
from tests.rehearsal.runbook_runs import (
    Done,
    assert_told,
    assert_whole,
    broken,
    chance,
    declared_lost,
    left_behind,
    run,
    written,
)
from tests.rehearsal.sabotage import sabotaged
from tests.rehearsal.systems_results import RELEASES, TOPOLOGIES, cell, etcd_of, side_by_side, too_slow
from tests.rehearsal.test_masters import assert_masters_serve
from tests.rehearsal.test_static_pods import set_times

Labs = Callable[..., Lab]

RUNTIMES = ("container", "static-pod")
FILES = """
for place in /etc/etcd /etc/origin/node /etc/origin/master /etc/systemd/system /var/lib/requorum; do
  [ ! -e $place ] || find $place ! -type d -printf '%p %m %u:%g %l ' -exec sh -c 'sha256sum < "$1"' - {} \\;
done | sort
ls -A /etc/origin/node 2> /dev/null || true
"""
"""Everything that a recovery writes to, but backups and data."""

NOT_BY_OC = "cat /backup/*/saved-on-the-host.txt; find /var/lib/etcd -name 'requorum-snapshot.db*'"
"""What a snapshot that did not come through `oc exec` leaves beside it, and one that was cut off in the pod's data."""

FORCED = {"container": 8, "static-pod": 3}
"""The number of the change in step 42 that writes the force into etcd.conf; the next one starts etcd with it."""

MANIFEST = f"/{pods.FOLDER}/etcd.yaml"
AS_JSON = "import json, sys, yaml; print(json.dumps(yaml.safe_load(sys.stdin)))"
BRACES = f"text=$(python3 -c '{AS_JSON}' < {MANIFEST}) && echo \"$text\" > {MANIFEST}"
full = pytest.mark.full
each = pytest.mark.parametrize("runtime", RUNTIMES)

SAMPLE = (
    ("container", chance("generation").choice(["bullseye", "trixie"])),  # most of CI's other rehearsals are on bookworm
    ("static-pod", "bookworm"),  # what the chapter is about; none of the others recovers what is no service
)
"""What CI runs of the cells."""


def cells(*sampled: tuple[str, str]) -> pytest.MarkDecorator:
    """Every topology with every release; all are `full`, apart from those sampled."""
    both = [(topology, release) for release in RELEASES for topology in TOPOLOGIES]
    return pytest.mark.parametrize(
        ("topology", "release"),
        [pytest.param(*one, id="-".join(one), marks=[] if one in sampled else full) for one in both],
    )


@pytest.fixture(scope="module")
def in_time() -> Iterator[None]:
    """Cells that ran alone are held to the limit."""
    yield
    if not side_by_side():
        assert too_slow() == []


def given(labs: Labs, topology: str, release: str = "bookworm", members: int = 3) -> Lab:
    # In the images v2 is always there: so it is in their twins, or a backup of it would be counted against the runtime.
    lab = labs(topology=topology, release=release, members=members, v2=topology not in RUNTIMES)
    if topology in ON_MASTERS:
        masters.wait_ready(lab)
    return lab


def lost_hosts(lab: Lab) -> list[str]:
    short = [host.short for host in lab.hosts]
    return sorted(chance("lost", lab.record.spec.topology).sample(short, len(short) // 2 + 1))


def survivor_of(lab: Lab) -> str:
    return next(host.short for host in lab.hosts if host.short not in lost_hosts(lab))


def files(lab: Lab) -> dict[str, list[str]]:
    """What lies in the places that a recovery edits, on each host that has power."""
    return {host.short: lab.run(host, FILES).stdout.splitlines() for host in lab.hosts if lab.is_on(host)}


def put_aside(lines: set[str]) -> set[str]:
    """`files` of a host whose data was gone, after --abort: the manifest as it was, where nobody runs it."""
    there, aside = f"/{pods.FOLDER}/etcd.yaml ", f"/{pods.STOPPED}/etcd.yaml "
    return {"pods-stopped", *(line.replace(there, aside) for line in lines)}


def assert_recovered(lab: Lab, done: Done, writes: list[Write], before: dict[str, list[str]]) -> None:
    all_of_them = f"{len(lab.hosts)} of {len(lab.hosts)} members"
    assert_told(done, exit=0, outcome="recovered", verdict=str(done.summary["verdict"]), says=[all_of_them])
    assert done.summary["unknown_changes"] == []
    assert_whole(lab, writes)
    assert left_behind(lab) == []
    changed = {line for host, lines in files(lab).items() for line in set(lines) ^ set(before[host])}
    assert {line.split()[0] for line in changed} <= {"/etc/etcd/etcd.conf"}
    if lab.record.spec.topology == "static-pod":
        assert (done.summary["verdict"] == "lost") == (NO_OC in done.flat)
        assert_saved_by_oc(lab, done)
    if lab.record.spec.topology in ON_MASTERS:
        assert_masters_serve(lab, list(lab.hosts), [], "after")


def assert_saved_by_oc(lab: Lab, done: Done) -> None:
    """With a quorum the chapter's way works: no snapshot, of this run or one before, had to be saved on the host instead."""
    lab.run(str(done.summary["survivor"]), "ls /backup/etcd-snapshot-after-*/snapshot.db")
    said = in_parallel(lambda host: lab.run(host, NOT_BY_OC, check=False).stdout, lab.hosts)
    assert said == [""] * len(lab.hosts)


def forget_containers(lab: Lab, hosts: list[str]) -> None:
    """As the kubelet does a minute after their end; with them goes the log."""
    forget = "docker ps -aq --filter status=exited | xargs -r docker rm > /dev/null; docker ps -a --format '{{.Names}}'"
    for one in hosts:  # the pod's pause container may stay: a node service that has heard from no API ends no pod
        gone = lambda host=one: "k8s_etcd_" not in lab.run(host, forget).stdout  # noqa: E731
        wait.until(gone, f"{one} has forgotten etcd's container", 30)


def assert_survives_restarts(lab: Lab, writes: list[Write]) -> None:
    """Each member by itself, then all hosts at once.

    A pod's liveness probe kills it until there is a quorum, and then it waits in back-off: with the real times for minutes.
    """
    if lab.record.spec.topology == "static-pod":
        set_times(lab, *lab.hosts, backoff_first=1, backoff_most=10)
    for host in lab.hosts:
        lab.run(host, lab.runtime.stop, timeout=120)
        lab.run(host, lab.runtime.start)
        lab.wait_healthy(within=300)
    lab.reboot(*lab.hosts)
    lab.wait_healthy(within=300)
    assert_whole(lab, writes)
    assert_told(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")


@pytest.mark.system
@cells(*SAMPLE)
@pytest.mark.usefixtures("in_time")
def test_hosts_back_empty(labs: Labs, pytestconfig: pytest.Config, topology: str, release: str) -> None:
    lab = given(labs, topology, release)
    if topology == "static-pod" and pytestconfig.getoption("markexpr") == "not full":
        set_times(
            lab, *lab.hosts, backoff_first=1, backoff_most=10
        )  # in CI pods wait in back-off for seconds, not for minutes
    shows = {"container": "docker exec etcd_container ", "static-pod": "master-exec etcd etcd "}.get(topology, "")
    assert f"etcd Version: {etcd_of(lab.record.spec)}\n" in lab.run(lab.hosts[0], f"{shows}etcd --version").stdout
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    with cell(lab, "empty") as counted:
        assert_recovered(lab, counted(run(lab)), writes, before)
        assert_survives_restarts(lab, writes)


@pytest.mark.system
@cells()
@pytest.mark.usefixtures("in_time")
def test_silent_and_back_later(labs: Labs, tmp_path: Path, topology: str, release: str) -> None:
    lab = given(labs, topology, release)
    lost = lost_hosts(lab)
    before = files(lab)
    inventory = declared_lost(lab, lost, tmp_path / "inventory.yaml")
    writes = broken(lab, lost, "dead")
    with cell(lab, "later") as counted:
        alone = counted(run(lab, inventory=inventory))
        sentence = f"1 of 3 members are healthy. Run the same command when {', '.join(lost)} are back."
        assert_told(alone, exit=0, outcome="recovered", verdict="lost", says=[sentence])
        assert_whole(lab, writes, [survivor_of(lab)])
        writes += written(lab, 20, [survivor_of(lab)])

        lab.boot(*lost, wipe=True)
        done = counted(run(lab, inventory=inventory))
        assert done.summary["verdict"] == "unfinished"
        assert_recovered(lab, done, writes, before)
        assert_survives_restarts(lab, writes)


@full
@pytest.mark.system("5 members, 3 lost")
@pytest.mark.parametrize("topology", ["colocated", *RUNTIMES])
def test_three_of_five(labs: Labs, topology: str) -> None:
    lab = given(labs, topology, members=5)
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    assert_recovered(lab, run(lab, "-n", "3"), writes, before)
    assert_survives_restarts(lab, writes)


@full
@each
def test_another_etcd_on_the_host(labs: Labs, runtime: str) -> None:
    """As a package leaves it that somebody wanted for its etcdctl: the image's is the member's, and tried on the copy."""
    lab = given(labs, runtime)
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    put_other_etcd(lab, [host.short for host in lab.hosts])
    lab.power_off(*lost_hosts(lab))  # emptied, and without the survivor, they would found a cluster of their own
    grow_tail(lab, survivor_of(lab))
    lab.boot(*lost_hosts(lab))
    done = run(lab)
    assert_recovered(lab, done, writes, before)
    assert_tail_kept(done)


@full
@each
def test_undone_before_the_force(labs: Labs, runtime: str) -> None:
    """The force lies in etcd.conf, and nobody has started with it: manifests, units and etcd.conf are as they were."""
    lab = given(labs, runtime)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    before, survivor = files(lab), lab.host(survivor_of(lab))
    killed = sabotaged(
        lab, {"point": f"test_force_new_cluster[{survivor.name}] change {FORCED[runtime]}", "how": "after"}
    )
    assert killed.returncode == -9, killed.stdout
    assert "ETCD_FORCE_NEW_CLUSTER=true\n" in lab.run(survivor, "cat /etc/etcd/etcd.conf").stdout
    done = run(lab, "--abort")
    verdict = str(done.summary["verdict"])
    assert_told(done, exit=0, outcome="aborted", verdict=verdict, says=["Every host is back in its original state."])
    for host, lines in files(lab).items():
        emptied_pod = runtime == "static-pod" and host != survivor.short
        assert set(lines) == (put_aside(set(before[host])) if emptied_pod else set(before[host])), host

    # Nothing is moved back by hand: the same command finds a manifest where the abort has left it, and etcd in its image.
    if runtime == "static-pod":
        forget_containers(lab, lost_hosts(lab))
    again = run(lab)
    assert_recovered(lab, again, writes, before)
    assert again.summary["verdict"] == "lost"


@full
def test_no_probe_kills_the_survivor_while_its_data_is_copied(labs: Labs) -> None:
    """Nor is there an emptied peer beside it that could found a cluster. Undone from there, the manifests are as they were."""
    lab = given(labs, "static-pod")
    writes = broken(lab, lost_hosts(lab), "destroyed")
    before, survivor = files(lab), lab.host(survivor_of(lab))
    set_times(lab, survivor, probe_delay=2, probe_period=1, backoff_first=1)
    killed = sabotaged(lab, {"point": f"test_back_up_data[{survivor.name}] change 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    age = lambda: int(lab.run(survivor, "ps -o etimes= -C etcd", check=False).stdout or 0)  # noqa: E731
    wait.until(lambda: age() > 20, "etcd is older than a probe would let it grow", 60)
    assert [lab.run(host, "pidof etcd", check=False).stdout for host in lost_hosts(lab)] == ["", ""]
    pid = lab.run(survivor, "pidof etcd").stdout
    done = run(lab, "--abort")
    says = ["Every host is back in its original state."]
    assert_told(done, exit=0, outcome="aborted", verdict=str(done.summary["verdict"]), says=says)
    assert pid not in lab.run(survivor, "pidof etcd", check=False).stdout, "it runs by a manifest without its probe"
    for host, lines in files(lab).items():
        assert set(lines) == (set(before[host]) if host == survivor.short else put_aside(set(before[host]))), host
    assert_recovered(lab, run(lab), writes, before)


@full
@each
@pytest.mark.parametrize(
    "point",
    [
        "test_fence[{lost}] change 1",
        "test_stop_survivor[{survivor}] change 1",
        "test_force_new_cluster[{survivor}] change {forced}",
        "test_force_new_cluster[{survivor}] change {started}",
        "test_restart_without_force[{survivor}] change 1",
        "test_restart_without_force[{survivor}] change 2",
    ],
)
def test_killed_and_typed_again(labs: Labs, runtime: str, point: str) -> None:
    lab = given(labs, runtime)
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    names = {"lost": lab.host(lost_hosts(lab)[0]).name, "survivor": lab.host(survivor_of(lab)).name}
    number = FORCED[runtime]
    killed = sabotaged(lab, {"point": point.format(**names, forced=number, started=number + 1), "how": "after"})
    assert killed.returncode == -9, killed.stdout
    done = run(lab)
    assert done.exit == 0, done.output
    assert_recovered(lab, done, writes, before)


@full
@pytest.mark.parametrize("change", [1, 3])
def test_killed_while_the_probe_leaves(labs: Labs, change: int) -> None:
    """Etcd is stopped, and its manifest has the probe yet, or has none."""
    lab = given(labs, "static-pod")
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    point = f"test_remove_survivor_probe[{lab.host(survivor_of(lab)).name}] change {change}"
    killed = sabotaged(lab, {"point": point, "how": "after"})
    assert killed.returncode == -9, killed.stdout
    assert_recovered(lab, run(lab), writes, before)


@full
def test_killed_and_the_fenced_host_boots(labs: Labs) -> None:
    """Of an emptied pod that nobody runs no container is left, and no log: what tells its version was kept before."""
    lab = given(labs, "static-pod")
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    fenced = lost_hosts(lab)[0]
    killed = sabotaged(lab, {"point": f"test_fence_emptied[{lab.host(fenced).name}] change 1", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    lab.reboot(fenced)
    forget_containers(lab, [fenced])
    done = run(lab)
    assert_recovered(lab, done, writes, before)


@full
@each
def test_another_runtime_is_declared(labs: Labs, tmp_path: Path, runtime: str) -> None:
    lab = given(labs, runtime)
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text(lab.inventory_path.read_text().replace("runtime: auto", "runtime: service"))
    broken(lab, lost_hosts(lab), "destroyed")
    before = files(lab)
    done = run(lab, inventory=inventory)
    says = ["[runtime-mismatch]", f"sets etcd.runtime to service, but etcd runs as a {runtime}"]
    assert_told(done, exit=6, outcome="refused", verdict="unproven", says=says)
    assert files(lab) == before


@full
def test_the_node_service_does_not_run(labs: Labs) -> None:
    """Nobody would end what is to be ended: refused in stage 1, and said how to mend it."""
    lab = given(labs, "static-pod")
    broken(lab, lost_hosts(lab), "destroyed")
    lab.run(survivor_of(lab), f"systemctl stop {pods.UNIT}")
    before = files(lab)
    done = run(lab)
    assert done.exit == 6, done.output
    assert f"systemctl start {pods.UNIT}" in done.output
    assert files(lab) == before


@full
def test_the_masters_have_rebooted_since_the_loss(labs: Labs) -> None:
    """No API starts without a quorum, and a node service that has heard from none ends no pod: etcd is told to end."""
    lab = given(labs, "static-pod")
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed", reboot_survivor=True)
    done = run(lab)
    assert_recovered(lab, done, writes, before)


@full
@pytest.mark.parametrize(
    ("topology", "spoils", "says"),
    [
        ("static-pod", f"printf 'spec:\\n  containers: [\\n' > {MANIFEST}", f"{MANIFEST}, line 3: expected YAML"),
        ("static-pod", BRACES, f"{MANIFEST}, line 1: livenessProbe must be in block style"),
        (
            "static-pod",
            "sed -i 's/^ETCD_DATA_DIR=.*/&   # ssd/' /etc/etcd/etcd.conf",
            "etcd.conf, line 3: a shell may read",
        ),
        (
            "container",
            """sed -i 's/^ETCD_DATA_DIR=\\(.*\\)/ETCD_DATA_DIR="\\1"/' /etc/etcd/etcd.conf""",
            "etcd.conf, line 3, has quotes or spaces around its value",
        ),
    ],
    ids=["no YAML", "braces", "etcd.conf of a pod", "etcd.conf of a container"],
)
def test_a_file_that_cannot_be_worked_with_is_refused(labs: Labs, topology: str, spoils: str, says: str) -> None:
    lab = given(labs, topology)
    broken(lab, lost_hosts(lab), "destroyed")
    lab.run(survivor_of(lab), spoils)
    before = files(lab)
    done = run(lab)
    assert done.exit == 6, done.output
    assert says in done.flat, done.output
    assert "Traceback" not in done.output
    assert files(lab) == before
