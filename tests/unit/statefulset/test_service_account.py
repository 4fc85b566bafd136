"""In a pod, kubectl logs in with the ServiceAccount. The address in these tests is never contacted."""

from contextlib import closing

import pytest

from requorum.common.request import Request
from requorum.inventory import InventoryError
from requorum.remote import RemoteError
from requorum.statefulset import init
from requorum.statefulset.access import service_account
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.permissions import TO_CHECK, require_access
from requorum.statefulset.cluster import StatefulSetCluster
from tests.unit.statefulset.builders import PLAIN, TARGET, serving, survey, workload
from tests.unit.statefulset.fake_api import FakeApi
from tests.unit.statefulset.inventories import MINIMAL, read


@pytest.fixture(autouse=True)
def in_a_pod(tmp_path, monkeypatch):
    (tmp_path / "token").touch()
    monkeypatch.setattr(service_account, "TOKEN", tmp_path / "token")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "192.0.2.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "443")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)


@pytest.mark.parametrize(("mode", "login"), [("checks", "--kubeconfig=/dev/null"), ("recovery", "--context=prod")])
def test_a_check_does_without_the_context_but_a_recovery_does_not(mode, login, tmp_path):
    with closing(StatefulSetCluster.create_run(mode, Request(), read(MINIMAL), tmp_path)) as run:
        assert run.session.kubectl.target.kubectl == ["kubectl", login, "--namespace=shop"]
        assert "--context=prod" in run.inventory.target.command("get", "pods")


def test_a_kubeconfig_in_the_pod_is_used(monkeypatch):
    monkeypatch.setenv("KUBECONFIG", "/etc/other/config")
    assert service_account.prefer_service_account(TARGET) == TARGET


def test_an_inventory_for_a_pod_is_refused_elsewhere():
    target = read(MINIMAL.replace("context: prod", "service_account: true")).target
    kubectl = Kubectl(target, proxy=FakeApi(PLAIN))
    assert require_access(kubectl, TO_CHECK) == []
    service_account.TOKEN.unlink()
    with pytest.raises(RemoteError, match="automountServiceAccountToken"):
        require_access(kubectl, TO_CHECK)


def test_a_context_beside_the_service_account_is_rejected():
    with pytest.raises(InventoryError, match="service_account"):
        read(MINIMAL + "  service_account: true\n")


def access_from_pod(inventory, statefulset):
    target = service_account.prefer_service_account(read(inventory).target)
    return require_access(Kubectl(target, proxy=FakeApi(statefulset)), TO_CHECK)


@pytest.mark.parametrize("context", ["prod", None])
def test_the_inventory_from_init_works_only_in_pods_of_its_cluster(context, tmp_path, monkeypatch):
    monkeypatch.setattr(init, "read_server", lambda kubectl: "https://prod.invalid")
    monkeypatch.setattr(init, "require_access", lambda kubectl, needed: [])
    monkeypatch.setattr(init, "_survey", lambda kubectl, may_create_pods: survey(*map(serving, range(3))))
    init.init_statefulset("shop/etcd", context, "", "prod", tmp_path / "prod.yaml")
    inventory = (tmp_path / "prod.yaml").read_text()
    assert access_from_pod(inventory, PLAIN) == []
    with pytest.raises(RemoteError, match="another UID"):
        access_from_pod(inventory, workload(metadata={"uid": "staging"}))


def test_a_context_is_not_ignored_without_a_uid():
    with pytest.raises(RemoteError, match="no `uid`") as raised:
        access_from_pod(MINIMAL, PLAIN)
    assert "--context=prod" in raised.value.advice
