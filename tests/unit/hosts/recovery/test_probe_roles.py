"""Which pods lose their liveness probe before a host joins a quorum, and when they get it back."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.changes.files import RemoveFile
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Baseline
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST
from requorum.hosts.launchers.containers.pod import Pod
from requorum.hosts.launchers.facts.runtime import PARKED
from requorum.hosts.operations.etcd import stop
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.hosts.runtimes.static_pod.changes import AwaitPod
from requorum.hosts.runtimes.static_pod.probe import (
    remove_probe_while_running,
    restore_probe,
    restore_probe_while_parked,
    stop_to_restore_probe,
)
from requorum.plugin.output.confirm import confirmation_text
from requorum.plugin.output.layout import flatten
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    name,
    recovery_marker,
    survey,
    unreachable,
)
from tests.unit.hosts.recovery.pod_runs import run_on
from tests.unit.pods import BARE, POD, pod_unit

LENIENT = replace(POD, etcdctl_version="3.2.26")


def answering(n: int, pod: Pod = POD) -> HostFacts:
    return healthy(n, unit=pod_unit(pod=pod))


GONE = replace(emptied(2), unit=pod_unit())


@pytest.mark.parametrize(
    ("hosts", "lost", "verdict", "probed"),
    [
        ((answering(0), answering(1), GONE), (), Verdict.DEGRADED, (0, 1)),
        ((answering(0), answering(1, LENIENT), GONE), (), Verdict.DEGRADED, (0,)),
        ((answering(0), answering(1, BARE), GONE), (), Verdict.DEGRADED, (0, 1)),
        ((healthy(0), healthy(1), emptied(2)), (), Verdict.DEGRADED, ()),
        ((answering(0), answering(1), unreachable(2)), (2,), Verdict.DEGRADED, ()),
        ((answering(0), answering(1, BARE), answering(2)), (), Verdict.UNFINISHED, ()),
        ((answering(0), answering(1), answering(2)), (), Verdict.HEALTHY, ()),
        ((replace(leaderless(0), unit=pod_unit()), replace(emptied(1), unit=pod_unit()), GONE), (), Verdict.LOST, ()),
    ],
    ids=["both", "3.2", "already removed", "services", "no host joins", "to be restored", "healthy", "lost"],
)
def test_hosts_whose_probe_is_removed(
    tmp_path: Path,
    hosts: tuple[HostFacts | UnreachableHost, ...],
    lost: tuple[int, ...],
    verdict: Verdict,
    probed: tuple[int, ...],
) -> None:
    run = run_on(tmp_path, *hosts, lost=lost)
    assert run.current_diagnosis.verdict is verdict
    assert run.hosts("probed members") == tuple(name(n) for n in probed)
    # They get a recovery marker, so that this run, another run or an abort restores the probe.
    assert {name(n) for n in probed} <= set(run.hosts("affected")) & set(run.hosts("final pods"))


FOUND = Baseline(etcd="active", enabled="enabled", fenced=False, data=True, written=True, conf="")
DEAF = replace(leaderless(0), unit=pod_unit())
BEGUN = replace(leaderless(1, data(1, last=(1, 3), commit=3, revision=1, unwritten=True)), unit=pod_unit())
"""An emptied host whose etcd has restarted by itself and created a WAL."""


@pytest.mark.parametrize(
    ("hosts", "killed", "bare"),
    [
        ((DEAF, replace(emptied(1), unit=pod_unit()), GONE), (0,), (1, 2)),
        ((DEAF, BEGUN, GONE), (0,), (1, 2)),
        ((replace(leaderless(0), unit=pod_unit(pod=BARE)), replace(emptied(1), unit=pod_unit()), GONE), (), (1, 2)),
        ((replace(leaderless(0), unit=pod_unit(PARKED)), replace(emptied(1), unit=pod_unit()), GONE), (), (1, 2)),
        ((leaderless(0), emptied(1), emptied(2)), (), ()),
        ((answering(0), answering(1), GONE), (), ()),
    ],
    ids=["pods", "started by itself", "already removed", "stopped", "services", "with a quorum"],
)
def test_hosts_whose_pod_must_keep_running_during_the_backup(
    tmp_path: Path, hosts: tuple[HostFacts, ...], killed: tuple[int, ...], bare: tuple[int, ...]
) -> None:
    """Only the survivor. Emptied hosts are fenced first, as they could bootstrap a cluster while it restarts."""
    run = run_on(tmp_path, *hosts)
    assert run.hosts("probed survivor") == tuple(name(n) for n in killed)
    assert run.hosts("emptied") == tuple(name(n) for n in bare)


def test_resumed_run_restores_every_probe(tmp_path: Path) -> None:
    hosts = [
        replace(answering(0, BARE), marker=recovery_marker()),
        replace(answering(1, BARE), marker=recovery_marker()),
        GONE,
    ]
    run = run_on(tmp_path, *hosts)
    assert {name(0), name(1)} <= set(run.hosts("final pods"))


def test_restart_after_a_removed_probe_is_awaited_before_the_next_edit(tmp_path: Path) -> None:
    """A run killed after the edit has not seen the restart. The edit is neither repeated nor announced."""
    run = run_on(tmp_path, answering(0, BARE), answering(1), GONE)
    assert run.hosts("probed members") == (name(0), name(1))
    here = run.reached[name(0)]
    assert remove_probe_while_running(here) == [
        AwaitPod(name(0), here.processes[0].pid, here.processes[0].started, may_stay=True)
    ]
    assert f"Pods: {name(1)}. The liveness probe fails unless every member is up." in flatten(confirmation_text(run))


def test_restart_after_a_restored_probe_is_awaited_before_the_copy_is_removed() -> None:
    """Otherwise, after a run is killed right after the edit, the next pod restarts at the same time."""
    here = answering(0, replace(POD, original=POD.manifest))
    awaited = AwaitPod(name(0), here.processes[0].pid, here.processes[0].started, may_stay=True)
    assert restore_probe(here) == [awaited, RemoveFile(name(0), SAVED_MANIFEST)]


def test_confirmation_announces_the_pod_restarts(tmp_path: Path) -> None:
    """A healthy member will be restarted, so the operator is told before anything is done."""
    text = flatten(confirmation_text(run_on(tmp_path, answering(0), answering(1, LENIENT), GONE)))
    assert f"Pods: {name(0)}. The liveness probe fails unless every member is up." in text
    assert f"{name(1)}. The liveness probe" not in text
    assert f"Pods: {name(2)}. The liveness probe will be removed while etcd is stopped" in text


def test_abort_edits_only_parked_manifests_before_starting_etcd() -> None:
    """All members would restart at once. A later step restores those probes one at a time."""
    assert restore_probe_while_parked(healthy(0, unit=pod_unit(pod=BARE))) == []
    parked = healthy(0, unit=pod_unit(PARKED, pod=BARE))
    assert restore_probe_while_parked(parked) == restore_probe(parked) != []


def test_pod_without_quorum_is_stopped_before_its_probe_is_restored() -> None:
    """A node service that has not reached an API server since it started would run a second pod next to it."""
    marker = replace(recovery_marker(), forces=True, found=FOUND)
    alone = replace(leaderless(0, marker=marker), unit=pod_unit(pod=BARE))
    assert stop_to_restore_probe(alone) == stop(alone) != []
    for other in (
        replace(alone, unit=pod_unit(PARKED, pod=BARE)),
        replace(alone, unit=pod_unit()),
        replace(alone, marker=replace(marker, found=replace(FOUND, etcd="inactive"))),
        replace(answering(0, BARE), marker=recovery_marker()),
    ):
        assert stop_to_restore_probe(other) == []


def test_survivor_does_not_restart_while_an_emptied_host_is_running() -> None:
    """That host was unreachable during fencing and came back empty. It would bootstrap a cluster during the restart."""
    alone = replace(leaderless(0, marker=replace(recovery_marker(), forces=True, found=FOUND)), unit=pod_unit(pod=BARE))
    rollback_plan = plan_rollback(inventory(3), survey(alone, replace(emptied(1), unit=pod_unit()), unreachable(2)))
    (problem,) = [one for one in rollback_plan.problems if one.code == "abort-empty-host-can-start"]
    assert problem.host == name(1)
    assert problem.remedy.endswith(" --fence")
    parked = replace(emptied(1), unit=pod_unit(PARKED))
    unread = replace(leaderless(1), data=None, unit=pod_unit())
    for others in ((parked, unreachable(2)), (unread, unreachable(2)), (answering(1), answering(2))):
        assert "abort-empty-host-can-start" not in str(plan_rollback(inventory(3), survey(alone, *others)).problems)
