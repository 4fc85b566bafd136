"""A known record can be taken off the end of etcd's hash. tests/real_etcd/test_bump_hashes.py uses that with real etcd."""

import random

from requorum.etcd.storage.wal.segment import crc32c
from requorum.hosts.survey.comparisons.revision_hash import crc32c_before


def test_it_undoes_crc32c() -> None:
    generator = random.Random(1)
    for length in range(100):
        before, data = generator.getrandbits(32), generator.randbytes(length)
        assert crc32c_before(data, crc32c(data, before)) == before
