"""Encode WAL entries that delete keys.

Invariant: etcd applies every committed entry before it serves a client. So no client finds a key that such an entry deletes.
"""

from collections.abc import Sequence

from requorum.etcd.storage.auth_store import ROOT
from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.segment import ENTRY, crc32c, encode_record, state_record

_ID = 0x5251 << 48
OWN_REQUEST = encode(_ID)
"""Begins each of these requests. The low six bytes of etcd's own request IDs are a time, and therefore not zero."""

_TXN, _SUCCESS, _DELETE, _HEADER = 6, 2, 3, 100
_AUTH_REVISION = 1 << 62
"""With authentication, etcd refuses a request from before the last change to a user or role."""


def removal_requests(keys: Sequence[bytes], v2_keys: Sequence[bytes]) -> list[bytes]:
    """Return one transaction for all v3 keys, and a request for each v2 key."""
    deletes = b"".join(encode_field(_SUCCESS, encode_field(_DELETE, encode(key))) for key in keys)
    txn = OWN_REQUEST + encode_field(_TXN, deletes) + encode_field(_HEADER, encode(_ID, ROOT.encode(), _AUTH_REVISION))
    return [txn] * bool(keys) + [encode(_ID, b"DELETE", b"/1" + key) for key in v2_keys]


def committed_records(entries: Sequence[Entry], term: int, crc: int) -> bytes:
    """Return the entries and a hard state of this term that commits them, for a WAL whose running checksum is `crc`."""
    records = b""
    for entry in entries:
        data = encode(entry.type, entry.term, entry.index, entry.data)
        crc = crc32c(data, crc)
        records += encode_record(ENTRY, data, crc)
    return records + state_record(term, 0, entries[-1].index, crc)
