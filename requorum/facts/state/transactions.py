"""Run transactions through etcdctl, which reads them from standard input.

Invariant: no key or value is part of a command or of recorded output. etcdctl may quote its input in an error, so only
known messages leave the host.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import Any

from requorum.facts.shell import CTL
from requorum.remote import Remote, RemoteError, Result

_SECONDS = 60
_ESCAPES = [chr(byte) if 32 <= byte < 127 and byte not in b'"\\' else f"\\x{byte:02x}" for byte in range(256)]
_ERRORS = (
    "etcdserver: [a-z:, ]+|message larger than max|context deadline exceeded|connection refused|etcdctl was found.*"
)
_RUN = rf"""
etcdctl_path=$(tool etcdctl)
exec {{output}}>&1
txn() {{  # runs the transaction in the next $1 bytes of the input
  local errors
  errors=$(head -c "$1" | PATIENCE={_SECONDS}s ctl txn "${{@:2}}" 2>&1 >&$output) && return
  grep -avE '(put|get) --|create[(]' <<< "$errors" | grep -aoE '{_ERRORS}' | tail -n 1 | grep . >&2 ||
    echo "etcdctl failed. Its message is not shown, because it may quote a value." >&2
  return 1
}}
"""
_LEASES = """
ctl lease list < /dev/null 2> /dev/null | grep -E '^(found [0-9]+ leases|-?[0-9a-f]+)$' && exit
while read -r lease; do  # etcd 3.2 cannot list them
  answer=$(ctl lease timetolive -- "$lease" < /dev/null 2>&1) || [[ $answer == *'not found'* ]] || {
    echo "$answer" >&2; exit 1; }
  [[ $answer != *'remaining('[0-9]* ]] || echo "$lease"
done
"""


@dataclass(frozen=True, slots=True)
class Pair:
    """A key with its value and its lease, which is 0 for none."""

    key: bytes
    value: bytes = field(repr=False)
    lease: int = 0
    version: int = field(default=0, compare=False)
    """How often the key has been written since its creation, if it was read from a running cluster."""

    @property
    def size(self) -> int:
        """An upper bound for what `create` adds to a request for this key."""
        return 2 * len(self.key) + len(self.value) + 48


def create(remote: Remote, batches: Sequence[Sequence[Pair]]) -> tuple[int, str]:
    """Write the batches in order, each only if none of its keys exists. Raises RemoteError.

    Return how many were written, and the error of the next one. There is no error if one of its keys exists.
    """
    texts = [
        "".join(f'create({_quoted(one.key)}) = "0"\n' for one in batch)
        + "".join(f"\nput --lease={one.lease:x} -- {_quoted(one.key)} {_quoted(one.value)}" for one in batch)
        + "\n\n\n"
        for batch in batches
    ]
    script = f"""#: create the keys that do not exist
{CTL}{_RUN}
for size in {" ".join(str(len(text)) for text in texts)}; do
  answer=$(exec {{output}}>&1; txn $size) || {{ cat > /dev/null; exit 1; }}
  echo "${{answer:0:7}}"
  [[ $answer == SUCCESS* ]] || break
done
cat > /dev/null"""
    result = remote.run(script, seconds=2 * _SECONDS + 5 * len(texts), stdin="".join(texts).encode(), change=True)
    answers = result.stdout.split()
    count = answers.count("SUCCESS")
    is_answered = count == len(texts) or "FAILURE" in answers
    return count, "" if is_answered else result.stderr.strip() or "etcdctl gave no answer."


def read_range(remote: Remote, start: bytes, end: bytes, revision: int = 0, *, values: bool = True) -> list[Pair]:
    """Return the keys from `start` up to `end`, which is empty for no bound. Revision 0 is now. Raises RemoteError."""
    found: list[Pair] = []
    limit, bound = 1 << 17, _quoted(end or b"\0")
    while True:
        result = _read(
            remote, [f"--rev={revision} --limit={limit} --keys-only={not values} -- {_quoted(start)} {bound}"]
        )
        if result.truncated and limit > 1:
            limit = max(1, result.stdout.count('"key":') // 2)
            continue
        found += (page := _parse(remote, result))
        if len(page) < limit:
            return found
        start = page[-1].key + b"\0"


def find_existing(remote: Remote, keys: Sequence[bytes]) -> set[bytes]:
    """Return those of the keys that exist. They must fit in one transaction. Raises RemoteError."""
    return {one.key for one in _parse(remote, _read(remote, [f"--keys-only -- {_quoted(key)}" for key in keys]))}


def find_ended_leases(remote: Remote, leases: Collection[int]) -> set[int]:
    """Return those of the leases that no longer exist. Raises RemoteError."""
    if not (wanted := set(leases) - {0}):
        return set()
    listed = "".join(f"{lease:x}\n" for lease in wanted).encode()
    result = remote.run(f"#: list the leases\n{CTL}{_LEASES}", seconds=_SECONDS + len(wanted), stdin=listed)
    if result.exit != 0:
        raise _failure(remote, "a list of leases", result.stderr)
    return wanted - {int(line, 16) for line in result.stdout.splitlines() if " " not in line}


def _quoted(text: bytes) -> str:
    return f'"{text.decode("latin-1").translate(_ESCAPES)}"'


def _read(remote: Remote, requests: Sequence[str]) -> Result:
    text = "".join(f"\nget {one}" for one in requests) + "\n\n\n"
    script = f"#: read keys\n{CTL}{_RUN}txn {len(text)} -w json"
    return remote.run(script, seconds=5 * _SECONDS, stdin=text.encode())


def _parse(remote: Remote, result: Result) -> list[Pair]:
    found = []

    def collect(one: dict[str, Any]) -> None:  # The objects around the keys differ between releases.
        if "key" in one:
            key, value = base64.b64decode(one["key"]), base64.b64decode(one.get("value", ""))
            found.append(Pair(key, value, one.get("lease", 0), one.get("version", 0)))

    if result.exit != 0:
        raise _failure(remote, "the requested keys", result.stderr)
    try:
        json.loads(result.stdout, object_hook=collect)
    except ValueError:
        raise _failure(remote, "the requested keys", "output that is not JSON") from None
    return found


def _failure(remote: Remote, expected: str, found: str) -> RemoteError:
    advice = "Check that the member is healthy, and that the user in `etcd.auth` has the root role. Then rerun."
    return RemoteError(remote.name, expected=expected, found=found.strip(), advice=advice)
