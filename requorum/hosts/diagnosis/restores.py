"""What the hosts record of restores: one that is unfinished, and the one that made the present cluster.

Invariant: a record counts only together with data that has the cluster ID which it names. A restore takes a new token,
so no cluster from before it has that ID.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.etcd.restore import Restore
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.membership import quorum_of
from requorum.hosts.diagnosis.unreachable import Survey
from requorum.hosts.diagnosis.wording import resume_command
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.facts.restore import has_restored_data, started_hosts
from requorum.run.unknown import UnreachableHost


@dataclass(frozen=True)
class RestorePlan:
    """What a diagnosis has found about a restore."""

    restore: Restore | None = None
    """Under RESTORE, the restore to carry out."""
    snapshot: Snapshot | None = None
    """What `--restore` names or a replay makes; None if there is none, or if it is unusable."""
    is_already_restored: bool = False
    """The cluster already comes from that snapshot. The verdict is an ordinary one."""
    has_salvage_command: bool = False
    """A refusal offers a command that takes the members' files into account."""
    is_salvage: bool = False
    """The snapshot is to come from a replay, even if no option has asked for one."""
    survey: Survey | None = field(default=None, compare=False, repr=False)
    """The survey after its comparison with the snapshot. A new restore has dropped the markers from it."""


@dataclass(frozen=True)
class RestoredCluster:
    """A restore that a marker or a record describes, and the hosts that have its data."""

    marker: Marker
    restore: Restore
    hosts: tuple[HostFacts, ...]
    """The reached hosts with usable data of this cluster."""
    has_started: bool
    """It has passed its point of no return."""

    @property
    def is_serving(self) -> bool:
        return any(facts.api.is_healthy for facts in self.hosts)

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(facts.name for facts in self.hosts)

    @property
    def members(self) -> tuple[str, ...]:
        """The hosts on which a resumed run works."""
        if not self.has_started:
            return self.restore.hosts
        # The cluster may have accepted writes. A host that has lost its data since must not get the snapshot again.
        return tuple(name for name in self.restore.hosts if name in self.names)

    @property
    def needs_recovery(self) -> bool:
        """It has lost members since it started, so the steps of a restore cannot finish it."""
        all_hosts = self.restore.hosts
        if len(self.members) < quorum_of(len(all_hosts)):
            return True  # Starting the remaining members would not give them a quorum.
        # Once the remaining members serve, the others have to join as new members.
        return self.members != all_hosts and self.is_serving

    def describe(self) -> str:
        state = "has started" if self.has_started else "has not started yet"
        return f"Restore {self.marker.recovery}, begun by {self.marker.operator}, is unfinished. Its cluster {state}."

    def advise_finishing(self) -> str:
        if self.needs_recovery:
            return lines("Finish that restore first:", command(invocation.command("recovery", restore="")))
        finish = "Finish it:" if self.restore.replayed else "Finish it. Any copy of that snapshot will do:"
        undo = () if self.has_started else ("Or undo it:", command(invocation.command("abort")))
        return lines(finish, resume_command(self.restore), *undo)

    def refuse_other(self, snapshot: Snapshot | None) -> Problem:
        """Return the refusal of a run that has no snapshot, or another one than this unfinished restore."""
        restore = self.restore
        remedy = self.advise_finishing()
        summary = f"The restore of {restore.source} (SHA-256 {restore.snapshot[:16]}) is unfinished"
        if snapshot is None:
            return Problem("restore-unfinished", "", f"{summary}, and its cluster has no quorum yet.", remedy)
        other = f"{snapshot.label} is another snapshot (SHA-256 {snapshot.sha256[:16]})."
        return Problem("restore-other-snapshot", "", f"{summary}. {other}", remedy)


def find_unfinished(reached: Sequence[HostFacts]) -> RestoredCluster | None:
    """Return the restore that has to be resumed; None if there is none, or if only an ordinary recovery can continue it."""
    markers = [facts.marker for facts in reached if facts.marker and facts.restore]
    if not markers:
        return None
    # Recovery IDs sort by time. Within one restore, a single marker that records a forced start is enough.
    newest = max(markers, key=lambda marker: (marker.recovery, marker.forces))
    if newest.forces:
        return None  # A member has been forced since, so the restore's member list no longer applies.
    for facts in reached:
        if facts.restored_by and facts.restored_by.recovery >= newest.recovery:
            return None  # This restore or a later one has finished, and only a marker is left over.
    return _describe(newest, reached)


def find_resumable(reached: Sequence[HostFacts]) -> RestoredCluster | None:
    """Return the unfinished restore, unless it has started and all of its data is gone again."""
    unfinished = find_unfinished(reached)
    if unfinished and unfinished.has_started and not unfinished.hosts:
        return None
    return unfinished


def find_restored_cluster(reached: Sequence[HostFacts]) -> RestoredCluster | None:
    """Return the newest restored cluster that has started and whose data is still on some host."""
    markers = list(_restore_markers(reached))
    for facts in reached:
        for marker in (facts.marker, facts.forced_by):
            if marker and marker.bump:  # This kind of revision bump has restored the survivor's database.
                markers.append(as_record(marker))
    markers.sort(key=lambda marker: marker.recovery)
    for marker in reversed(markers):
        cluster = _describe(marker, reached)
        if cluster and cluster.hosts and cluster.has_started:
            return cluster
    return None


