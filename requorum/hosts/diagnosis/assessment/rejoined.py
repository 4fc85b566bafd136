"""A quorum that has returned only because emptied members rejoined under their old IDs.

Such a member forgot what it had acknowledged, and elected the last member with data, which may have lagged. Clients
that saw the later revisions then miss events, and only a revision bump ends their watches. A bump needs a forced start.

Invariant: such a cluster is forced only if the survivor has every write that this quorum has acknowledged. Several rejoined
members can commit without it, so their WALs are compared again once they are stopped. While the cluster takes writes,
the force also needs a flag. See `run.force_guard`.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from requorum.common.wording import lines
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import voter_ids_of
from requorum.hosts.diagnosis.assessment.histories import history_of
from requorum.hosts.diagnosis.assessment.hosts import Assessment, DataStatus
from requorum.hosts.diagnosis.assessment.selection import Selection
from requorum.hosts.diagnosis.bump import can_bump
from requorum.hosts.diagnosis.keep_stopped import stays_stopped
from requorum.hosts.diagnosis.lineage import first_difference, is_half_forced
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.outvoted import has_voted_blank


@dataclass(frozen=True)
class RejoinedVoters:
    """The emptied hosts that have elected the only member that kept its data."""

    hosts: tuple[HostFacts, ...]
    survivor: HostFacts

    @property
    def description(self) -> str:
        return f"{names_of(self.hosts)} rejoined without data and elected {self.survivor.name}, which may have lagged."

    @property
    def loss_without_bump(self) -> str:
        return lines(
            self.description,
            "Any write that reached only the lost members is lost, and clients may still have it in their caches.",
            "The revision is not bumped. Restart every client that watches etcd or caches its keys by revision.",
        )

    @property
    def is_electing(self) -> bool:
        """Whether they are running but not serving yet, so that their WALs are about to change."""
        return not self.survivor.api.is_healthy and all(facts.processes for facts in (self.survivor, *self.hosts))

    def allows_bump(self, inventory: Inventory) -> bool:
        """Return whether a forced start would be followed by a bump, which is its only purpose here."""
        if self.survivor.own_marker is not None:
            return True  # A recovery has begun on this survivor, and a resumed run must reach the same verdict.
        if inventory.etcd.bump_revision is False:
            return False
        return can_bump(self.survivor)

    @property
    def selection(self) -> Selection:
        """The selection that keeps only the survivor's data."""
        return Selection(history_of(self.survivor), settled=self.hosts)

    def assess(self) -> list[Assessment]:
        reason = "Its own data is gone. It has only what it has received since it rejoined."
        return [Assessment(facts.name, DataStatus.REJOINED, reason=reason) for facts in self.hosts]


def find_rejoined_voters(kept: Sequence[HostFacts]) -> RejoinedVoters | None:
    """Return the voters that have restored the quorum without their data; None if the facts show none."""
    with_data = [facts for facts in kept if _has_written_data(facts)]
    rejoined = tuple(filter(_has_voted_without_data, with_data))
    if not rejoined:
        return None
    others = [facts for facts in with_data if facts not in rejoined]
    if len(others) != 1:
        return None  # If two members have kept their data, a quorum need not have included the one that is forced.
    survivor = others[0]
    data = survivor.on_disk
    if data is None or data.error:
        return None  # Unreadable data cannot be shown to have every write.
    if survivor.own_marker is not None and not survivor.own_marker.forces:
        return None  # An unfinished recovery has kept this quorum, and must not turn into a forced start.
    if not all(_follows(facts, survivor, data) for facts in rejoined):
        return None
    return RejoinedVoters(rejoined, survivor)


def _has_written_data(facts: HostFacts) -> bool:
    if facts.data is not None and facts.data.unwritten:
        return False
    return facts.has_data


def _has_voted_without_data(facts: HostFacts) -> bool:
    """Return whether a member voted with an empty WAL, and the membership has not changed since.

    The second member of a new cluster votes that way too, but a third is added after that vote.
    """
    log = facts.on_disk.log if facts.on_disk is not None else None
    if log is None:
        return False
    if has_voted_blank(log):
        return True  # The first node writes its own bootstrap entry before it can vote.
    if not log.empty_vote_term:
        return False
    return not log.has_changed_members_since(log.empty_vote_term)


def _follows(facts: HostFacts, survivor: HostFacts, data: DataDir) -> bool:
    """Return whether a rejoined voter belongs to the survivor's cluster, and has committed nothing that the survivor lacks."""
    own = facts.on_disk
    if own is None or own.log is None or data.log is None:
        return False
    if own.cluster_id != data.cluster_id:
        return False  # It has voted in another cluster.
    # An interrupted forced start has already removed the other voters from the survivor's list.
    members = own.members if is_half_forced(survivor) else data.members
    voters = voter_ids_of(members)
    if len(voters) < 3:
        return False  # The second member of a new cluster also votes with an empty WAL, and has lost nothing.
    if own.node_id not in voters:
        return False  # A learner has not restored the quorum.
    if first_difference((facts, own), (survivor, data)):
        return False  # It has committed an entry that a forced start would lose.
    if survivor.api.is_healthy:
        # A member that serves a linearizable read has every committed entry. Its disk may seem to lag, because the two
        # disks were read at different times.
        return True
    return own.last_committed <= data.log.last_index and (own.log.commit_term or 0) <= data.last_term


def is_about_to_serve(facts: HostFacts, voters: int) -> bool:
    """Return whether an emptied kubeadm node is starting, or has yet to try, and will then rejoin or bootstrap a cluster."""
    if not facts.advisor.implies_control_plane:
        return False
    if facts.marker:
        return False  # A recovery has taken charge of this host.
    if stays_stopped(facts) or not facts.unit.runtime.runs_at_boot:
        return False  # Nothing will start etcd, so the survey would wait in vain.
    initial_members = {name for name, _ in facts.conf.initial_cluster}
    if len(initial_members) not in (1, voters):
        return (
            False  # etcd bootstraps if it lists only itself, and rejoins if it lists every voter. Otherwise it exits.
        )
    has_tried = "member" in facts.machine.data_entries  # etcd creates that directory when it starts.
    return bool(facts.processes) or not has_tried
