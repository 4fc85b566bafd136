"""The fixtures of steps and checks, except for `host`, which conftest.py defines. Each class is imported on use."""

from pkgutil import resolve_name

import pytest

from requorum.plugin.deployments import OF_THE_RUN
from requorum.plugin.state import current_run


@pytest.fixture
def target(request: pytest.FixtureRequest) -> str:
    """The name of the step's host."""
    return str(request.param)


def _define(name: str, place: str) -> object:
    def create(request: pytest.FixtureRequest) -> object:
        return resolve_name(place)(current_run(request.config))

    create.__doc__ = f"See `{place.replace(':', '.')}`."
    return pytest.fixture(create, name=name)


globals().update({name: _define(name, place) for name, place in OF_THE_RUN.items()})
