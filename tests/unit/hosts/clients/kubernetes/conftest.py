"""The fake control plane host, as a fixture."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.unit.hosts.clients.kubernetes.hosts import FakeHost


@pytest.fixture
def node(tmp_path: Path) -> Iterator[FakeHost]:
    host = FakeHost.create(tmp_path)
    yield host
    host.end()
