"""A run is interrupted in the middle of a change. An immediate rerun has the same result as an undisturbed run."""

import itertools
from collections.abc import Callable
from pathlib import Path, PurePosixPath

import pytest

from lab import Lab, writer
from lab.parallel import in_parallel
from lab.writer import Write
from requorum.audit.journal.records import CommandRan
from requorum.hosts.launchers.facts.service import FENCE
from tests.rehearsal.helpers.hazards import (
    LATER,
    LOST,
    edited,
    empty,
    follows,
    inventory_with_survivor,
    recovers,
    refused,
    stale_member_running,
    start,
    stop,
    wait_state,
    write_conf,
)
from tests.rehearsal.helpers.killed_runs import SIGNALS, Point, assert_no_overlap, assert_reported, entries, stopped
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    chance,
    declared_lost,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

pytestmark = pytest.mark.bump_revision(False)

POINTS: dict[int, tuple[Point, ...]] = {
    3: (Point("test_fence"), Point("test_fence", 3), Point("test_fence", 6), Point("test_list_only_survivor")),
    4: (
        Point("test_stop_survivor"),
        Point("test_force_new_cluster"),
        Point("test_force_new_cluster", 5),
        Point("test_restart_without_force"),
        Point("test_restart_without_force", 4),
        Point("test_restart_without_force", 5),
    ),
    5: (Point("test_move_data_aside"), *(Point("test_join", change) for change in (1, 2, 3, 5, 6, 7, 9))),
    6: (Point("test_restart_survivor"), Point("test_restart_survivor", 2)),
}
"""The possible points of interruption, by stage. Each combination picks one at random."""

COMBINATIONS = list(itertools.product(SIGNALS, (0, 3), POINTS))


def verdicts_after(point: Point) -> tuple[str, ...]:
    """Return the verdicts that a rerun may give after a signal at this point."""
    if point in POINTS[3] or point.step == "test_stop_survivor":
        return ("lost",)
    if point.step == "test_force_new_cluster":  # The run may reach the forced start before the signal stops it.
        return ("lost", "unfinished")
    return ("unfinished",)