def _restore_markers(reached: Sequence[HostFacts]) -> Iterator[Marker]:
    """Yield the markers of unfinished restores and the records of finished ones."""
    for facts in reached:
        for marker in (facts.marker, facts.restored_by):
            if marker and marker.restore:
                yield marker


def record_for(reached: Iterable[HostFacts]) -> Marker | None:
    """Return what every member is to have in `RESTORED_PATH` when a run ends; None if the cluster was not restored."""
    hosts = list(reached)
    cluster = find_unfinished(hosts) or find_restored_cluster(hosts)
    return as_record(cluster.marker) if cluster else None


def as_record(marker: Marker) -> Marker:
    """Return the marker of a restore without what only an unfinished recovery needs. It is the same on every host.

    A revision bump that restores the survivor's database counts as a restore, because it makes a new cluster in the same way.
    """
    marker = replace(marker, restore=marker.bump or marker.restore, bump=None, decided=None)
    return replace(marker, members=(), found=None, way_back="", unseen=(), forces=False, term=0, lossless=False)


def find_superseded(reached: Sequence[HostFacts]) -> dict[str, str]:
    """Return the hosts that took no part in a restore and still have the old cluster, each with a restored host."""
    cluster = find_restored_cluster(reached)
    if cluster is None:
        return {}
    return {facts.name: cluster.names[0] for facts in reached if _is_superseded(facts, cluster)}


def is_outdated(facts: HostFacts, marker: Marker, reached: Sequence[HostFacts]) -> bool:
    """Return whether a host's recovery marker is void because of a restore, its own or a later one."""
    if any(other.recovery > marker.recovery for other in _restore_markers(reached)):
        return True  # A new restore replaces any unfinished recovery.
    if marker.restore is None:
        return False
    if any(host.marker and host.marker.recovery > marker.recovery for host in reached):
        return True  # A later recovery has begun, so this restore must not be resumed.
    if facts.api.is_healthy and facts.cluster_id == marker.restore.cluster_id:
        # If the restore has finished, a run was interrupted while it removed the markers. The next run removes this one.
        return False
    return any(host.restored_by and host.restored_by.recovery == marker.recovery for host in reached)


def without_markers(survey: Survey) -> dict[str, HostFacts | UnreachableHost]:
    """Return the survey on which a new restore begins. It replaces any unfinished recovery, and has its own baseline."""
    unmarked = dict(survey)
    for name, facts in survey.items():
        if isinstance(facts, HostFacts):
            unmarked[name] = replace(facts, marker=None)
    return unmarked


def _describe(marker: Marker, reached: Sequence[HostFacts]) -> RestoredCluster | None:
    if marker.restore is None:
        return None
    hosts = tuple(facts for facts in reached if _has_data_of(facts, marker.restore))
    marked = [facts for facts in reached if facts.marker and facts.marker.recovery == marker.recovery]
    # The directory that shows a host's stage is removed before the marker is. So a host that has the cluster's data
    # without such a stage shows that the cluster has started, and so does one that serves.
    is_past_stages = any(facts.api.is_healthy or not has_restored_data(facts) for facts in hosts)
    return RestoredCluster(marker, marker.restore, hosts, is_past_stages or bool(started_hosts(marked)))


def _has_data_of(facts: HostFacts, restore: Restore) -> bool:
    """Return whether a host has usable data of the restored cluster.

    Emptied hosts that have the restore's token can bootstrap under its IDs, but not at its revision.
    """
    if facts.cluster_id != restore.cluster_id:
        return False
    if facts.api.is_healthy and facts.api.status is not None:
        return facts.api.status.revision >= restore.revision
    data = facts.data
    if data is None or data.busy:
        return True  # etcd is running under that cluster ID. A database that was not read is not known to be damaged.
    if data.error:
        return False
    return (data.revision or 0) >= restore.revision


def _is_superseded(facts: HostFacts, cluster: RestoredCluster) -> bool:
    """Return whether a host still has the data of the cluster that a restore has replaced."""
    restore = cluster.restore
    if facts.name in restore.hosts:
        return False  # The restore has moved its old data aside, so nobody has decided about what it has now.
    if facts.cluster_id in (None, restore.cluster_id):
        return False
    if facts.restored_by and facts.restored_by.recovery >= cluster.marker.recovery:
        return False  # It has since been a member of this restored cluster or of a later one.
    unfinished_restore = facts.marker if facts.restore else None
    for marker in (facts.forced_by, unfinished_restore):
        if marker and marker.recovery > cluster.marker.recovery:
            return False  # A later recovery has made a cluster here, which may have newer writes.
    if facts.name in restore.absent:
        return True
    # The restore did not know this host. Unless it lists one of the restored members, it may be of an unrelated cluster.
    return any(facts.urls_of_members.intersection(member.peer_urls) for member in restore.members)
