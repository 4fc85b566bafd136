"""Load Requorum's plugin and define the `host` fixture.

The fixture has to be here. Anywhere else, testinfra's own `host` takes precedence, and that is the control node.
"""

import pytest

from requorum.common.imports import quick_imports
lazy from requorum.plugin.cluster import cluster_of
lazy from requorum.plugin.state import current_run
lazy from requorum.remote.testinfra import TestinfraHost

with quick_imports():
    import requorum.plugin.hooks  # noqa: F401

pytest_plugins = ("requorum.plugin.hooks",)


@pytest.fixture
def host(request: pytest.FixtureRequest, target: str) -> TestinfraHost:
    """Return the step's host, or its member's pod, as a testinfra host."""
    run = current_run(request.config)
    made: TestinfraHost = cluster_of(run).host_type(run, target)
    return made
