"""Run the fuzz targets on seeded mutations, without atheris. `REQUORUM_SEED` selects other mutations."""

from __future__ import annotations

import os
import random
import signal
import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.fuzz.mutations import Mutator
from tests.fuzz.targets import TARGETS

ROUNDS = {"bbolt": 100, "wal": 80, "snap": 500, "protobuf": 150, "inspect": 40, "rescue": 40}


@contextmanager
def limited(cpu_seconds: float = 5, memory: int = 32 << 20) -> Iterator[None]:
    before = signal.signal(signal.SIGPROF, lambda *_: pytest.fail("The input takes too long."))
    signal.setitimer(signal.ITIMER_PROF, cpu_seconds)
    tracemalloc.start()
    try:
        yield
        if tracemalloc.get_traced_memory()[1] > memory:
            pytest.fail("The input takes too much memory.")
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, before)
        tracemalloc.stop()


@pytest.mark.parametrize("name", TARGETS)
def test_mutations_are_read_or_refused(name: str, tmp_path: Path) -> None:
    target, rng = TARGETS[name], random.Random(os.environ.get("REQUORUM_SEED", "1"))
    assert target.read(target.seeds[0])
    outcomes = set()
    for _ in range(ROUNDS[name]):
        data = rng.choice((target.seeds[0], rng.choice(target.seeds)))
        for _ in range(rng.randint(1, 4)):
            data = target.mutate(Mutator(rng), data)
        if data in target.seeds:
            continue
        try:
            with limited():
                outcomes.add(target.read(data))
        except BaseException:
            (tmp_path / name).write_bytes(data)
            print(f"The input is in {tmp_path / name}.")
            raise
    assert outcomes == {True, False}, "Some mutations must get past the checksums, and some must be refused."


def test_limits_stop_a_hang_and_a_large_allocation() -> None:
    with pytest.raises(pytest.fail.Exception, match="long"), limited(cpu_seconds=0.01):
        any(one < 0 for one in range(1 << 25))
    with pytest.raises(pytest.fail.Exception, match="memory"), limited(memory=1000):
        bytearray(10_000)
