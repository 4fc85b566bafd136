"""Clients write before, during and after the loss and the recovery: what the survivor's own log holds is all there."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, writer
from lab.spec import RELEASES
from tests.rehearsal.client_load import LEASED, V2, Load
from tests.rehearsal.power_loss import Pattern, lose, oracle, without_leader
from tests.rehearsal.runbook_runs import SEED, assert_told, chance, declared_lost, left_behind, run
from tests.rehearsal.v2_clients import served

TRIALS = 10
SAMPLE = (1,)
"""The power losses that CI runs."""
Labs = Callable[..., Lab]


@pytest.mark.parametrize(
    ("release", "number"),
    sorted(
        (pytest.param(RELEASES[n % 3], n, marks=() if n in SAMPLE else pytest.mark.full) for n in range(TRIALS)),
        key=lambda one: one.values,
    ),
)
def test_all_hosts_lose_power_and_two_come_back_empty(labs: Labs, tmp_path: Path, release: str, number: int) -> None:
    lab = labs(release=release, v2=True)
    drawn = chance("power loss", number)
    lost = tuple(sorted(drawn.sample([host.short for host in lab.hosts], 2)))
    recover_under_load(lab, Pattern(lost, "destroyed", all_lose_power=True, lagging=False), drawn, tmp_path)


@pytest.mark.full
@pytest.mark.parametrize(("members", "number"), [(5 if n % 4 == 3 else 3, n) for n in range(TRIALS)])
def test_acknowledged_writes_of_the_survivors_log_are_there(
    labs: Labs, tmp_path: Path, members: int, number: int
) -> None:
    """Losses of every kind: hosts that stay down, a survivor that keeps running, a survivor that lags."""
    lab = labs(members=members, v2=True)
    drawn = chance("load", number)
    recover_under_load(lab, Pattern.drawn(lab, drawn), drawn, tmp_path)


def recover_under_load(lab: Lab, pattern: Pattern, drawn: random.Random, tmp_path: Path) -> None:
    with Load(lab, 6, drawn) as load:
        load.wait_for(drawn.randrange(100, 300))
        remaining = lose(lab, pattern, load)
        gone_at = time.monotonic()
        without_leader(lab, remaining)
        held = {host.name: oracle(lab, host, tmp_path) for host in remaining}
        lost = pattern.lost if pattern.how == "dead" else ()
        done = run(lab, inventory=declared_lost(lab, lost, tmp_path / "inventory.yaml"))
        says = ["Any write that reached only the lost members is lost. How many there were is unknown."]
        assert_told(done, exit=0, outcome="recovered", verdict="lost", says=says)
        load.wait_for(30)
    survivor = str(done.summary["survivor"])
    its = held[survivor]
    wanted = [host for host in lab.hosts if host.short not in lost]
    lab.wait_healthy(wanted, within=30)
    found = writer.read_all(lab, survivor)

    acknowledged = [one for one in load.sent if one.revision is not None and not one.key.startswith(LEASED)]
    before = [one for one in acknowledged if one.began < gone_at]
    promised = [one for one in before if one.key in its.keys]
    after = [one for one in acknowledged if one.began >= gone_at]
    only_lost = len(before) - len(promised)
    print(
        f"\nseed {SEED}, {lab.record.spec.release}: {pattern.description}; {len(before)} acknowledged until the loss, of which "
        f"{only_lost} in no log of {survivor}; {its.tail} entries in its tail; {len(after)} acknowledged after it; "
        f"{done.seconds:.0f} s"
    )
    assert after, "the recovered cluster takes writes"
    assert "is the v2 backup" not in done.flat, "the backup by etcdctl is usable"
    v2_writes = {one.key: one.value for one in [*promised, *after] if one.key.startswith(V2)}
    assert any(one.key.startswith(V2) for one in promised), "the survivor's WAL has v2 writes"
    for host in wanted:
        assert v2_writes.items() <= served(lab, host).items(), host
    for one in [*promised, *after]:
        if one.key.startswith(V2):
            continue
        there = found.get(one.key.encode())
        assert there is not None, f"{one} is lost"
        assert (there.value.decode(), there.mod_revision, there.version) == (one.value, one.revision, 1), one

    # No entry twice, nothing that was not foreseen: at the revision of the prediction every key is as predicted.
    client = lab.client(survivor)
    then = client.read_all(revision=its.prediction.revision)
    client.close()
    assert {k: (v.create_revision, v.mod_revision, v.version) for k, v in then.items()} == {
        k: (v.created, v.changed, v.version) for k, v in its.prediction.keys.items()
    }
    assert writer.differences(lab, wanted) == []
    if not lost:
        assert left_behind(lab) == []
