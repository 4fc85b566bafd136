"""The fixtures of steps and checks, except for `host`, which conftest.py defines. Each class is imported on use."""

from __future__ import annotations

from pkgutil import resolve_name

import pytest

from requorum.plugin.deployments import OF_A_HOST, OF_THE_RUN
from requorum.plugin.state import current_run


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
