"""The gzip framing of an archive that is not compressed."""

import gzip
import hashlib
import io
import random
import subprocess

import pytest

from requorum.hosts.changes.archive import ArchiveWriter


@pytest.mark.parametrize("sizes", [(), (1,), (65_534, 65_535, 0, 65_536, 2 * 65_535), (4 << 20, 7)])
def test_gzip_reads_back_what_was_stored(sizes: tuple[int, ...]) -> None:
    blocks, file = [random.Random(size).randbytes(size) for size in sizes], io.BytesIO()
    writer = ArchiveWriter(file, is_compressed=False)
    for block in blocks:
        writer.write(block)
    writer.finish()
    digest, stored = writer.seal(), file.getvalue()
    assert digest == hashlib.sha256(stored).hexdigest()
    unpacked = subprocess.run(["gzip", "-d"], input=stored, capture_output=True, check=True).stdout
    assert unpacked == gzip.decompress(stored) == b"".join(blocks)
