"""A rescue meets its targets on a few small members. `python -m tests.tail.rescue_accuracy` measures many."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.database_damage import KINDS
from tests.tail.rescue_accuracy import judge
from tests.tail.rescue_member import generate
from tests.tail.tail_cluster import Etcd


@pytest.mark.parametrize("number", range(3))
def test_etcd_serves_the_true_keys_after_a_rescue(etcds: list[Etcd], seed: str, number: int, tmp_path: Path) -> None:
    etcd = etcds[number % len(etcds)]
    if etcd.version.startswith("3.2."):
        pytest.skip("etcd 3.2 cannot list its leases")
    known = generate(etcd, tmp_path / "member", f"{seed}-{number}", objects=400)
    for kind in KINDS:
        trial = judge(etcd, known, kind, tmp_path)
        assert not trial.false_claims, kind
        assert not trial.missed_targets(kind), kind
