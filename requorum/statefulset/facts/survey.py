"""What Kubernetes and the running members report. Readiness is left out, because a Ready pod may serve other data."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from requorum.etcd.api.responses import Member, MemberList, Status
from requorum.etcd.storage.backend import DbMember
from requorum.inventory.statefulset import Target
from requorum.offline.logs.contact import Event
from requorum.statefulset.facts.log import ContainerLog
from requorum.statefulset.facts.marker import Marker, Rebuild, Replacement
from requorum.statefulset.facts.objects import REVISION_LABEL, Claim, Pod, Workload
from requorum.statefulset.facts.obstacles import Obstacle
from requorum.statefulset.facts.settings import Settings

RESTORE_LIST = "/snapshots/.disaster_recovery"
"""In this file, Bitnami's start script tells the other pods to restore the periodic snapshot too."""


class Fingerprint(NamedTuple):
    """A member's data at a common revision. Members of one history have the same fingerprint."""

    cluster_id: int
    revision: int
    hash: int | None
    """None if a check could not log in."""


@dataclass(frozen=True)
class Replica:
    """One of the StatefulSet's ordinals."""

    name: str
    settings: Settings
    """Those of the template, with which it would start."""
    pod: Pod | None = None
    """The member's own pod."""
    holder: Pod | None = None
    """A maintenance pod that has its name instead."""
    claims: Mapping[str, Claim | None] = field(default_factory=dict)
    status: Status | None = None
    status_seconds: float = field(default=0, compare=False)
    """How long the request for the status took."""
    members: MemberList | None = None
    """Set if it has served a linearizable read."""
    revision: int = 0
    fingerprint: Fingerprint | None = None
    key_count: int | None = None
    """It is read only if the members differ."""
    error: str = ""
    """Why etcdctl has failed in its pod."""
    obstacle: Obstacle | None = None
    """Set if it could not be asked. It may then be serving."""
    node_error: str = ""
    """Why the API server cannot reach its node."""
    warning: str = field(default="", compare=False)
    """Its pod's last warning event. It is read only if its container has never run."""
    log: ContainerLog = field(default_factory=ContainerLog)
    contact: tuple[Event, ...] = field(default=(), compare=False)
    """What its log shows of its contact with its peers, by its node's clock. It is read unless it serves."""

    @property
    def is_serving(self) -> bool:
        return self.members is not None

    @property
    def is_running(self) -> bool:
        return self.pod is not None and self.pod.is_running

    @property
    def is_ready(self) -> bool:
        return self.pod is not None and self.pod.is_ready

    @property
    def has_volume(self) -> bool:
        return all(claim is not None and claim.phase == "Bound" for claim in self.claims.values())

    def has_alarm(self, kind: str) -> bool:
        return self.status is not None and any(kind in error for error in self.status.errors)

    def is_listed_as(self, member: Member | DbMember) -> bool:
        """Return whether an entry of a member list is meant for this pod."""
        if member.name and member.name == self.settings.name:
            return True
        return any(url in self.settings.peer_urls or f"//{self.name}." in url for url in member.peer_urls)


@dataclass(frozen=True)
class Survey:
    workload: Workload
    replicas: Mapping[str, Replica]
    marker: Marker | None = None
    dns_error: str = ""
    """Why one running pod cannot resolve the name of another, which is a Ready one if there is any."""
    has_restore_list: bool = False
    """`RESTORE_LIST` exists, or could not be looked for."""
    has_ordinals: bool = True
    """Kubernetes supports `ordinals.start`."""
    settings_obstacle: str = ""
    """Why no temporary pod could read the template's variables and files."""

    @property
    def target(self) -> Target:
        return self.workload.target

    @property
    def rebuild(self) -> Rebuild | None:
        """The rebuild that an earlier run has begun."""
        return self.marker.rebuild if self.marker else None

    @property
    def uninstalled_rebuild(self) -> Rebuild | None:
        """That rebuild, if it has not begun to install its data."""
        return self.rebuild if self.rebuild and self.rebuild.stage == "stopping" else None

    @property
    def replacements(self) -> tuple[Replacement, ...]:
        """The replacements that an earlier run has begun."""
        return self.marker.replacements if self.marker else ()

    @property
    def fenced(self) -> tuple[str, ...]:
        """The pods that an earlier run has fenced."""
        fence = self.workload.fence
        return fence.pods if fence else ()

    @property
    def serving(self) -> list[Replica]:
        return [replica for replica in self.replicas.values() if replica.is_serving]

    @property
    def failed(self) -> list[Replica]:
        return [replica for replica in self.replicas.values() if not replica.is_serving]

    @property
    def unasked(self) -> list[Replica]:
        """The members that could not be asked, except for those that an earlier run has fenced or begun to replace."""
        given_up = {*self.fenced, *(replacement.pod for replacement in self.replacements)}
        return [replica for replica in self.failed if replica.obstacle and replica.name not in given_up]

    @property
    def is_quorum_unknown(self) -> bool:
        """No member is known to serve, but that may be only because of those that could not be asked."""
        unreachable = [replica for replica in self.failed if replica.node_error and replica.name not in self.fenced]
        if self.serving:
            return False
        if not self.unasked:
            return 2 * len(unreachable) > len(self.replicas) - len(self.fenced)
        unknown = names_of([*self.unasked, *unreachable])
        down = [replica for replica in self.failed if replica.name not in unknown and not self._may_have_left(replica)]
        return len(unknown) > len(down)

    def _may_have_left(self, replica: Replica) -> bool:
        """Return whether a member may have been removed, so that the others need fewer votes."""
        if replica.log.is_rejected or replica.name in self.fenced:
            return True
        is_being_replaced = any(replacement.pod == replica.name for replacement in self.replacements)
        return is_being_replaced or replica.name not in self.workload.pods_in_range

    @property
    def lacks_hashes(self) -> bool:
        return any(replica.fingerprint and replica.fingerprint.hash is None for replica in self.serving)

    @property
    def histories(self) -> list[list[Replica]]:
        """The serving members, grouped by their data. The largest group is first."""
        groups: dict[Fingerprint | None, list[Replica]] = {}
        for replica in self.serving:
            groups.setdefault(replica.fingerprint, []).append(replica)
        return sorted(groups.values(), key=len, reverse=True)

    @property
    def members(self) -> MemberList:
        """The member list of the largest serving group; an empty one without quorum."""
        for history in self.histories:
            if history[0].members:
                return history[0].members
        return MemberList(0, ())

    @property
    def outdated(self) -> list[str]:
        """The serving pods that are from an earlier template."""
        pods = [replica.pod for replica in self.serving if replica.pod]
        return [pod.name for pod in pods if pod.labels.get(REVISION_LABEL) != self.workload.revision]

    def has_alarm(self, kind: str) -> bool:
        return any(replica.has_alarm(kind) for replica in self.serving)


def names_of(replicas: Iterable[Replica]) -> tuple[str, ...]:
    return tuple(replica.name for replica in replicas)
