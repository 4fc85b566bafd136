"""Ask a member for its hash at one revision, even if that is the revision of its last compaction. Changes nothing.

Before 3.4.27 and 3.5.10, etcd refuses to hash at that revision once a later one exists. That is the state after every
revision bump. etcd's hash is a CRC-32C of the records in the order of their revisions. So if the next revision only creates
Requorum's test key, etcd hashes that revision instead, and the one known record is taken off the end of the checksum.
"""

import base64
import json
from dataclasses import dataclass, replace

from requorum.common import progress
from requorum.etcd.api.client import PROBE
from requorum.etcd.api.responses import Hash, parse_hash
from requorum.etcd.storage.protobuf import encode
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state.api import hash_command
from requorum.remote import Remote, harmless

_CURRENT = 0
_POLYNOMIAL = 0x82F63B78
"""That of CRC-32C, with its bits reversed."""
_ALL_BITS = 0xFFFFFFFF


@dataclass(frozen=True)
class _Answer:
    hash: Hash
    current_revision: int


def hash_at(remote: Remote, revision: int, size: int) -> Hash | None:
    """Return etcd's own hash up to a revision; None if etcd cannot give it. Raises RemoteError.

    `size` is that of the database.
    """
    with progress.task("Hash the data", remote.name):
        if answer := _ask(remote, revision, size):
            return answer.hash
        record = _read_test_record(remote, revision + 1)
        if record and (answer := _ask(remote, revision + 1, size)):
            return replace(answer.hash, value=crc32c_before(record, answer.hash.value))
        answer = _ask(remote, _CURRENT, size)
        return answer.hash if answer and answer.current_revision == revision else None


def crc32c_before(data: bytes, crc: int) -> int:
    """Return the checksum from which `crc32c` arrives at `crc` by adding `data`."""
    state = crc ^ _ALL_BITS
    for byte in reversed(data):
        for _ in range(8):
            if state >> 31:  # Only the polynomial can have set the highest bit.
                state = (state ^ _POLYNOMIAL) << 1 | 1
            else:
                state <<= 1
        state ^= byte
    return state ^ _ALL_BITS


def _ask(remote: Remote, revision: int, size: int) -> _Answer | None:
    seconds = int(progress.seconds_for(size, base=60))
    command = hash_command(revision, seconds=seconds, or_current=False)
    output = remote.run(harmless(command), seconds=2 * seconds + 30).stdout
    try:
        return _Answer(parse_hash(output), json.loads(output)[0]["HashKV"]["header"]["revision"])
    except ValueError, KeyError:
        return None


def _read_test_record(remote: Remote, revision: int) -> bytes:
    """Return the name and content of the record of a test key that a revision has created; empty if it has none."""
    output = remote.run(f"{CTL}ctl get {PROBE}/ --prefix --rev={revision} -w json", seconds=30).stdout
    try:
        for item in json.loads(output)["kvs"]:
            if item["create_revision"] == revision:
                name = revision.to_bytes(8, "big") + b"_" + bytes(8)
                key = base64.b64decode(item["key"])
                value = base64.b64decode(item["value"])
                return name + encode(key, revision, revision, item["version"], value)
    except ValueError, KeyError, TypeError:
        pass
    return b""
