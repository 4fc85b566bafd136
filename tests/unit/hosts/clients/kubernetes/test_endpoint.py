"""A host to which the control plane's endpoint leads is not retired. DNS and the API server are fakes."""

import json
from dataclasses import replace

import pytest

from requorum.hosts.clients.kubernetes import facts
from requorum.hosts.clients.kubernetes.platform import KubernetesPlatform
from tests.unit.builders import healthy, members, name, names, unreachable
from tests.unit.hosts.clients.kubernetes.hosts import LOOPBACK, manifest_text
from tests.unit.hosts.clients.kubernetes.planned_steps import Plan, stacked
from tests.unit.local_shell import stand_in

FIRST, SECOND, BALANCER = "10.0.0.10", "10.0.0.11", "10.0.0.99"
FLOATING, BRIDGE = "10.0.0.50", "172.17.0.1"


def control_plane(number, *addresses, listed=None):
    host = stacked(healthy(number, listed))
    return replace(host, machine=replace(host.machine, addresses=("127.0.0.1", BRIDGE, *addresses)))


def set_up(node, server, resolved=(), configmap=""):
    node.write("admin.conf", f"    server: https://{server}:6443\n")
    stand_in(node.stands_in, "getent", "\n".join(f"echo {address} STREAM" for address in resolved))
    node.write("response", json.dumps({"data": {"text": configmap}}) + "\n200")
    stand_in(node.stands_in, "curl", f"cat {node.path('response')}")


def check_retirement_of_first(node, tmp_path):
    plan = Plan(tmp_path, (control_plane(0, FIRST, FLOATING), control_plane(1, SECOND), healthy(2)))
    plan.run.adopt(replace(plan.run.current_diagnosis, retiring=names(0)))
    plan.run.remotes[name(1)] = node
    return plan.plane.problems(name(0))


@pytest.mark.parametrize(
    ("server", "resolved", "is_refused"),
    [
        pytest.param(FIRST, [FIRST], True, id="its address"),
        pytest.param("k8s-api", [FIRST], True, id="a name for it"),
        pytest.param("k8s-api", [SECOND, FIRST], True, id="a name for several hosts"),
        pytest.param(name(0), [], True, id="its own name, without DNS"),
        pytest.param(FLOATING, [FLOATING], True, id="a floating address that it has"),
        pytest.param(SECOND, [SECOND], False, id="a host that stays"),
        pytest.param("k8s-api", [BALANCER], False, id="a load balancer"),
        pytest.param("localhost", ["127.0.0.1"], False, id="a proxy on each host"),
        pytest.param(BRIDGE, [BRIDGE], False, id="an address of every host"),
    ],
)
def test_the_endpoint_in_a_kubeconfig(node, tmp_path, server, resolved, is_refused):
    set_up(node, server, resolved)
    problems = check_retirement_of_first(node, tmp_path)
    assert [(problem.code, problem.host) for problem in problems] == [("retire-api-endpoint", name(0))] * is_refused
    for problem in problems:
        assert f"{server}:6443" in problem.summary


@pytest.mark.parametrize(
    "setting",
    [f"server: https://{FIRST}:6443", f"controlPlaneEndpoint: {FIRST}:6443", f'controlPlaneEndpoint: "{FIRST}:6443"'],
)
def test_the_endpoint_in_a_configmap(node, tmp_path, setting):
    set_up(node, SECOND, configmap=f"{setting}\nkind: Config\n")
    [problem] = check_retirement_of_first(node, tmp_path)
    assert problem.summary.endswith("is set in cluster-info, kubeadm-config, kube-proxy.")
    assert f" {FIRST}:6443, " in problem.summary


def test_a_lost_host_with_the_endpoint_gets_a_task(node, tmp_path):
    set_up(node, name(0))
    staying = [control_plane(number, listed=members(1, 2)) for number in (1, 2)]
    plan = Plan(tmp_path, (unreachable(0), *staying), lost=(0,))
    plan.run.remotes |= dict.fromkeys(names(1, 2), node)
    tasks = KubernetesPlatform(frozenset()).manual_tasks(plan.run)
    assert any(task.startswith(f"{name(0)}: The control plane's endpoint") for task in tasks)


def test_the_survey_finds_the_keys_of_the_cas(node, tmp_path_factory):
    pki = tmp_path_factory.mktemp("pki")
    flags = (f"--client-ca-file={pki}/ca.crt", f"--requestheader-client-ca-file={pki}/front-proxy-ca.crt")
    node.write("manifests/kube-apiserver.yaml", manifest_text(LOOPBACK, flags=flags))
    (pki / "front-proxy-ca.key").write_text("key")
    state = facts.parse(node.run(facts.COMMAND, seconds=30).stdout)
    assert state.ca_keys == (f"{pki}/front-proxy-ca.key",)
