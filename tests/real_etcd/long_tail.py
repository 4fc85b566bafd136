"""The long forms of test_images.py and test_losses.py. Only `tox -e tail` runs this file, and it writes their tables."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.real_etcd.tail_cluster import Etcd
from tests.real_etcd.tail_logs import LOADS
from tests.real_etcd.tail_results import Results
from tests.real_etcd.tail_trials import list_predicted, verify_images, verify_losses

IMAGES = int(os.environ.get("REQUORUM_TAIL_IMAGES", "500"))
LOSSES = int(os.environ.get("REQUORUM_TAIL_LOSSES", "50"))
PAGE = Path(__file__).parents[2] / "reports/tail-results.md"


@pytest.fixture(scope="module")
def results(seed: str) -> Iterator[Results]:
    collected = Results(seed)
    yield collected
    if collected.tables:
        PAGE.write_text(collected.page(), encoding="utf-8")


def test_every_kind_of_load_and_image(etcds: list[Etcd], seed: str, tmp_path: Path, results: Results) -> None:
    tried = verify_images(etcds, seed, LOADS, IMAGES, tmp_path, per_cluster=15)
    assert len(list_predicted(tried)) > len(tried) / 3
    results.images(tried)


def test_etcd_alone_loses_acknowledged_writes_and_requorum_does_not(
    etcds: list[Etcd], seed: str, tmp_path: Path, results: Results
) -> None:
    losses = verify_losses(etcds, f"{seed}-whole", LOSSES, tmp_path)
    results.losses(losses)
    assert any(loss.stock for loss in losses), "etcd alone lost nothing, so the images do not model a power loss"
