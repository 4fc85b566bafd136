"""What the members of a restored cluster agree on, and the IDs that follow from it."""

import secrets
from collections.abc import Iterable
from dataclasses import dataclass, field

from requorum.etcd.identity import initial_cluster_id, initial_member_id
from requorum.etcd.snapshot import Replayed, Snapshot
from requorum.etcd.storage.ancestry import is_bumped
from requorum.etcd.versions import capabilities

TOKEN_RULE = "Use the same token on every host, and another one for any later restore."
"""etcd derives its IDs from the peer URLs and the token. If they repeat, a returning member can take the new cluster over."""


def new_token_flag() -> str:
    """Return the flag with a new token, for a printed command that may be typed on several hosts."""
    return f"--initial-cluster-token=restored-{secrets.token_hex(4)}"


@dataclass(frozen=True, slots=True)
class RestoredMember:
    host: str
    name: str
    peer_urls: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Restore:
    """What every host must agree on to restore one cluster. The first run fixes it. The field names are JSON keys."""

    snapshot: str
    """The snapshot's SHA-256."""
    source: str
    """Where the first run found the snapshot, as a value for `--restore`. For a replay, its files."""
    members: tuple[RestoredMember, ...]
    token: str = ""
    """The `initial-cluster-token`. It is new for every restore, and empty until a run has begun the restore."""
    bump: int = 0
    """The amount by which the revision is raised; 0 for none."""
    revision: int = 0
    """The snapshot's revision, before any bump."""
    absent: tuple[str, ...] = ()
    """The other hosts of the inventory. They may come back with the old cluster's data."""
    replayed: Replayed | None = None
    """Set if the snapshot was made from a base and a WAL. A resumed run takes it from the hosts."""
    edits_database: bool | None = None
    """The bump is written into the restored database, instead of being left to `snapshot restore`."""
    first_index: int | None = field(default=None, compare=False)
    """The Raft index after which the new log begins, if clients may have tokens of the old one. See `run.raft_index`."""
    forced_up_to: int | None = field(default=None, compare=False)
    """Set if it only bumps the revision after a forced start. See `DatabaseBump.forced_up_to`."""

    @property
    def hosts(self) -> tuple[str, ...]:
        """The hosts that start from the snapshot."""
        return tuple(member.host for member in self.members)

    @property
    def initial_cluster(self) -> str:
        return ",".join(f"{member.name}={url}" for member in self.members for url in member.peer_urls)

    @property
    def member_ids(self) -> dict[str, int]:
        return {member.host: initial_member_id(member.peer_urls, self.token) for member in self.members}

    @property
    def cluster_id(self) -> int:
        return initial_cluster_id(self.member_ids.values())

    def member_on(self, host: str) -> RestoredMember:
        """Return a host's member. Raises KeyError if the host is not restored."""
        return {member.host: member for member in self.members}[host]


def can_bump_on_restore(snapshot: Snapshot, tool_versions: Iterable[str]) -> bool:
    """Return whether `snapshot restore` can bump on every member. With two methods, their hashes would differ."""
    if is_bumped(snapshot.revision, snapshot.last_record):
        return False  # It would add the amount to the last record's revision, and so undo an earlier bump.
    return all(capabilities(version).bumps_revision for version in tool_versions)
