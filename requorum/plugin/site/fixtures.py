"""The fixtures that every site test has. They take precedence over those of plugins, including testinfra's `host`."""

from __future__ import annotations

import pytest

from requorum.hosts.facts.host import UnreachableHost
from requorum.hosts.facts.without_member import NO_MEMBER, HostWithoutMember
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.joins.emptied import add_learned_joiners
from requorum.plugin.state import run_of
from requorum.plugin.steps.step import skip

HOST_PARAMETER = "requorum_host"
"""The parameter that carries a site test's host. Its name leaves `target` free for the site's own parameters."""


# These have module scope, like testinfra's `host`, so that a site's fixtures of that scope can use them.
@pytest.fixture(scope="module", autouse=True)
def requorum_host(request: pytest.FixtureRequest) -> str:
    """The name of the test's host. The test is skipped if the survey did not reach it."""
    name = str(request.param)
    run = run_of(request.config)
    add_learned_joiners(run)
    surveyed = run.all_hosts.get(name)
    if isinstance(surveyed, HostWithoutMember):
        skip(f"{name} {NO_MEMBER}: {surveyed.reason}")
    if isinstance(surveyed, UnreachableHost):
        skip(f"{name} is unreachable{'' if surveyed.is_local else ' over SSH'}: {surveyed.reason}")
    return name


@pytest.fixture(scope="module")
def target(requorum_host: str) -> str:
    """The name of the test's host."""
    return requorum_host


@pytest.fixture(scope="module")
def host(request: pytest.FixtureRequest, requorum_host: str) -> Host:
    """The test's host as a testinfra host, with `facts` and `etcd`."""
    return Host(run_of(request.config), requorum_host)
