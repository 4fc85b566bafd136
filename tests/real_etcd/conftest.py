"""Fixtures for tests against real etcd versions on loopback. They need root, for the sandbox etcd's network namespace."""

import os
from pathlib import Path

import pytest

from lab import binaries
from tests.real_etcd.etcd_versions import SUITES, EtcdUnavailableError, get
from tests.real_etcd.tail_cluster import Etcd

SEED = os.environ.get("REQUORUM_SEED", "1")
OWN_ETCD = os.environ.get("REQUORUM_ETCD", "")
_missing = pytest.StashKey[list[str]]()


@pytest.fixture(scope="session")
def etcds(pytestconfig: pytest.Config) -> list[Etcd]:
    """Return the etcd of each available Debian release. Unavailable ones are listed at the end of the run.

    If REQUORUM_ETCD names a directory with etcd and etcdctl, only that version is used.
    """
    if os.geteuid() != 0:
        pytest.skip("needs root: the sandbox etcd runs in its own network namespace, as the owner of the data")
    if OWN_ETCD:
        return [Etcd(Path(binaries.directory(OWN_ETCD)))]
    found, missing = [], []
    for suite in SUITES:
        try:
            found.append(get(suite))
        except EtcdUnavailableError as error:
            missing.append(f"NOT TESTED: etcd of Debian {suite}: {error}")
    pytestconfig.stash[_missing] = missing
    if not found:
        pytest.skip("; ".join(missing))
    return found


@pytest.fixture(scope="session")
def seed() -> str:
    """The seed for all random choices."""
    return SEED


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    for line in config.stash.get(_missing, []):
        terminalreporter.write_line(line, yellow=True)
