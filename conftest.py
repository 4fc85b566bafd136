"""Load Requorum's plugin and define the `host` fixture.

The fixture has to be here. Anywhere else, testinfra's own `host` takes precedence, and that is the control node.
"""

from __future__ import annotations

import pytest
import testinfra.host

from requorum.plugin.state import run_of
from requorum.remote import testinfra_host

pytest_plugins = ("requorum.plugin.hooks",)


@pytest.fixture
def host(request: pytest.FixtureRequest, target: str) -> testinfra.host.Host:
    """Return the step's host as a testinfra host that uses Requorum's SSH connection."""
    return testinfra_host(run_of(request.config).remotes[target])
