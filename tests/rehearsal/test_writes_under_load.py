"""Clients write before, during and after the loss and the recovery. Every write in the survivor's WAL must be kept."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, binaries, writer
from lab.spec import RELEASES
from requorum.etcd.versions import capabilities
from tests.rehearsal.client_load import LEASED, V2, Load
from tests.rehearsal.conftest import OWN_ETCD
from tests.rehearsal.power_loss import Pattern, lose, oracle, without_leader
from tests.rehearsal.runbook_runs import SEED, assert_outcome, chance, declared_lost, left_behind, run
from tests.rehearsal.v2_clients import served
from tests.tail.tail_cluster import Etcd

TRIALS = 10
Labs = Callable[..., Lab]


def has_v2() -> bool:
    """Return whether the etcd under test has the v2 API. All of Debian's versions have it."""
    return not OWN_ETCD or capabilities(Etcd(Path(binaries.directory(OWN_ETCD))).version).has_v2


@pytest.mark.parametrize(
    ("release", "number"),
    sorted(
        (pytest.param(RELEASES[n % 3], n, marks=pytest.mark.full) for n in range(TRIALS)),
        key=lambda one: one.values,
    ),
)
def test_all_hosts_lose_power_and_two_come_back_empty(labs: Labs, tmp_path: Path, release: str, number: int) -> None:
    lab = labs(release=release, v2=has_v2())
    rng = chance("power loss", number)
    lost = tuple(sorted(rng.sample([host.short for host in lab.hosts], 2)))
    recover_under_load(lab, Pattern(lost, "destroyed", all_lose_power=True, lagging=False), rng, tmp_path)


@pytest.mark.full
@pytest.mark.parametrize(("members", "number"), [(5 if n % 4 == 3 else 3, n) for n in range(TRIALS)])
def test_acknowledged_writes_in_the_survivors_wal_are_kept(
    labs: Labs, tmp_path: Path, members: int, number: int
) -> None:
    """Covers all kinds of loss: hosts that stay down, a survivor that keeps running, and a survivor that is behind."""
    lab = labs(members=members, v2=has_v2())
    rng = chance("load", number)
    recover_under_load(lab, Pattern.drawn(lab, rng), rng, tmp_path)


def recover_under_load(lab: Lab, pattern: Pattern, rng: random.Random, tmp_path: Path) -> None:
    with Load(lab, 6, rng) as load:
        load.wait_for(rng.randrange(100, 300))
        remaining = lose(lab, pattern, load)
        gone_at = time.monotonic()
        without_leader(lab, remaining)
        oracles = {host.name: oracle(lab, host, tmp_path) for host in remaining}
        lost = pattern.lost if pattern.how == "dead" else ()
        done = run(lab, inventory=declared_lost(lab, lost, tmp_path / "inventory.yaml"))
        says = ["Any write that reached only the lost members is lost. How many there were is unknown."]
        assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
        load.wait_for(30)
    survivor = str(done.summary["survivor"])
    expected = oracles[survivor]
    wanted = [host for host in lab.hosts if host.short not in lost]
    lab.wait_healthy(wanted, within=30)
    found = writer.read_all(lab, survivor)

    acknowledged = [one for one in load.sent if one.revision is not None and not one.key.startswith(LEASED)]
    before = [one for one in acknowledged if one.began < gone_at]
    promised = [one for one in before if one.key in expected.keys]
    after = [one for one in acknowledged if one.began >= gone_at]
    only_lost = len(before) - len(promised)
    print(
        f"\nseed {SEED}, {lab.record.spec.release}: {pattern.description}; {len(before)} acknowledged until the loss, of which "
        f"{only_lost} not in the WAL of {survivor}; {expected.tail} uncommitted WAL entries; {len(after)} acknowledged after it; "
        f"{done.seconds:.0f} s"
    )
    assert after, "the recovered cluster accepts writes"
    assert "is the v2 backup" not in done.flat, "the backup by etcdctl is usable"
    v2_writes = {one.key: one.value for one in [*promised, *after] if one.key.startswith(V2)}
    if lab.record.spec.v2:
        assert any(one.key.startswith(V2) for one in promised), "the survivor's WAL has v2 writes"
        for host in wanted:
            assert v2_writes.items() <= served(lab, host).items(), host
    for one in [*promised, *after]:
        if one.key.startswith(V2):
            continue
        stored = found.get(one.key.encode())
        assert stored is not None, f"{one} is lost"
        assert (stored.value.decode(), stored.mod_revision, stored.version) == (one.value, one.revision, 1), one

    # Every key must match the prediction at its revision, so no entry was applied twice or unexpectedly.
    client = lab.client(survivor)
    at_revision = client.read_all(revision=expected.prediction.revision)
    client.close()
    assert {k: (v.create_revision, v.mod_revision, v.version) for k, v in at_revision.items()} == {
        k: (v.created, v.changed, v.version) for k, v in expected.prediction.keys.items()
    }
    assert writer.differences(lab, wanted) == []
    if not lost:
        assert left_behind(lab) == []
