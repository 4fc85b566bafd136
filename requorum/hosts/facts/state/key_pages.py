"""Split a member's keys into pages of a bounded size in bytes, and read them one page at a time.

`--limit` cannot do that. It counts keys, although etcd loads every value even for `--keys-only`. And for each request
etcd walks the whole remaining range, so the time grows with the square of the number of keys. A page therefore has both a
start and an end. These bounds come from a sample of the database file, in which each key's chance grows with its size.
Any bounds cover all keys, so a poor sample can make a page larger, but cannot hide a difference.
"""

from __future__ import annotations

import base64
import shlex
from collections.abc import Iterable

SMALLEST_PAGE, LARGEST_PAGE = 1 << 19, 8 << 20
_PAGES, _SAMPLES_PER_PAGE = 128, 8

# The database file consists of 4 kB blocks. If the distance between samples were a multiple of that, every sample would
# hit a block header. So the distance is shortened by 38 % of a block, which spreads the samples evenly within the blocks.
_BLOCK, _SHORT_BY = 4096, 1565

# A record is 0x0a, the key's length, the key, 0x10, create_revision, 0x18, mod_revision, 0x20 and so on (mvccpb.KeyValue).
# So it begins a line, and any number in it may end that line.
_RECORD = r"^.[^\x10]{1,2000}(?=\x10[\x80-\xff]*(?:$|[\x01-\x7f]\x18[\x80-\xff]*(?:$|[\x01-\x7f]\x20)))"
_SAMPLE = r"""
  function weigh(end) { for (; due < end; due += stride) if (key != "") print key }
  BEGIN { for (i = 1; i < 256; i++) code[sprintf("%c", i)] = i }
  {
    colon = index($0, ":"); text = substr($0, colon + 1); n = length(text); first = code[substr(text, 1, 1)]
    if (first == n - 1) text = substr(text, 2)
    else if (first > 127 && first - 128 + 128 * code[substr(text, 2, 1)] == n - 2) text = substr(text, 3)
    else if (n != 10) next  # a length of 10 is itself a line break
    weigh(substr($0, 1, colon - 1) + 0); key = text
  }
  END { weigh(size) }"""

PAGES = r"""
pages() {  # prints every key and value at revision $1, without the headers, which identify the member. Reads the bounds.
  local from='\x00' to start end
  while IFS= read -r to || to=; do
    if [[ $from$to == '\x00\x01' ]]; then first_page "$1" < /dev/null
    elif [[ $from$to == *'\x00'* ]]; then  # an argument cannot contain NUL, but a transaction can
      printf '\nget --rev=%s -- "%s" "%s"\n\n\n' "$1" "$from" "${to:-\x00}" | ctl txn -w json | skip_headers 2
    else
      printf -v start %b "$from"; printf -v end %b "$to"
      if [ -n "$to" ]; then ctl get --rev="$1" -w json -- "$start" "$end"
      else ctl get --rev="$1" --from-key -w json -- "$start"; fi < /dev/null | skip_headers 1
    fi || return
    [ -n "$to" ] || return 0
    from=$to
  done
}
first_page() {  # the keys that begin with NUL, without a transaction: older releases refuse any at the quota
  local all rest count='"count":([0-9]+)'
  all=$(ctl get --rev="$1" --keys-only --limit=1 --prefix -w json '') || return
  [[ $all == *'"key":"A'[ABCDEFGHIJKLMNOP]* ]] || { echo; return; }  # in base64
  rest=$(ctl get --rev="$1" --keys-only --limit=1 --from-key -w json $'\x01') || return
  [[ $rest =~ $count ]] && rest=${BASH_REMATCH[1]} || rest=0
  [[ $all =~ $count ]] && all=${BASH_REMATCH[1]} || return
  ctl get --rev="$1" --limit=$((all > rest ? all - rest : 1)) --prefix -w json '' | skip_headers 1
}
skip_headers() { local left; for ((left = $1; left > 0; left--)); do read -rd '}' _ || return; done; cat; }
"""
"""Defines the shell function `pages REVISION`. It needs `ctl`, `set -o pipefail`, and `encode_bounds` on standard input."""


def page_bytes(size: int) -> int:
    """Return the size of a page for a database of this size. etcd needs a few times that to answer."""
    return min(LARGEST_PAGE, max(SMALLEST_PAGE, size // _PAGES))


def sample_command(database: str) -> str:
    """Return the command that samples the keys in a database file, for `parse_bounds`. etcd may be writing to the file."""
    share = f"size / {_PAGES} < {SMALLEST_PAGE} ? {SMALLEST_PAGE} : size / {_PAGES}"
    return f"""#: sample the keys in the database, to read them in pages
export LC_ALL=C
set -o pipefail
size=$(stat -Lc %s {shlex.quote(database)}) || exit
page=$(({share})); page=$((page > {LARGEST_PAGE} ? {LARGEST_PAGE} : page))
stride=$((page / {_SAMPLES_PER_PAGE} / {_BLOCK} * {_BLOCK} - {_SHORT_BY}))
{{ grep -aboP '{_RECORD}' {shlex.quote(database)} || [ $? = 1 ]; }} | tr '\\0' '\\020' |
  awk -v size="$size" -v stride="$stride" '{_SAMPLE}' | base64 -w0"""


def parse_bounds(output: str) -> list[bytes]:
    """Return the keys at which pages begin, in order. Raises ValueError if the output is malformed."""
    samples = sorted(base64.b64decode(output, validate=True).replace(b"\x10", b"\0").split(b"\n")[:-1])
    return sorted(set(samples[_SAMPLES_PER_PAGE::_SAMPLES_PER_PAGE]))


def encode_bounds(bounds: Iterable[bytes]) -> bytes:
    """Return the input of `pages`. Bounds are keys, so they must not be part of a command, which the journal records."""
    ordered = sorted({b"\x01", *bounds} - {b"", b"\0"})
    return b"".join(b"".join(b"\\x%02x" % byte for byte in bound) + b"\n" for bound in ordered)
