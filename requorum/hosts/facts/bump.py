"""How far the work on a copy of the survivor's data has got: the revision bump, or a forced start without one.

The copy of the survivor's data is staged while the member is fenced, and then swapped in. Staged data is valid only
until the old data serves again, so it is discarded unless the swap has begun. Once the swap has begun, it is always finished.
"""

import base64
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

from requorum.common.shell import sh
from requorum.etcd.api.responses import Hash, parse_hash
from requorum.etcd.bump import DatabaseBump
from requorum.etcd.restore import Restore
from requorum.etcd.storage.v2_keys import V2_NODE, V2_WRITE
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.facts.restore import Stage, stage_of
from requorum.remote import Remote, harmless
from requorum.remote.watch import watch_read

Purpose = Literal["bump", "force"]
"""Why a copy is made. One for the bump may be forced too."""


@dataclass(frozen=True)
class ForcedCopy:
    """What happened to a copy between the backup's revision and the bump, after which etcd no longer serves that history.

    It is stored on the survivor as lines of a field's name and its value, so that a resumed run can compare too.
    """

    backup: str
    """The path of the backup's database."""
    base: int
    """The backup's revision."""
    served: int
    """The revision once the WAL was applied."""
    saved: int
    """The last revision before the bump. It is above `served` if a lease expired in the sandbox."""
    bumped: int
    """The revision that has the keys of `saved`."""
    written: frozenset[bytes] = frozenset()
    """The keys that were put or deleted after `base`, up to `served`."""
    base_hash: Hash | None = None
    """The forced copy's hash at `base`."""
    hash: Hash | None = None
    """The hash of its keys before the bump."""

    @property
    def lists_writes(self) -> bool:
        """Whether `written` is known. It is not if the WAL itself has compacted the backup's revision."""
        return self.served <= self.base or bool(self.written)

    def explains_count(self, difference: int) -> bool:
        """Return whether the writes can have changed the number of keys by this much."""
        return abs(difference) <= len(self.written) or not self.lists_writes or self.saved > self.served


def parse_forced_copy(text: str) -> ForcedCopy | None:
    """Parse the stored form of a `ForcedCopy`; None if it is missing or incomplete."""
    lines = [line.partition(" ")[::2] for line in text.splitlines()]
    values, hashes = dict(lines), dict[str, Hash]()
    for name in ("base_hash", "hash"):
        with suppress(ValueError):
            hashes[name] = parse_hash(values.get(name, ""))
    try:
        base, saved, bumped = (int(values[name]) for name in ("base", "saved", "bumped"))
        written = frozenset(base64.b64decode(value) for name, value in lines if name == "written")
        return ForcedCopy(values["backup"], base, int(values.get("served", saved)), saved, bumped, written, **hashes)
    except KeyError, ValueError:
        return None


def staging_id(recovery: str, purpose: Purpose = "bump") -> str:
    """Return the ID in the name of the copy's staging directory. It is a stored format."""
    return f"{recovery}-{purpose}"


def aside_id(recovery: str, purpose: Purpose = "bump") -> str:
    """Return the ID in the name of the directory that receives the data which the copy replaces. It is a stored format."""
    return f"{recovery}-before-{purpose}"


def staged_purpose(facts: HostFacts) -> Purpose:
    """Return the purpose of the staged copy, if there is one."""
    return "force" if facts.marker and stage_of(facts, staging_id(facts.marker.recovery, "force")) else "bump"


def bump_of(facts: HostFacts) -> DatabaseBump | Restore | None:
    """Return the bump of the unfinished recovery whose survivor this host is, whether or not it has been made."""
    return facts.own_marker.any_bump if facts.own_marker else None


def bump_stage(facts: HostFacts) -> Stage | None:
    """Return the stage of the copy's staging directory; None if there is none."""
    return stage_of(facts, staging_id(facts.marker.recovery, staged_purpose(facts))) if facts.marker else None


