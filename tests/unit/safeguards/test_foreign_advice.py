"""Hazard: Requorum refuses a deployment, and its advice makes the operator restore a cluster that still serves."""

import re

import pytest

from requorum.common.problems import ETCD_GUIDE
from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.facts import foreign
from requorum.hosts.launchers.facts.offline import advise_talos
from requorum.statefulset.rules.traps import check_owner
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import error_on
from tests.unit.hosts.launchers.facts.foreign_hosts import add_container, service
from tests.unit.statefulset.builders import workload

CONTAINER = Container("1", "etcd", "running")
OWNER = {"controller": True, "kind": "EtcdCluster", "name": "kv"}
CONTAINERS = {
    "RKE": [{"io.rancher.rke.container.name": "etcd"}],
    "Docker Swarm": [{"com.docker.swarm.service.name": "etcd"}],
    "several containers": [{}, {}],
    "several Compose services": [service("a"), service("b")],
}
ADVICE = {
    "rootless Podman": lambda: foreign.rootless("a", "process 7").remedy,
    "another root directory": lambda: foreign.other_root("a", 7, "/data").remedy,
    "Bitnami's entry script": lambda: foreign.check_command("a", "bitnami/etcd", []).remedy,
    "a command that adds a member": lambda: foreign.check_command("a", "etcd", ["etcdctl member add a"]).remedy,
    "an entry script that adds a member": lambda: foreign.check_scripts("a", CONTAINER, "/start.sh").remedy,
    "a wrapper that adds a member": lambda: foreign.check_wrapper("a", "runit", "etcdctl member add a").remedy,
    "an operator's StatefulSet": lambda: next(check_owner(workload(metadata={"ownerReferences": [OWNER]}))).remedy,
    "unsupported settings or versions": lambda: ETCD_GUIDE,
}
# For k3s and RKE2 the hazard cannot arise: the refusal only says how to get a diagnosis, which hazards.py tests.


def assert_mildest_first(advice: str) -> None:
    """Assert that replacing a member comes first, and that a restore comes with its condition and its price."""
    milder, condition, last_resort = advice.partition("If quorum is lost for good")
    assert condition, advice
    assert re.search(r"If the cluster has quorum.* only the failed", milder), advice
    assert not re.search(r"(?i)snapshot|salvage|cluster-reset|force-new-cluster", milder), advice
    if re.search(r"(?i)restore", last_resort):
        assert "loses every" in last_resort, advice


@pytest.mark.parametrize("deployment", ADVICE)
def test_a_refusal_gives_the_mildest_way_first(deployment):
    assert_mildest_first(ADVICE[deployment]())


@pytest.mark.parametrize("deployment", CONTAINERS)
def test_a_refusal_of_containers_gives_the_mildest_way_first(deployment, tmp_path):
    host = FakeSystemdHost(tmp_path)
    for number, labels in enumerate(CONTAINERS[deployment]):
        add_container(host, f"kv-{number}", labels)
    assert_mildest_first(error_on(host).problem.remedy)


def test_the_node_of_a_statefulset_gets_the_mildest_way_first(tmp_path):
    host = FakeSystemdHost(tmp_path)
    host.write({"/var/log/pods/shop_kv-0_1a-2b/etcd/0.log": "", "/var/lib/kubelet/pods/1a-2b/etc-hosts": ""})
    assert_mildest_first(error_on(host).problem.remedy)


def test_talos_gets_the_mildest_way_first():
    assert_mildest_first(advise_talos("192.0.2.1"))
