"""Every deployment, with its fake."""

from functools import partial
from typing import get_args, get_type_hints

import pytest

from requorum.hosts.launchers.containers.pod_profile import PodProfile
from requorum.hosts.runtimes.registry import RUNTIMES
from requorum.plugin.deployments import IMPLEMENTATIONS
from tests.unit.safeguards.fake_hosts import FakeHosts
from tests.unit.safeguards.fake_k3s import FakeK3s
from tests.unit.safeguards.fake_statefulset import FakeStatefulSet
from tests.unit.safeguards.launchers import LAUNCHERS

POD_PROFILES = get_args(get_type_hints(PodProfile)["name"])
DEPLOYMENTS = sorted({*RUNTIMES, *POD_PROFILES, *IMPLEMENTATIONS} - {"hosts"})
FAKES = {runtime: partial(FakeHosts, runtime) for runtime in LAUNCHERS} | {
    "statefulset": FakeStatefulSet,
    "k3s": FakeK3s,
}
COMPARED = ("service", "statefulset", "k3s")
"""Each has its own diagnosis."""
FURTHER_RUNTIMES = tuple(deployment for deployment in DEPLOYMENTS if deployment not in COMPARED)
"""These runtimes of hosts share the diagnosis of `service`."""


def sample_deployments(number: int) -> tuple[str, ...]:
    """Return the deployments for a numbered case that does not depend on the runtime. The further ones take turns."""
    return (*COMPARED, FURTHER_RUNTIMES[number % len(FURTHER_RUNTIMES)])


def list_marks(deployment: str) -> list[pytest.MarkDecorator]:
    """Return the marks of a test that is repeated for the runtimes. Plain `tox` leaves out the further ones."""
    return [pytest.mark.slow] if deployment in FURTHER_RUNTIMES else []
