"""Which hosts are stopped, edited and started under each verdict. The changes are simulated, as by `--plan`."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.clients.kubernetes import manifest
from requorum.hosts.clients.kubernetes.facts import API, COMPONENTS, ControlPlaneHost
from requorum.hosts.clients.kubernetes.platform import KubernetesPlatform
from requorum.hosts.diagnosis.client_hosts import ClientSurvey, client_differences
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.client_host import ClientHostFacts, with_clients
from requorum.hosts.launchers.facts.runtime import RuntimeFacts
from requorum.hosts.recovery.coverage import unreadable_hosts
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    client,
    emptied,
    healthy,
    inventory,
    leaderless,
    members,
    name,
    names,
    recovery_marker,
    unreachable,
    with_advisor,
)
from tests.unit.hosts.clients.kubernetes.hosts import LOOPBACK, manifest_text
from tests.unit.hosts.clients.kubernetes.planned_steps import Plan, stacked, state
from tests.unit.hosts.diagnosis.masters_and_nodes import LOST, M0, M1, THREE, client_machine

PLATFORM = KubernetesPlatform(frozenset())
ALL = (client(2), client(0), client(1))


def masters(one: ControlPlaneHost) -> ClientSurvey:
    return {host: with_clients(ClientHostFacts(host, client_machine(host)), one) for host in (M0, M1)}


def test_lost_stops_all_and_starts_the_survivor_first(tmp_path: Path) -> None:
    plan = Plan(tmp_path, map(stacked, (leaderless(0), emptied(1), emptied(2))))
    plane = plan.plane
    assert (plane.to_stop, plane.serving_before_joins) == ([*names(0, 1, 2)], [name(0)])
    plan.apply(plane.stop(plane.to_stop))
    assert plan.apply(plane.start(plane.serving_before_joins)) == ["RestoreManifests", "StartComponents"]
    assert plane.still_parked(plane.hosts) == [*names(1, 2)]
    assert {change.host for change in plane.start(plane.serving_at_end)} == {*names(1, 2)}
    assert plan.state(name(0)).config.urls == (LOOPBACK,)


def test_kubelet_of_an_emptied_pod_is_not_restarted_before_the_fence(tmp_path: Path) -> None:
    plan = Plan(tmp_path, map(stacked, (leaderless(0), emptied(1), emptied(2))))
    pods = {name(n): plan.run.reached[name(n)] for n in (0, 1)}  # the third host's etcd is a service
    pod = RuntimeFacts("static-pod")
    plan.run.survey = {
        **plan.run.survey,
        **{n: replace(f, unit=with_advisor(replace(f.unit, runtime=pod))) for n, f in pods.items()},
    }
    assert (plan.plane.to_stop_first, plan.plane.to_stop_after_fence) == ([*names(0, 2)], [name(1)])


def test_joiner_gets_its_manifests_back_without_a_wait(tmp_path: Path) -> None:
    plan = Plan(tmp_path, (stacked(leaderless(0)), stacked(emptied(1)), emptied(2)))
    plan.apply(plan.plane.stop(plan.plane.to_stop))
    assert plan.apply(ClientHost(plan.run, name(1)).after_join()) == ["RestoreManifests"]
    assert ClientHost(plan.run, name(2)).after_join() == []


@pytest.mark.parametrize(("retiring", "codes"), [((0,), []), ((0, 1), ["retire-last-api-server"])])
def test_a_retirement_announces_the_end_of_an_api_server_and_keeps_the_last_one(tmp_path, retiring, codes) -> None:
    plan = Plan(tmp_path, (stacked(healthy(0)), stacked(healthy(1)), healthy(2)))
    plan.run.adopt(replace(plan.run.current_diagnosis, retiring=names(*retiring)))
    plan.plane.check_endpoint = lambda _: []  # test_endpoint.py has a host to ask.
    assert [problem.code for problem in plan.plane.problems(name(0))] == codes
    assert any("will stop working" in text for _, text in PLATFORM.planned_changes(plan.run))


def test_with_quorum_only_the_joiner_is_stopped(tmp_path: Path) -> None:
    plan = Plan(tmp_path, map(stacked, (healthy(0), healthy(1), emptied(2))))
    assert (plan.verdict, plan.plane.to_stop) == (Verdict.DEGRADED, [name(2)])
    external = Plan(tmp_path, (healthy(0), healthy(1), emptied(2)), masters(state(*ALL)))
    assert external.plane.to_stop == []
    assert (
        external.plane.start(external.plane.hosts) == external.plane.follow_members(ClientHost(external.run, M0)) == []
    )


def test_stopped_control_plane_makes_the_verdict_unfinished(tmp_path: Path) -> None:
    assert Plan(tmp_path, (stacked(healthy(n)) for n in range(3))).verdict is Verdict.HEALTHY
    plan = Plan(tmp_path, (stacked(healthy(n), stopped=n == 1) for n in range(3)))
    assert plan.verdict is Verdict.UNFINISHED
    assert {change.host for change in plan.plane.start(plan.plane.serving_before_joins)} == {name(1)}
    assert Plan(tmp_path, THREE.values(), masters(state(*ALL).stopped((API,)))).verdict is Verdict.UNFINISHED


def test_host_that_stays_fenced_stays_stopped(tmp_path: Path) -> None:
    hosts = [*(stacked(healthy(n, members(0, 1))) for n in (0, 1)), stacked(emptied(2, fenced=True), stopped=True)]
    plan = Plan(tmp_path, hosts)
    plan.run.diagnosis = diagnose(inventory(rejoin=(0, 1)), plan.run.survey)
    assert not [line for line in plan.run.current_diagnosis.proof if "restart" in line]
    assert (plan.plane.serving_at_end, plan.plane.to_resume_on_abort) == ([*names(0, 1)], [])
    assert any("load balancer" in task and name(2) in task for task in PLATFORM.manual_tasks(plan.run))


def test_abort_starts_the_control_plane_of_external_masters_again(tmp_path: Path) -> None:
    plan = Plan(tmp_path, THREE.values(), masters(state(*ALL).stopped(COMPONENTS)))
    plane = plan.plane
    assert plane.to_resume_on_abort == plane.still_parked(plane.hosts) == [M0, M1]
    plan.apply(plane.roll_back(plane.to_resume_on_abort))
    assert plane.still_parked(plane.hosts) == []


def test_process_that_outlived_a_killed_stop_is_ended_before_the_start(tmp_path: Path) -> None:
    plan = Plan(tmp_path, THREE.values(), masters(replace(state(*ALL).stopped(COMPONENTS), running=(API,))))
    assert plan.apply(plan.plane.start([M0])) == ["StopComponents", "RestoreManifests", "StartComponents"]


def test_component_in_a_back_off_is_started(tmp_path: Path) -> None:
    plan = Plan(tmp_path, THREE.values(), masters(state(*ALL, running=(API,))))
    assert plan.apply(plan.plane.start([M0])) == ["StartComponents"]


def test_external_list_is_not_edited_if_every_host_rejoins(tmp_path: Path) -> None:
    plan = Plan(tmp_path, LOST.values(), masters(state(*ALL)))
    plan.apply(plan.plane.stop(plan.plane.to_stop))
    assert plan.apply(plan.plane.start(plan.plane.serving_before_joins)) == ["RestoreManifests", "StartComponents"] * 2


def test_external_list_shrinks_and_is_restored(tmp_path: Path) -> None:
    plan = Plan(tmp_path, (leaderless(0), unreachable(1), unreachable(2)), masters(state(*ALL)), lost=(1, 2))
    plan.apply(plan.plane.stop(plan.plane.to_stop))
    plan.apply(plan.plane.start(plan.plane.serving_before_joins))
    shrunk = plan.state(M0)
    assert (shrunk.config.urls, shrunk.pending_restarts, plan.plane.remove_originals()) == ((client(0),), (), [])
    assert any("kubeadm-config" in task for task in PLATFORM.manual_tasks(plan.run))
    facts = masters(shrunk)[M0]
    assert isinstance(facts, ClientHostFacts)
    assert client_differences(facts, facts) == []  # the abort of a later recovery leaves this edit

    later = Plan(tmp_path, THREE.values(), masters(shrunk))
    assert (later.verdict, later.plane.to_stop) == (Verdict.UNFINISHED, [])
    applied = later.apply(later.plane.follow_members(ClientHost(later.run, M0)))
    assert applied == ["StopComponents", "EditServers", "RestoreManifests", "StartComponents"]
    assert later.state(M0).config.text == manifest_text(*ALL)
    assert later.apply(later.plane.remove_originals()) == ["RemoveFile"] * 2


def test_master_that_missed_the_forced_start_is_restarted(tmp_path: Path) -> None:
    forced = replace(healthy(0), forced_by=replace(recovery_marker(), unseen=(M1,)))
    assert Plan(tmp_path, (forced, healthy(1), healthy(2)), masters(state(*ALL))).plane.to_stop == [M1]


@pytest.mark.parametrize("url", [LOOPBACK, "https://etcd.example.com:2379"])
def test_proxy_is_restarted_but_not_edited(tmp_path: Path, url: str) -> None:
    assert Plan(tmp_path, THREE.values(), masters(state(url))).verdict is Verdict.HEALTHY
    plan = Plan(tmp_path, LOST.values(), masters(state(url)))
    assert (plan.plane.problems(M0), plan.plane.to_stop) == ([], [M0, M1])
    assert "proxy or load balancer" in plan.plane.notes(M0)[0]
    plan.apply(plan.plane.stop([M0]))
    plan.apply(plan.plane.start([M0]))
    assert plan.state(M0).config.urls == (url,)


def test_what_blocks_a_recovery_and_what_does_not(tmp_path: Path) -> None:
    one = state(
        *ALL, "https://other.example.com:2379", copies=("/m/api.bak",), missing=("curl",), expired=("x expired",)
    )
    plane = Plan(tmp_path, LOST.values(), masters(one)).plane
    assert [p.code for p in plane.problems(M0)] == ["kubernetes-manifest-copy", "client-unknown-endpoint"]
    assert [p.code for p in plane.obstacles(M0)] == ["kubernetes-certificate-expired", "kubernetes-cannot-verify"]
    assert plane.verifier([M0]).hosts == plane.release_leases([M0]) == []


def test_no_run_waits_for_an_api_server_whose_own_certificates_have_expired(tmp_path: Path) -> None:
    plane = Plan(tmp_path, LOST.values(), masters(state(*ALL, expired=("admin.conf expired",)))).plane
    assert plane.verifier([M0]).hosts == []
    assert [p.code for p in plane.obstacles(M0)] == ["kubernetes-certificate-expired"]


def test_step_for_the_endpoints_waits_only_while_a_working_api_server_is_restarted(tmp_path: Path) -> None:
    assert Plan(tmp_path, THREE.values(), masters(state(client(0), client(1)))).plane.has_rolling_restart
    assert not Plan(tmp_path, THREE.values(), masters(state(*ALL, running=()))).plane.has_rolling_restart


@pytest.mark.parametrize(("running", "remarks"), [(COMPONENTS, 0), ((), 1)])
def test_healthy_etcd_does_not_hide_an_api_server_that_is_down(tmp_path: Path, running, remarks: int) -> None:
    run = Plan(tmp_path, (stacked(healthy(0), running=running), healthy(1), healthy(2))).run
    run.mode = "recovery"
    assert sum(name(0) in line for line in PLATFORM.remarks(run)) == remarks


def test_running_api_server_is_restarted_only_if_it_can_be_verified(tmp_path: Path) -> None:
    assert Plan(tmp_path, THREE.values(), masters(state(*ALL, missing=("curl",)))).plane.problems(M0) == []
    (problem,) = Plan(tmp_path, THREE.values(), masters(state(client(0), missing=("curl",)))).plane.problems(M0)
    assert problem.code == "kubernetes-cannot-verify"


def test_master_without_a_manifest_is_reported(tmp_path: Path) -> None:
    run = Plan(tmp_path, THREE.values(), {**masters(state(*ALL)), M1: ClientHostFacts(M1, client_machine(M1))}).run
    (note,) = PLATFORM.notes(run)
    assert note.startswith(f"{M1}: There is no /etc/kubernetes/manifests/kube-apiserver.yaml")
    assert list(unreadable_hosts(run, "masters")) == [M1]


def test_missing_manifest_is_reported_but_does_not_block_the_recovery(tmp_path: Path) -> None:
    plan = Plan(tmp_path, LOST.values(), masters(state(*ALL, active=COMPONENTS[:-1])))
    [problem] = plan.plane.obstacles(M0)
    assert problem.code == "kubernetes-manifest-missing"
    assert f"{COMPONENTS[-1]}.yaml is missing" in problem.summary
    assert plan.plane.problems(M0) == []


def test_endpoints_in_several_flags_cannot_be_edited(tmp_path: Path) -> None:
    config = manifest.parse(manifest_text(client(0), client(1), flags=(f"--etcd-servers={client(2)}",)))
    plan = Plan(tmp_path, LOST.values(), masters(replace(state(*ALL), config=config)))
    [problem] = plan.plane.problems(M0)
    assert (problem.code, problem.summary) == ("kubernetes-manifest-not-editable", "--etcd-servers is given 2 times.")


@pytest.mark.parametrize(("is_pod", "stopped"), [(True, [(API,)]), (False, [])])
def test_api_server_stops_for_the_restart_of_its_member_only_if_that_is_a_pod(
    tmp_path: Path, is_pod: bool, stopped: list[tuple[str, ...]]
) -> None:
    plan = Plan(tmp_path, (stacked(healthy(n)) for n in range(3)))
    if is_pod:
        facts = plan.run.reached[name(0)]
        unit = with_advisor(replace(facts.unit, runtime=RuntimeFacts("static-pod")))
        plan.run.survey = {**plan.run.survey, name(0): replace(facts, unit=unit)}
    assert [change.components for change in plan.plane.stop_for_member_restart(name(0))] == stopped
