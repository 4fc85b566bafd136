"""For every kind of load and damage, a real etcd starts with exactly the predicted keys."""

import os
from pathlib import Path

import pytest

from tests.real_etcd.tail_cluster import Etcd
from tests.real_etcd.tail_host import PREDICTED, UNLIKE
from tests.real_etcd.tail_logs import LOADS
from tests.real_etcd.tail_results import Results
from tests.real_etcd.tail_trials import Trial, trials

RARE = ("members", "received snapshot")
IMAGES = int(os.environ.get("REQUORUM_TAIL_IMAGES", "500"))


def run(
    etcds: list[Etcd], seed: str, loads: tuple[str, ...], count: int, folder: Path, per_cluster: int
) -> list[Trial]:
    """Run and print the trials. None may differ from its prediction."""
    found = []
    for one in trials(etcds, seed, loads, count, folder, per_cluster=per_cluster):
        print(one.description[:300], flush=True)
        found.append(one)
    unlike = [one.description for one in found if one.outcome.word == UNLIKE]
    assert unlike == []
    return found


def predicted(found: list[Trial]) -> list[Trial]:
    return [one for one in found if one.outcome.word == PREDICTED]


def test_a_sample_of_images(etcds: list[Etcd], seed: str, tmp_path: Path) -> None:
    found = run(etcds, seed, ("mixed", "plain"), 5 * len(etcds), tmp_path, 4)
    assert any(one.outcome.is_partial for one in found)
    assert len(predicted(found)) > len(found) / 3


def test_a_few_images_of_rare_loads(etcds: list[Etcd], seed: str, tmp_path: Path) -> None:
    """There are too few images to assert a ratio, but each load must yield at least one verified prediction."""
    found = run(etcds, seed, RARE, 4 * len(etcds), tmp_path, 3)
    assert {one.load for one in predicted(found)} == set(RARE)


@pytest.mark.on_request  # a long suite: tox -e tail
def test_every_kind_of_load_and_image(etcds: list[Etcd], seed: str, tmp_path: Path, results: Results) -> None:
    found = run(etcds, seed, LOADS, IMAGES, tmp_path, 15)
    assert len(predicted(found)) > len(found) / 3
    results.images(found)
