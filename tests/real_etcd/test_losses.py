"""After a power loss under load, every acknowledged write in the survivor's WAL is preserved."""

import os
from pathlib import Path

import pytest

from tests.real_etcd.tail_cluster import Etcd
from tests.real_etcd.tail_results import Results
from tests.real_etcd.tail_trials import Loss, lose

LOSSES = int(os.environ.get("REQUORUM_TAIL_LOSSES", "50"))


def run(etcds: list[Etcd], seed: str, count: int, folder: Path) -> list[Loss]:
    found = []
    for number in range(count):
        one = lose(etcds[number % len(etcds)], f"{seed}-{number}", folder / str(number), join=number % 5 == 0)
        print(one.description, flush=True)
        found.append(one)
    assert [one.description for one in found if one.wrong or one.ours] == []
    return found


def test_a_sample_of_power_losses(etcds: list[Etcd], seed: str, tmp_path: Path) -> None:
    run(etcds, seed, len(etcds), tmp_path)


@pytest.mark.on_request  # a long suite: tox -e tail
def test_etcd_alone_loses_acknowledged_writes_and_requorum_does_not(
    etcds: list[Etcd], seed: str, tmp_path: Path, results: Results
) -> None:
    found = run(etcds, f"{seed}-whole", LOSSES, tmp_path)
    results.losses(found)
    assert any(one.stock for one in found), "etcd alone lost nothing, so the images do not model a power loss"
