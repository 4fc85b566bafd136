"""Split a member's keys into pages of a bounded size in bytes, and read them one page at a time.

`--limit` cannot do that. It counts keys, although etcd loads every value even for `--keys-only`. And for each request
etcd walks the whole remaining range, so the time grows with the square of the number of keys. A page therefore has both a
start and an end. These bounds come from a sample of the database file, in which each key's chance grows with its size.
Any bounds cover all keys, so a poor sample can make a page larger, but cannot hide a difference.
"""

import base64
from collections.abc import Iterable

from requorum.common.shell import assign, call, shell_script

SMALLEST_PAGE, LARGEST_PAGE = 1 << 19, 8 << 20
_PAGES, _SAMPLES_PER_PAGE = 128, 8

PAGES = shell_script("hosts/facts/state/key_pages.sh")
"""Defines the shell function `pages REVISION`. It needs `ctl`, `set -o pipefail`, and `encode_bounds` on standard input."""


def page_bytes(size: int) -> int:
    """Return the size of a page for a database of this size. etcd needs a few times that to answer."""
    return min(LARGEST_PAGE, max(SMALLEST_PAGE, size // _PAGES))


def sample_command(database: str) -> str:
    """Return the command that samples the keys in a database file, for `parse_bounds`. etcd may be writing to the file."""
    return (
        "#: sample the keys in the database, to read them in pages\n"
        + "export LC_ALL=C\nset -o pipefail\n"
        + assign(page_count=_PAGES, samples_per_page=_SAMPLES_PER_PAGE)
        + assign(smallest_page=SMALLEST_PAGE, largest_page=LARGEST_PAGE)
        + shell_script("hosts/facts/state/key_samples.sh")
        + call("print_key_samples", database)
    )


def parse_bounds(output: str) -> list[bytes]:
    """Return the keys at which pages begin, in order. Raises ValueError if the output is malformed."""
    samples = sorted(base64.b64decode(output, validate=True).replace(b"\x10", b"\0").split(b"\n")[:-1])
    return sorted(set(samples[_SAMPLES_PER_PAGE::_SAMPLES_PER_PAGE]))


def encode_bounds(bounds: Iterable[bytes]) -> bytes:
    """Return the input of `pages`. Bounds are keys, so they must not be part of a command, which the journal records."""
    ordered = sorted({b"\x01", *bounds} - {b"", b"\0"})
    return b"".join(b"".join(b"\\x%02x" % byte for byte in bound) + b"\n" for bound in ordered)
