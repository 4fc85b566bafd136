"""Write keys as `etcdctl get` does."""

import json
from base64 import b64encode
from collections.abc import Iterable, Iterator

from requorum.common.parsing.utf8 import escape
from requorum.offline.backups.key_store import KeyValue
from requorum.offline.salvage.reading.selection import Selection


def for_terminal(value: bytes, encoding: str) -> bytes:
    """Return a value with everything escaped but its newlines."""
    return "\n".join(map(escape, value.split(b"\n"))).encode(encoding, "backslashreplace")


def _as_hex(data: bytes) -> bytes:
    return f" {data.hex(' ')}".replace(" ", "\\x").encode() if data else b""


def write_simple(
    pairs: Iterable[KeyValue], *, with_keys: bool, with_values: bool, as_hex: bool, terminal: str
) -> Iterator[bytes]:
    """Yield a line for each key and each value. `terminal` is the encoding of the terminal, if they go to one."""
    for pair in pairs:
        key = pair.key
        value = pair.value if with_values else b""
        if as_hex:
            key = _as_hex(key)
            value = _as_hex(value)
        elif terminal:
            key = escape(key).encode(terminal, "backslashreplace")
            value = for_terminal(value, terminal)
        yield b"%b\n%b\n" % (key, value) if with_keys else value + b"\n"


def write_json(selection: Selection, limit: int | None, *, with_values: bool) -> Iterator[bytes]:
    """Yield the parts of one line of JSON. As in Go, a field is omitted if it is zero or empty."""
    source = selection.source
    ids = {"cluster_id": source.cluster_id, "member_id": source.member_id}
    yield b'{"header":' + _encode({**ids, "revision": selection.revision, "raft_term": source.term})
    for number, key_value in enumerate(selection.key_values(limit)):
        fields: dict[str, int | str] = {
            "key": b64encode(key_value.key).decode(),
            "create_revision": key_value.create_revision,
            "mod_revision": key_value.mod_revision,
            "version": key_value.version,
            "value": b64encode(key_value.value).decode() if with_values else "",
            "lease": key_value.lease,
        }
        yield (b"," if number else b',"kvs":[') + _encode(fields)
    more = b',"more":true' if limit and limit < len(selection) else b""
    yield b']%b,"count":%d}\n' % (more, len(selection)) if selection else b"}\n"


def write_count(selection: Selection) -> Iterator[bytes]:
    """Yield the lines of `--count-only --write-out=fields`."""
    source = selection.source
    fields = {"ClusterID": source.cluster_id, "MemberID": source.member_id, "Revision": selection.revision}
    for name, value in {**fields, "RaftTerm": source.term, "More": "false", "Count": len(selection)}.items():
        yield f'"{name}" : {value}\n'.encode()


_ENCODER = json.JSONEncoder(separators=(",", ":"))


def _encode(fields: dict[str, int | str]) -> bytes:
    return _ENCODER.encode({name: value for name, value in fields.items() if value}).encode()
