"""What the runtime of kubeadm's pod plans and advises, and which steps its hosts get."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.api.responses import Member
from requorum.hosts.diagnosis.preflight.runtime import initial_cluster_tasks
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Baseline
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.operations import etcd, fence
from requorum.hosts.recovery.roles import Role
from requorum.hosts.runtimes.registry import runtime_of
from requorum.hosts.runtimes.static_pod.probe import remove_probe
from requorum.run.change import Change
from tests.unit.builders import emptied, healthy, leaderless, name, recovery_marker, stopped
from tests.unit.hosts.recovery.pod_runs import run_on
from tests.unit.hosts.runtimes.kubeadm_hosts import as_pod, configured
from tests.unit.kubeadm_manifest import HOME, MANIFEST, parsed, with_arguments

HAS_SERVED = replace(leaderless(0), api=replace(healthy(0).api, linear=False, members=None))


def simulate(facts: HostFacts, changes: list[Change]) -> HostFacts:
    for change in changes:
        facts = change.after(facts)
    return facts


def test_force_is_written_while_the_manifest_is_parked_and_is_gone_after_the_start() -> None:
    facts = configured(leaderless(0))
    *before, start = etcd.force_new_cluster(facts)
    parked = simulate(facts, before[:1])
    assert (parked.unit.fenced, parked.unit.forced, parked.processes) == (True, False, ())
    assert simulate(facts, before).unit.forced
    started = simulate(facts, [*before, start])
    assert (started.forced, started.unit.forced, started.unit.fenced) == (True, False, False)
    assert not simulate(started, etcd.restart_without_force(started)).forced


@pytest.mark.parametrize(
    ("enabled", "written", "place"),
    [("enabled", True, HOME), ("enabled", False, KUBEADM.aside), ("disabled", True, KUBEADM.aside)],
    ids=["kubelet was stopped", "emptied", "manifest was moved out"],
)
def test_abort_returns_the_manifest_of_a_stopped_pod_only_to_a_member(enabled: str, written: bool, place: str) -> None:
    marker = replace(recovery_marker(), found=Baseline("inactive", enabled, False, written, written, ""))
    facts = configured(stopped(0, marker=marker), at=KUBEADM.parked)
    aborted = simulate(facts, fence.restore_fence(facts))
    assert (aborted.unit.runtime.manifest, aborted.processes) == (place, ())


def test_probes_are_never_removed() -> None:
    facts = as_pod(leaderless(0))
    assert facts.unit.pod is not None
    assert facts.unit.pod.manifest.probed
    assert remove_probe(facts) == []


@pytest.mark.parametrize(
    ("survivor", "is_failing"),
    [
        (as_pod(HAS_SERVED), False),
        (as_pod(leaderless(0)), True),
        (as_pod(HAS_SERVED, MANIFEST.replace("/livez", "/health")), True),
        (as_pod(stopped(0), at=KUBEADM.parked), False),
    ],
    ids=["has served", "started without quorum", "liveness needs quorum", "parked"],
)
def test_survivor_is_stopped_early_only_if_a_probe_would_kill_it(
    tmp_path: Path, survivor: HostFacts, is_failing: bool
) -> None:
    run = run_on(tmp_path, survivor, as_pod(emptied(1)), as_pod(emptied(2)))
    assert run.hosts(Role.FAILING_SURVIVOR) == ((name(0),) if is_failing else ())
    assert run.hosts(Role.EMPTIED) == (name(1), name(2))


def test_no_step_edits_the_manifest_of_a_running_pod(tmp_path: Path) -> None:
    run = run_on(tmp_path, as_pod(leaderless(0)), as_pod(emptied(1)), emptied(2))
    assert run.hosts(Role.KUBEADM_SURVIVOR) == (name(0),)
    assert run.hosts(Role.EDITABLE_MEMBERS) == (name(2),)
    assert run.hosts(Role.EDITABLE_SURVIVOR) == run.hosts(Role.FINAL_PODS) == run.hosts(Role.PROBED_SURVIVOR) == ()


def test_joiner_is_parked_for_its_edit_unless_it_serves() -> None:
    failing = as_pod(stopped(1))
    assert simulate(failing, etcd.stop_failing_pod(failing)).unit.fenced
    assert etcd.stop_failing_pod(as_pod(healthy(1))) == etcd.stop_failing_pod(stopped(1)) == []


@pytest.mark.parametrize(
    ("node", "codes"), [("active", []), ("inactive", []), ("activating", ["node-service-inactive"])]
)
def test_only_a_kubelet_that_fails_is_an_obstacle(node: str, codes: list[str]) -> None:
    facts = configured(leaderless(0), node=node)
    assert [problem.code for problem in runtime_of(facts).obstacles(facts)] == codes


def test_manifest_that_cannot_be_forced_is_refused_before_any_change() -> None:
    facts = configured(leaderless(0), with_arguments("args: [--quota-backend-bytes=1000000]"))
    assert [problem.code for problem in runtime_of(facts).obstacles(facts)] == ["manifest-not-editable"]


def test_harmful_initial_cluster_of_a_running_pod_is_reported() -> None:
    def tasks(state: str, *members: Member) -> str:
        facts = configured(healthy(0), with_arguments(f"- --initial-cluster-state={state}"))
        return "".join(initial_cluster_tasks(facts, members))

    listed = [Member(1, member, (url,), (), False) for member, url in parsed().initial_cluster]
    other = Member(2, "later", ("https://192.0.2.99:2380",), (), False)
    assert tasks("existing", *listed, other) == ""
    assert "bootstrap an empty cluster" in tasks("new", *listed)
    assert "which is not a member" in tasks("existing", other)
    assert "`--initial-cluster=later=https://192.0.2.99:2380`" in tasks("existing", other)
    assert "not edited" not in tasks("new", *listed), "a repair may have edited another setting"
