"""Whether the hosts' etcd can load a snapshot, as far as the versions show it. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.versions import release_of
from requorum.facts.host import HostFacts
from requorum.problems import Problem


def check_not_newer(snapshot: Snapshot, hosts: Iterable[HostFacts]) -> list[Problem]:
    """Return a problem for each host whose etcd is an older release than the one that wrote the snapshot.

    Such an etcd may start, and silently ignore or misread what it does not know.
    """
    wrote = snapshot.etcd_version
    return [
        Problem(
            "snapshot-too-new",
            facts.name,
            f"The snapshot {snapshot.label} was written by etcd {wrote}, but this host has etcd {own}.",
            f"Install etcd {wrote} on every host, or restore a snapshot that this version wrote.",
        )
        for facts in hosts
        if not facts.version_unconfirmed
        and (own := facts.machine.etcd_version)
        and () < release_of(own) < release_of(wrote)
    ]
