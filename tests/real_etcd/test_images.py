"""For every kind of load and damage, a real etcd starts with exactly the predicted keys. long_tail.py has more images."""

from pathlib import Path

from tests.real_etcd.tail_cluster import Etcd
from tests.real_etcd.tail_trials import list_predicted, verify_images

RARE = ("members", "received snapshot")


def test_a_sample_of_images(etcds: list[Etcd], seed: str, tmp_path: Path) -> None:
    tried = verify_images(etcds, seed, ("mixed", "plain"), 5 * len(etcds), tmp_path, per_cluster=4)
    assert any(trial.outcome.is_partial for trial in tried)
    assert len(list_predicted(tried)) > len(tried) / 3


def test_a_few_images_of_rare_loads(etcds: list[Etcd], seed: str, tmp_path: Path) -> None:
    """There are too few images to assert a ratio, but each load must yield at least one verified prediction."""
    tried = verify_images(etcds, seed, RARE, 4 * len(etcds), tmp_path, per_cluster=3)
    assert {trial.load for trial in list_predicted(tried)} == set(RARE)


def test_a_few_images_with_several_segments(etcds: list[Etcd], seed: str, tmp_path: Path) -> None:
    assert list_predicted(verify_images(etcds[-1:], seed, ("several segments",), 3, tmp_path, per_cluster=9))
