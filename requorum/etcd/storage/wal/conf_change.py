"""Membership changes in the WAL (raftpb's ConfChange, etcd's membership/cluster.go)."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Literal

from requorum.etcd.storage.errors import JSON_ERRORS, DataError
from requorum.etcd.storage.protobuf import parse

CONF_CHANGE, CONF_CHANGE_V2 = 1, 2  # entry types

Kind = Literal["add", "remove", "update", "add-learner", "promote"]
KINDS: tuple[Kind, ...] = ("add", "remove", "update", "add-learner")


@dataclass(frozen=True, slots=True)
class ConfChange:
    """A membership change in the WAL. It takes effect when its entry is committed."""

    index: int
    kind: Kind
    node_id: int
    name: str
    peer_urls: tuple[str, ...]
    term: int = 0
    forced: bool = False
    """`--force-new-cluster` removed the member, without a quorum.

    Such a removal has no request ID, unlike every change that a client requests. See createConfigChangeEnts in
    etcdserver/raft.go and configure in server.go, which are the same in 3.2 to 3.5.
    """


def read_changes(index: int, term: int, kind: int, data: bytes) -> Iterator[ConfChange]:
    """Yield the membership changes in one entry. Raises DataError if the entry is not a membership change."""
    if kind == CONF_CHANGE:
        message = parse(data)
        change = _conf_change(index, term, message.number(2), message.number(3), message.bytes(4))
        yield replace(change, forced=change.kind == "remove" and not message.number(1))
    elif kind == CONF_CHANGE_V2:
        message = parse(data)
        for single in message.repeated.get(2, []):
            fields = parse(single)
            yield _conf_change(index, term, fields.number(1), fields.number(2), message.bytes(3))
    else:
        raise DataError(f"expected an entry of type 0 to 2 at index {index}, found type {kind}")


def _conf_change(index: int, term: int, number: int, node_id: int, context: bytes) -> ConfChange:
    """Decode one change. Its context describes the member in JSON (membership/cluster.go, ConfigChangeContext)."""
    if number >= len(KINDS):
        raise DataError(f"expected a membership change of type 0 to 3 at index {index}, found type {number}")
    kind = KINDS[number]
    name = ""
    peer_urls: tuple[str, ...] = ()
    if context and kind != "remove":
        try:
            member = json.loads(context)
            name, peer_urls = str(member.get("name", "")), tuple(str(url) for url in member.get("peerURLs") or ())
            if kind == "add" and member.get("isPromote"):
                kind = "promote"
        except JSON_ERRORS:
            raise DataError(
                f"expected a member in JSON in the membership change at index {index}, found {len(context)} other bytes"
            ) from None
    return ConfChange(index, kind, node_id, name, peer_urls, term)
