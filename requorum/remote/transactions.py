"""Write the input of `etcdctl txn`, and read its output."""

import base64
import json
from collections.abc import Sequence
from typing import Any

from requorum.etcd.api.client import Pair
from requorum.remote import RemoteError

SECONDS = 60
"""How long one transaction may take."""
QUOTED_INPUT = "(put|get) --|create[(]"
"""Matches a line of an error that repeats the input. Like `KNOWN_ERRORS`, it suits both grep -E and Python."""
HIDDEN_ERROR = "etcdctl failed. Its message is not shown, because it may quote a value."
KNOWN_ERRORS = (
    "etcdserver: [a-z:, ]+|message larger than max|context deadline exceeded|connection refused|etcdctl was found.*"
)
_ESCAPES = [chr(byte) if 32 <= byte < 127 and byte not in b'"\\' else f"\\x{byte:02x}" for byte in range(256)]


def encode_creation(batch: Sequence[Pair]) -> str:
    """Return a transaction that writes the keys if none of them exists."""
    conditions = "".join(f'create({_quoted(pair.key)}) = "0"\n' for pair in batch)
    puts = "".join(f"put --lease={pair.lease:x} -- {_quoted(pair.key)} {_quoted(pair.value)}\n" for pair in batch)
    return f"{conditions}\n{puts}\n\n"


def encode_range(start: bytes, end: bytes, revision: int, limit: int, *, values: bool) -> str:
    """Return a transaction that reads the first `limit` keys of a range."""
    bound = _quoted(end or b"\0")
    return f"\nget --rev={revision} --limit={limit} --keys-only={not values} -- {_quoted(start)} {bound}\n\n\n"


def encode_lookup(keys: Sequence[bytes]) -> str:
    """Return a transaction that reads some keys without their values."""
    return "".join(f"\nget --keys-only -- {_quoted(key)}" for key in keys) + "\n\n\n"


def parse_pairs(member: str, output: str) -> list[Pair]:
    """Return the keys in a JSON answer. Raises RemoteError."""
    pairs = []

    def collect(fields: dict[str, Any]) -> None:  # The objects around the keys differ between releases.
        if "key" in fields:
            key = base64.b64decode(fields["key"])
            value = base64.b64decode(fields.get("value", ""))
            pairs.append(Pair(key, value, fields.get("lease", 0), fields.get("version", 0)))

    try:
        json.loads(output, object_hook=collect)
    except ValueError:
        raise read_failure(member, "the requested keys", "output that is not JSON") from None
    return pairs


def read_failure(member: str, expected: str, found: str) -> RemoteError:
    advice = "Check that the member is healthy, and that the user in `etcd.auth` has the root role. Then rerun."
    return RemoteError(member, expected=expected, found=found.strip(), advice=advice)


def _quoted(text: bytes) -> str:
    return f'"{text.decode("latin-1").translate(_ESCAPES)}"'
