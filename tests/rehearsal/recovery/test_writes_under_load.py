"""Clients write before, during and after the loss and the recovery. Every write in the survivor's WAL must be kept."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, binaries
from lab.spec import RELEASES
from requorum.etcd.versions import capabilities
from tests.real_etcd.tail_cluster import Etcd
from tests.rehearsal.conftest import OWN_ETCD
from tests.rehearsal.helpers.loaded_recovery import recover_under_load
from tests.rehearsal.helpers.power_loss import Pattern
from tests.rehearsal.helpers.runbook_runs import chance

TRIALS = 10
Labs = Callable[..., Lab]


def has_v2() -> bool:
    """Return whether the etcd under test has the v2 API. All of Debian's versions have it."""
    return not OWN_ETCD or capabilities(Etcd(Path(binaries.directory(OWN_ETCD))).version).has_v2


@pytest.mark.parametrize(("release", "number"), sorted((RELEASES[n % 3], n) for n in range(TRIALS)))
def test_all_hosts_lose_power_and_two_come_back_empty(labs: Labs, tmp_path: Path, release: str, number: int) -> None:
    lab = labs(release=release, v2=has_v2())
    rng = chance("power loss", number)
    lost = tuple(sorted(rng.sample([host.short for host in lab.hosts], 2)))
    recover_under_load(lab, Pattern(lost, "destroyed", all_lose_power=True, lagging=False), rng, tmp_path)


@pytest.mark.parametrize(("members", "number"), [(5 if n % 4 == 3 else 3, n) for n in range(TRIALS)])
def test_acknowledged_writes_in_the_survivors_wal_are_kept(
    labs: Labs, tmp_path: Path, members: int, number: int
) -> None:
    """Covers all kinds of loss: hosts that stay down, a survivor that keeps running, and a survivor that is behind."""
    lab = labs(members=members, v2=has_v2())
    rng = chance("load", number)
    recover_under_load(lab, Pattern.drawn(lab, rng), rng, tmp_path)
