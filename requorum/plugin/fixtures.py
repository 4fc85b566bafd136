"""The fixtures of steps and checks, except for `host`, which conftest.py defines. Each class is imported on use."""

from __future__ import annotations

from pkgutil import resolve_name

import pytest

from requorum.plugin.state import current_run

OF_A_HOST = {
    "etcd": "requorum.hosts.recovery.fixtures.cluster:EtcdMember",
    "client": "requorum.hosts.recovery.fixtures.client_host:ClientHost",
    "former": "requorum.hosts.recovery.fixtures.baseline:HostBaseline",
}
"""The fixtures that are made from the run and a host's name, each with its class."""

OF_THE_RUN = {
    "cluster": "requorum.hosts.recovery.fixtures.cluster:Cluster",
    "former_clients": "requorum.hosts.recovery.fixtures.baseline:ClientBaselines",
    "authority": "requorum.hosts.procedures.registry:Authority",
    "v2": "requorum.hosts.procedures.registry:V2Store",
    "ansible": "requorum.hosts.clients.ansible.fixture:AnsibleGroup",
    "control_plane": "requorum.hosts.clients.kubernetes.fixture:ControlPlane",
    "flannel": "requorum.hosts.clients.flannel.fixture:FlannelHosts",
    "statefulset": "requorum.statefulset.fixture:StatefulSet",
    "servers": "requorum.k3s.api:Servers",
    "masters": "requorum.hosts.clients.openshift.fixture:Masters",
}
"""The fixtures that are made from the run alone."""


@pytest.fixture
def target(request: pytest.FixtureRequest) -> str:
    """The name of the step's host."""
    return str(request.param)


def _define(name: str, place: str) -> object:
    def of_a_host(request: pytest.FixtureRequest, target: str) -> object:
        return resolve_name(place)(current_run(request.config), target)

    def of_the_run(request: pytest.FixtureRequest) -> object:
        return resolve_name(place)(current_run(request.config))

    function = of_a_host if name in OF_A_HOST else of_the_run
    function.__doc__ = f"See `{place.replace(':', '.')}`."
    return pytest.fixture(function, name=name)


globals().update({name: _define(name, place) for name, place in (OF_A_HOST | OF_THE_RUN).items()})
