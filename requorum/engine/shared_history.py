"""Whether databases on several hosts are of one history, by a record that each would have. Reads only."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import combinations

from requorum.engine.fetch import read_database
from requorum.etcd.storage.backend import read_record
from requorum.etcd.storage.errors import DataError
from requorum.facts.host import HostFacts
from requorum.remote import Remote, RemoteError


def have_common_record(copy: tuple[Remote, str], revision: int, other: tuple[Remote, str]) -> bool | None:
    """The newest record up to a revision that the `other` database still has is in the one that is at that revision, too.

    Each is a host and the folder of its database. None where there is no such record, or one of them cannot be read.
    """
    try:
        record = read_database(*other, read_record((revision + 1).to_bytes(8, "big")))
        return None if record is None else record == read_database(*copy, read_record(record[1]))
    except (DataError, RemoteError):
        return None


def find_unrelated(remotes: Mapping[str, Remote], hosts: Sequence[HostFacts]) -> dict[str, HostFacts]:
    """Those of the hosts whose data is not of one history with that of others, with these others (`HostFacts.apart_from`).

    Only logs that have no entry in common need it: of a long log but the end is read, and a snapshot may have cut it.
    """
    held = [(f, f.data, f.data.db) for f in hosts if f.data and f.data.db and not f.data.error and not f.data.unwritten]
    held.sort(key=lambda one: one[2].revision)
    found: dict[str, HostFacts] = {}
    for (one, less, db), (other, more, _) in combinations(held, 2):
        if less.cluster_id != more.cluster_id or less.samples.keys() & more.samples.keys():
            continue
        first, second = ((remotes[f.name], f.conf.snap_dir) for f in (one, other))
        if have_common_record(first, db.revision, second) is False:
            for facts, apart in ((one, other), (other, one)):
                now = found.get(facts.name, facts)
                found[now.name] = replace(now, unrelated_to=now.unrelated_to | {apart.name})
    return found
