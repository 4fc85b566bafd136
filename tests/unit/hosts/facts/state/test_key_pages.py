"""The sample of a database file from which the bounds of the pages come."""

import subprocess

from requorum.hosts.facts.state import key_pages


def record(key, size):
    """Return an mvccpb.KeyValue of `size` bytes, with padding in place of a value."""
    return (b"\n" + bytes([len(key)]) + key + b"\x10\x02\x18\x02\x20\x01").ljust(size, b"v")


def test_a_key_is_sampled_by_its_size_wherever_it_is_in_a_block(tmp_path):
    """Each 4 kB block has a header, a large record and a small one. The next header counts as part of the small one."""
    blocks = 4000
    database = tmp_path / "db"
    database.write_bytes(
        b"".join(bytes(16) + record(b"large/%05d" % n, 4000) + record(b"small/%05d" % n, 80) for n in range(blocks))
    )

    output = subprocess.check_output(["bash", "-c", key_pages.sample_command(str(database))], text=True)

    starts = [int(key[6:]) for key in key_pages.parse_bounds(output) if key.startswith(b"large/")]
    sizes = [4000 * (end - start) for start, end in zip([0, *starts], [*starts, blocks], strict=True)]
    assert max(sizes) < 1.25 * key_pages.SMALLEST_PAGE