@pytest.mark.parametrize(("how", "workers", "stage"), COMBINATIONS)
def test_rerun_resumes_after_a_signal(lab3: Lab, tmp_path: Path, how: str, workers: int, stage: int) -> None:
    point = chance(how, workers, stage).choice(POINTS[stage])
    lost = sorted(chance("lost", 3).sample([host.short for host in lab3.hosts], 2))
    writes = broken(lab3, lost, "destroyed")
    arguments = ("-n", str(workers)) if workers else ()

    first = stopped(lab3, how, point.reached, *arguments, output=tmp_path / "first")
    assert "Traceback" not in first.output, first.output
    if how == "hang-up":  # A confirmed run goes on.
        assert_outcome(first, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
        assert_cluster_complete(lab3, writes)
        return
    again = run(lab3, *arguments)

    if how in ("ctrl-c", "sigterm"):
        assert first.exit == 2, first.output
        assert "\nINTERRUPTED " in first.output, first.output
        assert "The same command inspects the hosts and resumes." in first.flat, first.output
    else:
        assert first.exit == -9, first.output
    assert again.exit == 0, again.output
    assert_outcome(again, exit=0, outcome="recovered", verdict=verdicts_after(point), says=["3 of 3 members"])
    assert_no_overlap(first, again)
    assert first.folder is not None
    assert again.summary["earlier_runs"] == [first.folder.name]
    assert (again.report.parent / "earlier-runs" / first.folder.name / "journal.jsonl").is_file()
    assert "Run 1 of 2" in again.report.read_text(encoding="utf-8")
    assert again.summary["point_of_no_return"] == "passed"
    interrupted = assert_reported(first)
    if how in ("ctrl-c", "kill-group") or workers == 0:  # other workers may finish the step that they are in
        assert any(step.startswith(f"{point.step}[") for step in interrupted), first.output
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


COMPARISON = "test_compare_with_backup[etcd-0.example.com]"
AFTER_THE_FORCE = "test_restart_without_force[etcd-0.example.com] change 5"
"""After a kill here the test stops the survivor, so it does not respond to the rerun's survey."""
NOT_COMPARED = "The survivor's data was not fully compared with the backup"


@pytest.mark.parametrize(
    ("point", "gone"),
    [
        pytest.param(f"{COMPARISON} read 1", False, id="compared"),
        pytest.param(f"{COMPARISON} read 1", True, id="backup gone"),
        pytest.param(AFTER_THE_FORCE, False, id="stopped, compared"),
    ],
)
def test_killed_before_the_comparison_with_the_backup(lab3: Lab, point: str, gone: bool) -> None:
    """The rerun compares them before any host joins. If the backup is gone, it reports that it could not."""
    writes = broken(lab3, LOST, "destroyed")
    killed = sabotaged(lab3, {"point": point, "how": "before"})
    assert killed.returncode == -9, killed.stdout
    if point == AFTER_THE_FORCE:
        lab3.run("etcd-0", "systemctl stop etcd")
    if gone:
        lab3.run("etcd-0", "rm -r /backup/etcd-data-*")
    again = run(lab3)
    assert_outcome(again, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    commands = [e.record for e in entries(again) if isinstance(e.record, CommandRan) and e.record.step == COMPARISON]
    assert any("get --rev=" in one.command for one in commands) is not gone, commands
    assert (NOT_COMPARED in again.flat) is gone, again.output
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_voter_added_manually_after_the_forced_start(lab3: Lab) -> None:
    """The run is killed right after the forced start. A crash of the survivor removes no member, before or after the rerun."""
    writes = broken(lab3, LOST, "destroyed")
    killed = sabotaged(lab3, {"point": "test_restart_without_force[etcd-0.example.com] change 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout

    empty(lab3, ["etcd-1"])
    member_name = lab3.run("etcd-1", "sed -n s/^ETCD_NAME=//p /etc/etcd/etcd.conf").stdout.strip().strip('"')
    added = lab3.etcdctl("etcd-0", f"member add {member_name} --peer-urls={lab3.host('etcd-1').peer_url}").stdout
    for line in added.splitlines():
        if line.startswith("ETCD_INITIAL_CLUSTER"):
            variable, _, value = line.partition("=")
            write_conf(lab3, "etcd-1", variable, value)
    lab3.run("etcd-1", f"rm -f {FENCE}; systemctl daemon-reload; systemctl start etcd")
    both = ["etcd-0", "etcd-1"]
    lab3.wait_healthy(both)
    writes += written(lab3, 50, both)
    _crash(lab3, writes, both)

    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
    _crash(lab3, writes, [host.short for host in lab3.hosts])


def _crash(lab: Lab, writes: list[Write], members: list[str]) -> None:
    """Kill the survivor's etcd, and assert that all members and writes are still there once systemd has restarted it."""
    lab.run("etcd-0", "kill -9 $(systemctl show etcd -p MainPID --value)")
    lab.wait_healthy(members)
    assert len(lab.etcdctl("etcd-0", "member list").stdout.splitlines()) == len(members)
    assert writer.missing(writes, writer.read_all(lab, "etcd-0")) == []


def test_marked_hosts_bootstrap_a_cluster_after_the_run_is_killed(lab3: Lab) -> None:
    """Every host has a marker after step 20. That must not make a cluster bootstrapped later count as the original one."""
    writes = broken(lab3, LOST, "destroyed")
    killed = sabotaged(lab3, {"point": "test_fence[etcd-1.example.com] change 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    assert in_parallel(lambda host: lab3.run(host, "cat /var/lib/requorum/recovery.json").stdout, lab3.hosts)
    stop(lab3, lab3.hosts)
    start(lab3, LOST)
    lab3.wait_healthy([lab3.host(host) for host in LOST])
    written(lab3, 100, LOST)
    stop(lab3, LOST)
    done = refused(lab3, "unproven", ["[other-cluster-bootstrapped]", "--survivor etcd-0.example.com --accept-loss"])
    assert "systemctl start etcd" not in done.flat
    follows(lab3, done, "lost", writes)


def test_the_survivor_is_emptied_after_a_host_has_joined(lab3: Lab) -> None:
    """The emptied survivor's etcd.conf lists only itself, and its etcd exits. With state `new` it bootstraps a cluster.

    That cluster is healthy, but the host that had joined has every write.
    """
    writes = broken(lab3, LOST, "destroyed")
    killed = sabotaged(lab3, {"point": "test_join[etcd-2.example.com] change 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    empty(lab3, ["etcd-0"])
    start(lab3, ["etcd-0"])
    wait_state(lab3, "etcd-0", "failed", within=60)
    empty(lab3, ["etcd-0"])
    write_conf(lab3, "etcd-0", "ETCD_INITIAL_CLUSTER_STATE", "new")
    start(lab3, ["etcd-0"])
    lab3.wait_healthy(["etcd-0"])
    recovers(
        lab3, writes, ["The other cluster on etcd-0.example.com is discarded", "The survivor is etcd-1.example.com"]
    )


def test_marked_survivor_forms_a_quorum_with_an_emptied_host(lab3: Lab, tmp_path: Path) -> None:
    """The run is killed before the forced start. An unreachable host then returns with 100 writes that the quorum lacks."""
    lab3.run("etcd-1", "systemctl disable etcd")
    writes = written(lab3)
    stop(lab3, ["etcd-0"])
    writes += written(lab3, 100, LOST)
    lab3.power_off("etcd-1")
    empty(lab3, ["etcd-2"])
    inventory = declared_lost(lab3, ["etcd-1"], tmp_path / "inventory.yaml")
    at = {"point": "test_fence[etcd-2.example.com] change 1", "how": "before"}
    killed = sabotaged(lab3, at, inventory=inventory)
    assert killed.returncode == -9, killed.stdout
    assert lab3.run("etcd-0", "cat /var/lib/requorum/recovery.json").stdout
    start(lab3, ["etcd-2"])
    lab3.wait_peers_listen([lab3.host("etcd-2")])
    start(lab3, ["etcd-0"])
    lab3.wait_healthy([lab3.host(host) for host in ("etcd-0", "etcd-2")])
    lab3.boot("etcd-1")
    refused(lab3, "unproven", ["[split-history]", "Do not start or restart etcd"], inventory=inventory)
    follows(lab3, refused(lab3, "unproven", ["The recommended survivor is etcd-1.example.com"]), "lost", writes)


@pytest.mark.parametrize("reloaded", [False, True], ids=["not-reloaded", "reloaded"])
def test_leftover_fence_on_a_healthy_member_is_removed(lab3: Lab, reloaded: bool) -> None:
    """A run was killed while fencing, and the quorum has returned. The fence would keep the member down after a reboot."""
    folder = str(PurePosixPath(FENCE).parent)
    lab3.run("etcd-2", f"mkdir -p {folder} && printf '[Unit]\\nAssertPathExists=/fenced\\n' > {FENCE}")
    lab3.run("etcd-2", f"{'systemctl daemon-reload; ' if reloaded else ''}systemctl is-active etcd")
    done = run(lab3)
    assert done.exit == 0, done.output
    assert_outcome(
        done, exit=0, outcome="recovered", verdict="unfinished", says=["etcd-2.example.com: It is still fenced."]
    )
    assert left_behind(lab3) == []


def test_marker_of_another_cluster_is_refused(lab3: Lab, tmp_path: Path) -> None:
    """A recovery is killed after its forced start. The next inventory lists the same hosts under another cluster name."""
    broken(lab3, LOST, "destroyed")
    killed = sabotaged(lab3, {"point": "test_restart_without_force[etcd-0.example.com] change 5", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    name = lab3.record.spec.name
    inventory = edited(lab3, tmp_path / "i.yaml", (f"cluster: {name}\n", "cluster: other\n"))
    says = [f"belongs to cluster {name}, but the inventory describes other", f"Use the inventory of {name}"]
    refused(lab3, "unproven", says, inventory=inventory)


@pytest.mark.parametrize("forced", [False, True], ids=["before the forced start", "after the forced start"])
def test_inventory_selects_another_survivor_than_the_killed_run(
    labs: Callable[..., Lab], tmp_path: Path, forced: bool
) -> None:
    """The killed run's markers list the member that is behind. The next inventory selects the one with more data.

    Before the forced start nothing is lost yet, so the new choice applies. After it, the first survivor accepts writes. The
    new choice is then refused, and a run with the first inventory resumes.
    """
    lab5 = labs(members=5)
    writes = stale_member_running(lab5)
    stale = inventory_with_survivor(lab5, tmp_path / "stale.yaml", "etcd-4", "  accept_loss: true\n")
    step = "test_restart_without_force" if forced else "test_stop_survivor"
    killed = sabotaged(lab5, {"point": f"{step}[etcd-4.example.com] change 1", "how": "before"}, inventory=stale)
    assert killed.returncode == -9, killed.stdout
    for host in lab5.hosts:
        assert '"survivor": "etcd-4.example.com"' in lab5.run(host, "cat /var/lib/requorum/recovery.json").stdout

    fresh = inventory_with_survivor(lab5, tmp_path / "fresh.yaml", "etcd-0")
    if forced:
        says = ["[survivor-not-member]", "selects etcd-0.example.com, but that host is not a member"]
        says += ["If the running cluster is yours, rerun with `--survivor etcd-4.example.com`."]
        refused(lab5, "unproven", says, inventory=fresh)
        done, writes, verdict = run(lab5, inventory=stale), writes[:-LATER], "unfinished"
        lost = f"{LATER} with different values"
        assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=[lost, "5 of 5 members"])
    else:
        done = run(lab5, inventory=fresh)
        says = ["The survivor is etcd-0.example.com", "5 of 5 members"]
        assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
        assert done.summary["survivor"] == "etcd-0.example.com"
    assert_cluster_complete(lab5, writes)
    assert left_behind(lab5) == []
