"""Find out whether the databases of several hosts share one history, from a record that both must contain."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import combinations

from requorum.etcd.storage.backend import read_record
from requorum.etcd.storage.errors import DataError
from requorum.facts.database import read_database
from requorum.facts.host import HostFacts
from requorum.remote import Remote, RemoteError


def have_common_record(copy: tuple[Remote, str], revision: int, other: tuple[Remote, str]) -> bool | None:
    """Return whether the newest record of `other` up to `revision` is also in `copy`, which is at that revision.

    Each database is given as a host and its `snap` directory. Return None if `other` has no such record, or if either
    database cannot be read.
    """
    try:
        record = read_database(*other, read_record((revision + 1).to_bytes(8, "big")))
        return None if record is None else record == read_database(*copy, read_record(record[1]))
    except (DataError, RemoteError):
        return None


def find_unrelated(remotes: Mapping[str, Remote], hosts: Sequence[HostFacts]) -> dict[str, HostFacts]:
    """Return the hosts whose data does not share a history with another host's, with `unrelated_to` filled in.

    Databases are compared only if the two WALs have no sampled index in common. That happens because only the end of a long
    WAL is read, and a snapshot may have truncated it.
    """
    readable = [
        (f, f.data, f.data.db) for f in hosts if f.data and f.data.db and not f.data.error and not f.data.unwritten
    ]
    readable.sort(key=lambda entry: entry[2].revision)
    updated: dict[str, HostFacts] = {}
    for (older, older_data, older_db), (newer, newer_data, _) in combinations(readable, 2):
        if older_data.cluster_id != newer_data.cluster_id or older_data.samples.keys() & newer_data.samples.keys():
            continue
        first, second = ((remotes[f.name], f.conf.snap_dir) for f in (older, newer))
        if have_common_record(first, older_db.revision, second) is False:
            for facts, other in ((older, newer), (newer, older)):
                current = updated.get(facts.name, facts)
                updated[current.name] = replace(current, unrelated_to=current.unrelated_to | {other.name})
    return updated
