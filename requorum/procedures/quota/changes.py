"""Reclaim space in the database of a running member.

etcd cannot be asked whether either change is needed. Both are harmless to repeat, so they are applied every time.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from requorum.changes.base import Change
from requorum.client.host import HostClient
from requorum.remote import Remote


@dataclass(frozen=True)
class _Maintenance(Change[Remote]):
    patience: int = field(repr=False)
    """The seconds that each request may take."""

    @property
    def seconds(self) -> float:
        return 2 * self.patience


@dataclass(frozen=True)
class Compact(_Maintenance):
    """Drop every revision before the current one, on all members. The files keep their size."""

    def describe(self) -> str:
        return "etcdctl compaction --physical <current revision>"

    def do(self, remote: Remote) -> bool:
        HostClient(remote).compact(self.patience)
        return True


@dataclass(frozen=True)
class Defragment(_Maintenance):
    """Rewrite one member's database without its free pages. The member answers no request meanwhile."""

    def describe(self) -> str:
        return "etcdctl defrag"

    def do(self, remote: Remote) -> bool:
        HostClient(remote).defragment(self.patience)
        return True
