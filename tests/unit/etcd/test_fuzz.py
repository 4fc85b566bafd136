"""Run the fuzz targets on seeded mutations, without atheris. `REQUORUM_SEED` selects other mutations."""

import os
import random
import resource
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.fuzz.mutations import Mutator
from tests.fuzz.targets import TARGETS

pytestmark = pytest.mark.slow

ROUNDS = {"bbolt": 200, "wal": 150, "snap": 500, "protobuf": 400, "inspect": 80, "rescue": 100}


@contextmanager
def limited(cpu_seconds: float = 5, memory: int = 128 << 20) -> Iterator[None]:
    """Fail after some CPU time, and raise MemoryError if the process grows by more than `memory` bytes."""
    before = signal.signal(signal.SIGPROF, lambda *_: pytest.fail("The input takes too long."))
    signal.setitimer(signal.ITIMER_PROF, cpu_seconds)
    used = int(Path("/proc/self/statm").read_text().split()[5]) * resource.getpagesize()
    limits = resource.getrlimit(resource.RLIMIT_DATA)
    resource.setrlimit(resource.RLIMIT_DATA, (used + memory, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_DATA, limits)
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, before)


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
    with pytest.raises(MemoryError), limited():
        bytes(1 << 30)