def has_bump_copy(facts: HostFacts) -> bool:
    """Return whether the bump has taken its space on a survivor that no host has joined: staged data, or the old data."""
    if facts.own_marker is None:
        return False
    replaced = {aside_id(facts.own_marker.recovery), aside_id(facts.own_marker.recovery, "force")}
    has_old_data = facts.needs_verification and not replaced.isdisjoint(facts.machine.data_aside)
    stage = bump_stage(facts)
    may_precede_backup = stage is Stage.PARTIAL and not facts.fenced  # It was begun in the background.
    return (stage is not None and not may_precede_backup) or has_old_data


def is_swapping(facts: HostFacts, *, is_discarded: bool = False) -> bool:
    """Return whether the swap was interrupted, so that the data directory may have neither the old nor the new data.

    With `is_discarded`, what it has is known to be another history.
    """
    purpose = staged_purpose(facts)
    is_serving = facts.api.is_healthy and not is_discarded
    if facts.own_marker is None or is_serving or (purpose == "bump" and bump_of(facts) is None):
        return False
    stage = bump_stage(facts)
    has_old_data = not is_discarded and facts.data is not None and facts.data.has_wal and not facts.data.error
    is_moving = aside_id(facts.own_marker.recovery, purpose) in facts.machine.data_aside and not has_old_data
    return stage is Stage.INSTALLED or (stage is Stage.STAGED and is_moving)


def revision_of(facts: HostFacts) -> int:
    """Return the revision that a member serves or, if that is higher, has in its database; 0 if neither is known."""
    return max((source.revision or 0 for source in (facts.api.status, facts.on_disk) if source), default=0)


def includes_bump(facts: HostFacts, record: DatabaseBump | Restore) -> bool:
    """Return whether the host's data descends from the result of a bump or a restore."""
    is_raised = isinstance(record, Restore) or revision_of(facts) >= record.revision + record.bump
    return is_raised and facts.cluster_id == record.cluster_id


def has_bumped_data(facts: HostFacts, marker: Marker) -> bool:
    """Return whether the host's data includes a marker's bump."""
    return marker.any_bump is not None and includes_bump(facts, marker.any_bump)


def recorded_bumps(hosts: Iterable[HostFacts]) -> list[DatabaseBump | Restore]:
    """Return every bump and restore in the hosts' markers. Those of an unfinished recovery may not have been made yet."""
    markers = (marker for f in hosts for marker in (f.marker, f.forced_by, f.restored_by) if marker)
    return [bump for marker in markers for bump in (marker.any_bump, marker.restore) if bump]


def is_bumped(facts: HostFacts) -> bool:
    """Return whether the unfinished recovery has bumped this member, or only has to finish the swap."""
    if facts.own_marker is None:
        return False
    return has_bumped_data(facts, facts.own_marker) or (is_swapping(facts) and staged_purpose(facts) == "bump")


def is_bump_pending(facts: HostFacts | None, bump: DatabaseBump | Restore | None) -> bool:
    """Return whether this bump has yet to be made on a survivor."""
    return facts is not None and bump is not None and not (bump == bump_of(facts) and is_bumped(facts))


def v2_data_command(snap_dir: str, wal_dir: str) -> str:
    """Return a command that prints `yes` if a member may have v2 keys or users, and otherwise `no`.

    It searches the Raft snapshots for such nodes, and the WAL for such writes. So a deleted key can still count.
    """
    script = sh(rt"""#: look for v2 keys
shopt -s nullglob
cat /dev/null {snap_dir}/*.snap {wal_dir}/*.wal | tr -s '\0' |
  LC_ALL=C grep -cazP '{V2_NODE:raw}|{V2_WRITE:raw}' > /dev/null
if [ "${{PIPESTATUS[*]}}" = '0 0 1' ]; then echo no; else echo yes; fi""")
    return watch_read("Look for v2 keys", 0, script)


def has_v2_data(remote: Remote, facts: HostFacts) -> bool:
    """Return whether a member may have v2 keys or users. True if that cannot be determined. Raises RemoteError."""
    command = harmless(v2_data_command(facts.conf.snap_dir, facts.conf.wal_dir))
    return remote.run(command, seconds=300).stdout.strip() != "no"
