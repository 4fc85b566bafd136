"""A quorum that has returned only because an emptied kubeadm node rejoined under its old ID.

That node forgot what it had acknowledged, and elected the last member with data, which may have lagged. Kubernetes clients
that saw the later revisions then miss events, and only a revision bump makes them list again. A bump needs a forced start.

Invariant: such a cluster is forced only if every quorum since the election included the survivor, so that the forced start
keeps every write that this quorum has acknowledged.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from requorum.common.wording import lines
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import quorum_of, voter_ids_of
from requorum.hosts.diagnosis.assessment.histories import History
from requorum.hosts.diagnosis.assessment.hosts import Assessment, Standing
from requorum.hosts.diagnosis.assessment.selection import Selection
from requorum.hosts.diagnosis.bump import can_bump
from requorum.hosts.diagnosis.keep_stopped import stays_stopped
from requorum.hosts.diagnosis.lineage import first_difference, is_half_forced
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory


@dataclass(frozen=True)
class RejoinedVoters:
    """The emptied hosts that have elected the only member that kept its data."""

    hosts: tuple[HostFacts, ...]
    survivor: HostFacts

    @property
    def description(self) -> str:
        return (
            f"{names_of(self.hosts)} lost its data, rejoined under its old ID and elected {self.survivor.name}, "
            "which may have lagged."
        )

    @property
    def loss_without_bump(self) -> str:
        return lines(
            f"Unknown. {self.description}",
            "Any write that reached only the lost members is lost, and clients may still have it in their caches.",
            "The revision is not bumped. Restart the API servers, the kubelets and every controller that watches them.",
        )

    @property
    def is_electing(self) -> bool:
        """Whether they are running but not serving yet, so that their WALs are about to change."""
        return not self.survivor.api.is_healthy and all(facts.processes for facts in (self.survivor, *self.hosts))

    def allows_bump(self, inventory: Inventory) -> bool:
        """Return whether a forced start would be followed by a bump, which is its only purpose here."""
        is_wanted = inventory.etcd.bump_revision is not False
        return self.survivor.own_marker is not None or (is_wanted and can_bump(self.survivor))

    @property
    def selection(self) -> Selection:
        """The selection that keeps only the survivor's data."""
        return Selection(History((self.survivor,)), settled=self.hosts)

    def assess(self) -> list[Assessment]:
        reason = "Its own data is gone. It has only what it has received since it rejoined."
        return [Assessment(facts.name, Standing.REJOINED, reason=reason) for facts in self.hosts]


def find_rejoined_voters(kept: Sequence[HostFacts]) -> RejoinedVoters | None:
    """Return the voters that have restored the quorum without their data; None if the facts show none."""
    with_data = [f for f in kept if f.has_data and not (f.data is not None and f.data.unwritten)]
    rejoined = tuple(filter(_has_voted_without_data, with_data))
    others = [facts for facts in with_data if facts not in rejoined]
    if not rejoined or len(others) != 1 or not (survivor := others[0]).advisor.implies_control_plane:
        return None
    data = survivor.on_disk
    if data is None or data.error or (survivor.own_marker is not None and not survivor.own_marker.forces):
        return None
    all_depend = all(_depends_on(facts, survivor, data, len(rejoined)) for facts in rejoined)
    return RejoinedVoters(rejoined, survivor) if all_depend else None


def _has_voted_without_data(facts: HostFacts) -> bool:
    """Return whether a member voted with an empty WAL, and the membership has not changed since.

    The second member of a new cluster votes that way too, but a third is added after that vote.
    """
    log = facts.on_disk.log if facts.on_disk is not None else None
    if log is None or not log.empty_vote_term:
        return False
    return all(change.term < log.empty_vote_term for change in log.conf_changes)


def _depends_on(facts: HostFacts, survivor: HostFacts, data: DataDir, rejoined: int) -> bool:
    """Return whether a rejoined voter needs the survivor for a quorum, and has committed nothing that the survivor lacks."""
    own = facts.on_disk
    if own is None or own.log is None or data.log is None or own.cluster_id != data.cluster_id:
        return False
    voters = voter_ids_of((own if is_half_forced(survivor) else data).members)
    if len(voters) < 3 or rejoined >= quorum_of(len(voters)) or own.node_id not in voters:
        return False
    if first_difference((facts, own), (survivor, data)):
        return False
    # A member that serves a linearizable read has every committed entry. The two disks were read at different times.
    has_all = own.last_committed <= data.log.last_index and (own.log.commit_term or 0) <= data.last_term
    return survivor.api.is_healthy or has_all


def is_about_to_serve(facts: HostFacts, voters: int) -> bool:
    """Return whether an emptied kubeadm node is starting, or has yet to try, and will then rejoin or bootstrap a cluster.

    It does so if it lists every voter, or only itself. With any other list etcd exits.
    """
    is_node = facts.advisor.implies_control_plane
    if not is_node or facts.marker or stays_stopped(facts) or not facts.unit.runtime.runs_at_boot:
        return False
    can_start = len({name for name, _ in facts.conf.initial_cluster}) in (1, voters)
    return can_start and (bool(facts.processes) or "member" not in facts.machine.data_entries)
