"""A run is refused beforehand if its new pods could not find each other. No name in these tests is looked up."""

from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.common.decisions import Decisions
from requorum.statefulset.access import names
from requorum.statefulset.access.manifests import stand_in_pod
from requorum.statefulset.facts.objects import Pod
from requorum.statefulset.rules.names import check_names_at_start
from tests.unit.statefulset.builders import ARGUMENTS, EMPTY, PLAIN, absent, crashing, serving, survey, workload
from tests.unit.statefulset.fake_inspector import FakeInspector, diagnose, refusal, work_of

READYZ = {"httpGet": {"path": "/readyz", "port": 2381}}
NEEDS_QUORUM = workload(readinessProbe=READYZ)
ONLY_READY = (False,)
NO_SERVICE = (False, True)


def restore(of, nameless):
    cluster = survey(*(serving(number, of) for number in range(3)), of=of)
    return diagnose(cluster, decisions=Decisions(accept_loss=True), request="restore of abc", nameless=nameless)


def replace_one(of, nameless, version="3.5.16"):
    voters = [serving(number, of) for number in range(2)]
    voters = [replace(voter, status=replace(voter.status, version=version)) for voter in voters]
    return diagnose(survey(*voters, crashing(2, of), of=of), {2: EMPTY}, nameless=nameless)


@pytest.mark.parametrize(
    "probe",
    [READYZ, {"httpGet": {"path": "/livez", "port": 2379}}, {"exec": {"command": ["/health.sh"]}}],
    ids=["quorum", "client port", "script"],
)
def test_a_restore_is_refused_if_only_ready_pods_have_names(probe):
    problem = refusal(restore(workload(readinessProbe=probe), ONLY_READY), "dns-needs-ready-pod")
    assert """patch service peers -p '{"spec": {"publishNotReadyAddresses": true}}'""" in problem.remedy


@pytest.mark.parametrize("probe", [None, {"tcpSocket": {"port": 2379}}, {"httpGet": {"path": "/livez", "port": 2381}}])
def test_pods_that_become_ready_alone_need_only_the_service(probe):
    assert work_of(restore(workload(readinessProbe=probe), ONLY_READY)).stops_all
    assert "clusterIP: None" in refusal(restore(workload(readinessProbe=probe), NO_SERVICE), "dns-failed").remedy


def test_a_start_without_quorum_needs_the_names_too():
    stopped = survey(*(absent(number, NEEDS_QUORUM) for number in range(3)), of=NEEDS_QUORUM)
    refusal(diagnose(stopped, nameless=ONLY_READY), "dns-needs-ready-pod")


def test_names_from_another_service_are_not_judged():
    arguments = [argument.replace(".peers", "-own") for argument in ARGUMENTS]
    assert work_of(restore(workload(args=arguments, readinessProbe=READYZ), NO_SERVICE)).stops_all


def test_a_new_member_can_join_without_a_name():
    assert work_of(replace_one(NEEDS_QUORUM, ONLY_READY)).joins_without_name
    assert not work_of(replace_one(NEEDS_QUORUM, ())).joins_without_name
    refusal(replace_one(NEEDS_QUORUM, NO_SERVICE), "dns-failed")


@pytest.mark.parametrize(
    ("flag", "version"),
    [("--peer-client-cert-auth", "3.5.16"), ("--enable-v2", "3.5.16"), ("--log-level=info", "3.4.3")],
)
def test_some_clusters_cannot_be_joined_without_a_name(flag, version):
    of = workload(args=[*ARGUMENTS, flag], readinessProbe=READYZ)
    refusal(replace_one(of, ONLY_READY, version), "dns-needs-ready-pod")


def test_a_stand_in_is_selected_by_the_service_and_is_never_ready():
    pod = Pod(stand_in_pod(PLAIN, "etcd-0", "etcd-0-dns-abc", "node-0", is_ready=False))
    assert pod.is_ours
    assert pod.labels["app"] == "etcd"
    assert (pod.spec["hostname"], pod.spec["subdomain"]) == ("abc", "peers")
    assert pod.spec["readinessGates"]
    assert not any("persistentVolumeClaim" in volume for volume in pod.spec["volumes"])


@pytest.mark.parametrize(("third", "host"), [(crashing(2), "etcd-2.peers"), (serving(2), "abc.peers")])
def test_a_stand_in_is_used_only_if_every_member_is_ready(shell, fake_program, monkeypatch, third, host):
    @contextmanager
    def stand_in(*arguments, is_ready):
        yield "abc"

    fake_program("etcdctl", 'host=${1#*//}; echo "dial tcp: lookup ${host%:*}: no such host" >&2; exit 1')
    monkeypatch.setattr(names, "_PUBLICATION_SECONDS", 0)
    temporary = SimpleNamespace(client=lambda *_: shell, stand_in=stand_in)
    error = names.look_up_pod(temporary, survey(serving(0), serving(1), third), is_ready=False)
    assert error == f"lookup {host}: no such host"


def test_the_preflight_does_not_blame_a_service_whose_names_the_peers_do_not_use():
    deployed = workload(args=[argument.replace(".peers", "-own") for argument in ARGUMENTS])
    cluster = survey(*(absent(number, deployed) for number in range(3)), of=deployed)
    assert check_names_at_start(cluster, FakeInspector({}, nameless=NO_SERVICE)) == []
