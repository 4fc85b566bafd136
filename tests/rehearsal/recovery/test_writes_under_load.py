"""Clients write before, during and after the loss and the recovery. Every write in the survivor's WAL must be kept."""

from pathlib import Path

from lab import binaries
from requorum.etcd.versions import capabilities
from tests.real_etcd.tail_cluster import Etcd
from tests.rehearsal.conftest import OWN_ETCD, Labs
from tests.rehearsal.helpers.loaded_recovery import recover_under_load
from tests.rehearsal.helpers.runbook_runs import chance


def has_v2() -> bool:
    """Return whether the etcd under test has the v2 API. All of Debian's versions have it."""
    return not OWN_ETCD or capabilities(Etcd(Path(binaries.directory(OWN_ETCD))).version).has_v2


def test_all_hosts_lose_power_and_two_come_back_empty(labs: Labs, tmp_path: Path) -> None:
    lab = labs(v2=has_v2())
    recover_under_load(lab, chance("power loss"), tmp_path)
