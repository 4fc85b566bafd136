"""What a salvage knows about the member to which some files belong."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Member:
    """A member. The defaults describe one of which only the files are known."""

    name: str
    is_serving: bool = False
    """It runs and has quorum, so its files keep changing."""
    raft_index: int = 0
    """Like `revision`, this is what a running member reports."""
    revision: int = 0
    is_restored: bool = False
    """Like `is_forced`, this says how Requorum has recovered its cluster."""
    is_forced: bool = False
    is_copy: bool = False
    """It stands for a database without a WAL that the user has named, which may be from before a restore."""
    is_snapshot: bool = False
    """It stands for a snapshot or a backup that the user has named."""
    cluster_version: str = ""
    """The version that its files record, such as 3.5.0; empty if it is unknown."""
    has_crashed: bool = False
    """etcd crashes on its files although they look intact. Any other base is then preferred."""
