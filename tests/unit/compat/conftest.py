"""The fixture for the tests of what the releases have stored in a lab."""

from pathlib import Path

import pytest

from tests.releases import RELEASES
from tests.unit.compat.recordings import Recording, unpack


@pytest.fixture(params=RELEASES)
def recording(request: pytest.FixtureRequest, tmp_path: Path) -> Recording:
    return unpack(request.param, tmp_path)
