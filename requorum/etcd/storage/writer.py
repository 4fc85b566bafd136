"""Find the release of etcd that wrote some data. An older one would replay it, and silently drop what it does not know."""

import re
from collections.abc import Iterable
from contextlib import suppress

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import Message, parse
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.versions import Version, release_of

_SET_VERSION, _ADD_USER, _SET_PASSWORD = 1300, 1100, 1103
_SINCE = {11: (3, 4), 1013: (3, 5), _SET_VERSION: (3, 5), 1301: (3, 5), 1302: (3, 5), 9900: (3, 6)}
"""The first release with each of these fields of InternalRaftRequest."""
_IN_V2_STORE = re.compile(rb'"Path":"/0/version",[^{}]*?"Value":"([0-9.]+)"')


def read_releases(entries: Iterable[Entry]) -> tuple[Version, Version]:
    """Return the newest release that entries set as the cluster's version, and the oldest that knows all their fields.

    Each is empty if nothing shows it. The second can be newer, because the cluster's version is that of its oldest member.
    """
    recorded: Version = ()
    needed: Version = ()
    for entry in entries:
        if not entry.type:
            with suppress(DataError):  # the replay reports a malformed entry
                request = parse(entry.data)
                recorded, needed = max(recorded, _set_by(request)), max(needed, _needed_by(request))
    return recorded, needed


def read_snapshot_version(content: bytes) -> str:
    """Return the cluster's version in the v2 store of a Raft snapshot; empty if there is none."""
    return match[1].decode() if (match := _IN_V2_STORE.search(content)) else ""


def _set_by(request: Message) -> Version:
    if request.bytes(3) == b"/0/version":  # Up to 3.5, this is a v2 request with a path and a value.
        return release_of(request.bytes(4).decode(errors="replace"))
    if _SET_VERSION in request.repeated:
        return release_of(parse(request.bytes(_SET_VERSION)).bytes(1).decode(errors="replace"))
    return ()


def _needed_by(request: Message) -> Version:
    if _ADD_USER in request.repeated:  # with a hashed password, or with the option `no_password`
        user = parse(request.bytes(_ADD_USER))
        return (3, 5) if user.bytes(4) else (3, 4) if parse(user.bytes(3)).number(1) else ()
    if _SET_PASSWORD in request.repeated:
        return (3, 5) if parse(request.bytes(_SET_PASSWORD)).bytes(3) else ()
    return max((_SINCE[number] for number in request.repeated if number in _SINCE), default=())
