"""Decide which release of etcd a replay needs."""

from __future__ import annotations

from requorum.etcd.storage.writer import read_releases
from requorum.etcd.versions import OLDEST, release_of, shown
from requorum.salvage.provider import Provider
from requorum.salvage.sources import Replay


def find_writer(chosen: Replay, provider: Provider) -> str:
    """Return the release of etcd that wrote the base and the entries, such as `3.5`; empty if it is unknown.

    The other files count only if these record no version, because the cluster may have been upgraded later.
    """
    recorded, needed = read_releases(chosen.entries)
    recorded = max(recorded, release_of(chosen.base.etcd_version if chosen.base else ""))
    if recorded < OLDEST:  # A new cluster has the version 3.0 until all of its members have answered.
        in_wal = (max(read_releases(stretch)) for stretch in provider.wals.read().current)
        recorded = max([recorded, *in_wal, *(release_of(one.cluster_version) for one in provider.members)])
    return shown(found) if (found := max(recorded, needed)) >= OLDEST else ""
