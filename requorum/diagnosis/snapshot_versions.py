"""Whether the hosts' etcd can load a snapshot, as far as their versions show."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.versions import capabilities, release_of
from requorum.facts.host import HostFacts
from requorum.problems import Problem


def check_versions(snapshot: Snapshot, hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return why these hosts cannot restore the snapshot."""
    return [*check_not_newer(snapshot, hosts), *(problem for facts in hosts for problem in check_etcdutl(facts))]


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


def check_etcdutl(facts: HostFacts) -> list[Problem]:
    """Return a problem if this etcd version reads snapshots only with etcdutl, and the host has none.

    An image's etcdutl cannot be seen until it is extracted, so such a host is not checked.
    """
    machine = facts.machine
    if not capabilities(machine.etcd_version).needs_etcdutl or machine.etcdutl_version or facts.unit.runtime.uses_image:
        return []
    summary = f"etcdutl is not installed, or does not run. etcd {machine.etcd_version} needs it to verify or restore a snapshot."
    remedy = f"Install the etcdutl of etcd {machine.etcd_version} next to etcd, or in a directory of root's PATH."
    return [Problem("etcdutl-missing", facts.name, summary, remedy)]
