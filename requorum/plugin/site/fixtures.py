"""The fixtures that every site test has. They take precedence over those of plugins, including testinfra's `host`."""

import pytest

from requorum.audit.integrity.seal import REPORT
from requorum.plugin.cluster import cluster_of
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.site.memory import Memory
from requorum.plugin.site.outcome import Outcome
from requorum.plugin.state import current_run
from requorum.plugin.steps.step import skip
from requorum.remote.testinfra import TestinfraHost

HOST_PARAMETER = "requorum_host"
"""The parameter that carries a site test's host. Its name leaves `target` free for the site's own parameters."""


# These have module scope, like testinfra's `host`, so that a site's fixtures of that scope can use them.
@pytest.fixture(scope="module", autouse=True)
def requorum_host(request: pytest.FixtureRequest) -> str:
    """The name of the test's host. The test is skipped if the survey did not reach it."""
    name = str(request.param)
    run = current_run(request.config)
    reason = hooks_of(run).prepare_site_test(name)
    if reason and run.has_only_pending_steps:
        pytest.fail(reason)  # A skip would close the step.
    if reason:
        skip(reason)
    return name


@pytest.fixture(scope="module")
def target(requorum_host: str) -> str:
    """The name of the test's host."""
    return requorum_host


@pytest.fixture(scope="module")
def host(request: pytest.FixtureRequest, requorum_host: str) -> TestinfraHost:
    """The test's host as a testinfra host, with `facts` and `etcd`."""
    run = current_run(request.config)
    made: TestinfraHost = cluster_of(run).host_type(run, requorum_host)
    return made


@pytest.fixture(scope="session")
def memory(request: pytest.FixtureRequest) -> Memory:
    """The values that all site steps and all runs of the recovery share."""
    return Memory(current_run(request.config))


@pytest.fixture(scope="session")
def outcome(request: pytest.FixtureRequest) -> Outcome:
    """How the run has ended. In a plan, a check of the preconditions or a trial, its result only names that."""
    run = current_run(request.config)
    result = "trial" if run.request.run_step and run.changes else run.mode
    return run.local_state.get(Outcome) or Outcome(result, run.folder / REPORT, run.request.reason)
