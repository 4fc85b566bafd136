"""A host on which `docker compose down` has left only the project's files."""

import re

import pytest

from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import error_on
from tests.unit.local_shell import stand_in


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> FakeSystemdHost:
    host = FakeSystemdHost(tmp_path_factory.mktemp("host"))
    stand_in(host.root / "fakes", "docker", "exit 1")
    host.write({"/var/lib/docker/containers/.keep": ""})
    host.write({"/srv/web/compose.yaml": "services:\n  web:\n    image: nginx  # uses etcd\n"})
    return host


def test_the_project_is_named_and_nothing_else_is_advised(host: FakeSystemdHost) -> None:
    host.write({"/srv/shop/docker-compose.yml": "services:\n  kv:\n    image: registry.invalid/etcd:3.5\n"})
    problem = error_on(host).problem
    assert problem.summary.endswith("Compose defines it in /srv/shop/docker-compose.yml.")
    assert "docker compose up --no-start" in problem.remedy
    assert not re.search("kubeadm|--lost|unit", problem.remedy)


def test_a_host_without_kubernetes_gets_no_advice_for_kubeadm(host: FakeSystemdHost) -> None:
    problem = error_on(host).problem
    assert problem.code == "etcd-not-found"
    assert "kubeadm" not in problem.remedy
