"""Read the etcd data that a claim has outside the member's data directory."""

from __future__ import annotations

from dataclasses import replace
from posixpath import dirname

from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.access.whole_claims import WHOLE_CLAIMS, describe_path
from requorum.statefulset.data.copies import Copies, Directories, fetch_volume
from requorum.statefulset.facts.volume import Listing, NearbyData


def read_nearby_data(
    shell: PodShell, member: str, directories: Directories, listing: Listing, copies: Copies
) -> tuple[NearbyData, ...]:
    """Return the other directories that may have writes. Raises RemoteError and SnapshotError."""
    paths = shell.run("nearby.sh", listing.member_dir, dirname(directories.own), WHOLE_CLAIMS)
    nearby = []
    for number, path in enumerate(sorted(set(paths))):
        label = f"nearby/{member}-{number}"
        fetch_volume(shell, replace(listing, member_dir=path, wal_dir=f"{path}/wal"), copies.directory / label)
        content = copies.inspect(label)
        if content.has_writes:
            nearby.append(NearbyData(describe_path(path), label, content.highest_revision))
    return tuple(nearby)
