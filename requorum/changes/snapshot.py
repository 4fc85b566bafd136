"""Choose how a snapshot is saved: with etcdctl on the host, unless a platform has a method of its own."""

from __future__ import annotations

from typing import Protocol, runtime_checkable

from requorum.changes.backup import SaveSnapshot
from requorum.changes.base import Change
from requorum.facts.host import HostFacts


@runtime_checkable
class SnapshotProvider(Protocol):
    """Implemented by the `ClientState` of a platform that has its own way to save a snapshot."""

    def saves_snapshots(self, facts: HostFacts) -> bool:
        """Return whether the platform's method applies to the member on this host."""

    def save_snapshot(self, facts: HostFacts, directory: str) -> Change:
        """Return the change that saves a snapshot in a directory."""

    def remove_partial_snapshot(self, facts: HostFacts) -> Change:
        """Return the change that removes what an interrupted `save_snapshot` has left behind."""


def snapshot_change(facts: HostFacts, directory: str) -> Change:
    """Return the change that saves a snapshot of this host's member in a directory."""
    provider = _provider(facts)
    return provider.save_snapshot(facts, directory) if provider else SaveSnapshot(facts.name, directory)


def snapshot_cleanup(facts: HostFacts) -> list[Change]:
    """Return the changes that remove what an interrupted snapshot may have left outside the backup directory."""
    provider = _provider(facts)
    return [provider.remove_partial_snapshot(facts)] if provider else []


def _provider(facts: HostFacts) -> SnapshotProvider | None:
    providers = (client for client in facts.clients.values() if isinstance(client, SnapshotProvider))
    return next((provider for provider in providers if provider.saves_snapshots(facts)), None)
