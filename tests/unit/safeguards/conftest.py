"""Setup shared by the tests of the safeguards."""

import pytest

from tests.unit.safeguards.fake_k3s import FakeK3s, SharedServers


@pytest.fixture(scope="session")
def _shared_servers(tmp_path_factory):
    return SharedServers(tmp_path_factory.mktemp("servers"))


@pytest.fixture(autouse=True)
def _share_servers(_shared_servers, monkeypatch):
    """No test in this folder changes the files of a k3s server."""
    monkeypatch.setattr(FakeK3s, "shared", _shared_servers)
