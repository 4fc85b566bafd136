"""The fixture for the rehearsals that run the last release."""

from pathlib import Path

import pytest

from tests.rehearsal.helpers.released_runs import Release
from tests.releases import LAST


@pytest.fixture(params=[LAST])
def release(request: pytest.FixtureRequest, tmp_path: Path) -> Release:
    """The release is part of the test's ID, so that no result for an earlier one counts."""
    return Release(request.param, tmp_path)
