"""The fixtures of steps and checks, except for `host`, which conftest.py defines."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from requorum.engine.fixtures.baseline import ClientBaselines, HostBaseline
from requorum.engine.fixtures.client_host import ClientHost
from requorum.engine.fixtures.cluster import Cluster, EtcdMember
from requorum.plugin.state import run_of
from requorum.procedures.registry import Authority, V2Store

if TYPE_CHECKING:  # Only a run that has a platform imports it.
    from requorum.platforms.ansible.fixture import AnsibleGroup
    from requorum.platforms.flannel.fixture import FlannelHosts
    from requorum.platforms.kubernetes.fixture import ControlPlane
    from requorum.platforms.openshift.fixture import Masters


@pytest.fixture
def target(request: pytest.FixtureRequest) -> str:
    """The name of the step's host."""
    return str(request.param)


@pytest.fixture
def etcd(request: pytest.FixtureRequest, target: str) -> EtcdMember:
    """The etcd member on the step's host."""
    return EtcdMember(run_of(request.config), target)


@pytest.fixture
def client(request: pytest.FixtureRequest, target: str) -> ClientHost:
    """The step's host as a client of etcd."""
    return ClientHost(run_of(request.config), target)


@pytest.fixture
def former(request: pytest.FixtureRequest, target: str) -> HostBaseline:
    """The step's host as it was before the recovery that is being rolled back."""
    return HostBaseline(run_of(request.config), target)


@pytest.fixture
def former_clients(request: pytest.FixtureRequest) -> ClientBaselines:
    """The client-only hosts as they were before the recovery that is being rolled back."""
    return ClientBaselines(run_of(request.config))


@pytest.fixture
def ansible(request: pytest.FixtureRequest) -> AnsibleGroup:
    """The [etcd] group of the operator's Ansible inventory."""
    from requorum.platforms.ansible.fixture import AnsibleGroup

    return AnsibleGroup(run_of(request.config))


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Cluster:
    """The cluster as a whole."""
    return Cluster(run_of(request.config))


@pytest.fixture
def v2(request: pytest.FixtureRequest) -> V2Store:
    """The cluster's v2 keys and their backup."""
    return V2Store(run_of(request.config))


@pytest.fixture
def authority(request: pytest.FixtureRequest) -> Authority:
    """The CA, and the certificates of joining hosts."""
    return Authority(run_of(request.config))


@pytest.fixture
def masters(request: pytest.FixtureRequest) -> Masters:
    """The OpenShift masters that use this etcd."""
    from requorum.platforms.openshift.fixture import Masters

    return Masters(run_of(request.config))


@pytest.fixture
def control_plane(request: pytest.FixtureRequest) -> ControlPlane:
    """The Kubernetes API servers, controller managers and schedulers that use this etcd."""
    from requorum.platforms.kubernetes.fixture import ControlPlane

    return ControlPlane(run_of(request.config))


@pytest.fixture
def flannel(request: pytest.FixtureRequest) -> FlannelHosts:
    """Flannel on the hosts that have it."""
    from requorum.platforms.flannel.fixture import FlannelHosts

    return FlannelHosts(run_of(request.config))
