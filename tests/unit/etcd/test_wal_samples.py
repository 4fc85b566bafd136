"""`Samples` behaves like a dict, in whatever order the WAL supplies its entries."""

import pickle
import random

import pytest

from requorum.etcd.storage.bootstrap import Samples


@pytest.mark.parametrize("seed", range(5))
def test_behaves_like_a_dict(seed: int) -> None:
    rng = random.Random(seed)
    found, expected = Samples(), {}
    at = 0
    for _ in range(400):
        # Indexes mostly rise. They go back when a new leader overwrites entries, and jump after a received snapshot.
        at = rng.choice((at + 1, at + 1, at + 1, max(0, at - rng.randrange(9)), rng.randrange(1 << 64)))
        at %= 1 << 64
        found[at] = expected[at] = (rng.randrange(1 << 64), rng.randrange(1 << 32))
    assert found == expected
    assert expected == found
    assert len(found) == len(expected)
    assert [*found] == sorted(expected)
    assert found.keys() & {at, -1} == {at}
    assert pickle.loads(pickle.dumps(found)) == expected
    del found[at]
    assert at not in found
    with pytest.raises(KeyError):
        del found[at]
