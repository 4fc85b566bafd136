"""Find the newest intact snapshot when the given one is damaged. It is offered, and never restored without being named."""

import posixpath
import time
from collections.abc import Collection, Mapping
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from requorum.common.host_names import expand_host
from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST, SNAPSHOT
from requorum.common.parsing.location import is_url, parse_location
from requorum.common.wording import command, lines
from requorum.inventory import Inventory
from requorum.remote import LocalDiskFullError, Remote
from requorum.run.snapshots.found import (
    FoundSnapshot,
    describe_snapshot,
    find_rival,
    list_snapshots,
    offer_both,
    restore_command,
)
from requorum.run.snapshots.search import search_backups, search_bucket, search_control_node, search_host
from requorum.run.snapshots.source import SnapshotSource

DAMAGE_CODES = ("snapshot-damaged", "snapshot-not-a-database")
VERIFY_SECONDS = 60
"""No further snapshot is verified after this time."""
_DEPTH = 2


def offer_alternative(
    given: str,
    inventory: Inventory,
    remotes: Mapping[str, Remote],
    runs: Path,
    member_ids: Collection[int],
    to_revision: str = "",
) -> str:
    """Return the advice to restore another snapshot.

    Args:
        given: The value of `--restore`.
        remotes: The hosts that may be searched.
        runs: The directory that contains this cluster's runs.
        member_ids: The members that the hosts know of. Their snapshots are preferred to those of other clusters.
        to_revision: The value of `--to-revision`, which the command keeps.
    """
    stored, failure = search_bucket(inventory)
    snapshots = [
        *_search_beside(given, inventory, remotes),
        *search_backups(inventory, remotes.values(), runs),
        *stored,
    ]
    left = {snapshot.source: snapshot for snapshot in snapshots if snapshot.source != given}
    if to_revision.isdecimal():
        left = {source: snapshot for source, snapshot in left.items() if (snapshot.revision or 0) <= int(to_revision)}
    unread = [source for source, snapshot in left.items() if snapshot.revision is None and not source.endswith(given)]
    notes = [failure, f"These files are damaged or were not read: {', '.join(unread[:5])}." if unread else ""]
    deadline = time.monotonic() + VERIFY_SECONDS
    while True:
        own = [snapshot for snapshot in left.values() if not snapshot.member_ids.isdisjoint(member_ids)]
        if (best := list_snapshots(own or list(left.values()))[1]) is None:
            return lines(*notes, "No intact snapshot was found next to it or in the backups.")
        is_intact = _verify(best, inventory, remotes) if time.monotonic() < deadline else None
        if is_intact is not False:
            break
        del left[best.source]
    command_for = partial(restore_command, to_revision=to_revision)
    check = "" if own and not best.may_be_foreign else "Check that it is from this cluster. "
    if rival := find_rival(best, list(left.values())):
        advice = f"Restore another snapshot. {check}A restore verifies it before any change."
        return lines(*notes, advice, offer_both(best, rival, command_for))
    return lines(
        *notes,
        "This is the newest intact snapshot:"
        if is_intact
        else "This is the newest other snapshot. It was not verified:",
        describe_snapshot(best),
        f"{check}To restore it, run:",
        command(command_for(best)),
    )


def _search_beside(given: str, inventory: Inventory, remotes: Mapping[str, Remote]) -> list[FoundSnapshot]:
    """Return the snapshots in the directory of a file, or in the parent of a backup's directory."""
    host, colon, path = given.partition(":")
    host = expand_host(host, remotes)
    if colon and host in remotes:
        return search_host(remotes[host], posixpath.dirname(path.rstrip("/")), _DEPTH)
    place = parse_location(given) if is_url(given) else Path(given).absolute()
    is_in_backup = place.name in (MANIFEST, SNAPSHOT, SNAPSHOT + ENCRYPTED)
    if isinstance(place, Path):
        is_in_backup = is_in_backup and place.with_name(MANIFEST).exists()
    parent = place.parent.parent if is_in_backup else place.parent
    if isinstance(parent, Path):
        return search_control_node(parent, inventory.cluster, _DEPTH)
    return search_bucket(replace(inventory, backup=replace(inventory.backup, to=parent)))[0]


def _verify(snapshot: FoundSnapshot, inventory: Inventory, remotes: Mapping[str, Remote]) -> bool | None:
    """Return whether a restore can read a snapshot; None if the key or the disk space to find out is missing."""
    identities = inventory.backup.identities
    with closing(SnapshotSource(snapshot.source, inventory.cluster, remotes, identities=identities)) as source:
        try:
            _, problems = source.result()
        except LocalDiskFullError:
            return None
    return None if problems and problems[0].code == "snapshot-encrypted" else not problems
