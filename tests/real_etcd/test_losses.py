"""After a power loss under load, every acknowledged write in the survivor's WAL is preserved. long_tail.py has more losses."""

from pathlib import Path

from tests.real_etcd.tail_cluster import Etcd
from tests.real_etcd.tail_trials import verify_losses


def test_a_sample_of_power_losses(etcds: list[Etcd], seed: str, tmp_path: Path) -> None:
    verify_losses(etcds, seed, len(etcds), tmp_path)
