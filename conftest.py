"""Load Requorum's plugin and define the `host` fixture.

The fixture has to be here. Anywhere else, testinfra's own `host` takes precedence, and that is the control node.
"""

from __future__ import annotations

import pytest

from requorum.cli.startup import quick_imports

with quick_imports():
    import requorum.api
    import requorum.plugin.hooks  # noqa: F401
    from requorum.engine.host import Host
    from requorum.plugin.state import run_of

pytest_plugins = ("requorum.plugin.hooks",)


@pytest.fixture
def host(request: pytest.FixtureRequest, target: str) -> Host:
    """Return the step's host as a testinfra host, with `facts` and `etcd`."""
    return Host(run_of(request.config), target)
