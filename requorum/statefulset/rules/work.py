"""The work that a diagnosis calls for, and the evidence that the rules may ask for."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from requorum.common.consent import LossKind
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.etcd.storage.auth_store import AuthStore
from requorum.etcd.storage.key_loss import KeyLoss
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.etcd.storage.usage import Usage
from requorum.remote.probes.disk import Room
from requorum.run.patroni.elections import ElectionForecast
from requorum.statefulset.facts.login import Login
from requorum.statefulset.facts.marker import Rebuild, Replacement, unpack_clusters
from requorum.statefulset.facts.survey import Replica
from requorum.statefulset.facts.volume import NearbyData, Volume

GIVEN_SNAPSHOT = "the snapshot"
"""Stands for the operator's snapshot where a pod's name is expected."""


@dataclass(frozen=True)
class Forecast:
    """What a rebuild will restore."""

    source: str
    revision: int
    key_count: int
    size: int
    losses: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    needs: frozenset[LossKind] = frozenset()
    """The losses to which the operator has to consent."""
    highest_revision: int = 0
    """The highest revision that a client may have seen."""
    sha256: str = ""
    """Set for a snapshot that is restored as it is."""
    patroni: tuple[PatroniCluster, ...] = ()
    users: AuthStore | None = None
    """Set if authentication is enabled."""
    had_auth: bool = False
    """The data that it replaces has authentication enabled."""
    has_credentials: bool = False
    """The inventory or the pods have a login for etcd."""
    v2_loss: str = ""
    """The sentence among `losses` about the volumes' v2 data, if there is one."""
    v2_keys: int = 0
    """How many v2 keys the given backup has. `losses` says that they are lost."""

    def with_loss(self, sentence: str) -> Forecast:
        """Return the forecast with one more loss, to which the operator has to consent."""
        return replace(self, losses=(*self.losses, sentence), needs=self.needs | {LossKind.REBUILD})


@dataclass(frozen=True)
class Work:
    """The plan of a StatefulSet's diagnosis."""

    rebuild: Rebuild | None = None
    forecast: Forecast | None = None
    start: tuple[str, ...] = ()
    """The pods that only have to start."""
    removals: tuple[int, ...] = ()
    """The IDs of members that are declared lost."""
    frees_space: bool = False
    is_nearly_full: bool = False
    """Space is freed before the alarm is raised, while clients write."""
    replacements: tuple[Replacement, ...] = ()
    disarms_corrupt: bool = False
    kept: tuple[str, ...] = ()
    """The members that serve before the first replacement."""
    lost: tuple[str, ...] = ()
    """The pods that are left out."""
    usage: Usage | None = None
    """What has filled the quota, if it is full."""
    fenced: tuple[str, ...] = ()
    """The pods that are outside the StatefulSet's range after the run."""
    unfenced: tuple[str, ...] = ()
    """The members of an earlier cluster that stay inside that range."""
    moves_fence: bool = False
    """The fence is set, changed or removed."""
    fatal_alarm: str = ""
    """The alarm for which a probe keeps stopping the members, so that only a rebuild can end it."""
    compacts_snapshot: bool = False
    """The old revisions are dropped before the restore, because the running members could not free their space safely."""
    joins_without_name: bool = False
    """DNS gives a pod its name only once it is Ready, so a new member has to connect to the leader first."""
    unread: tuple[str, ...] = ()
    """The lost pods whose volumes could not be read, except for those that an earlier run has discarded."""
    strangers: tuple[int, ...] = ()
    """The IDs of the lost members that have no pod."""
    abandoned: tuple[str, ...] = ()
    """The lost pods that keep their files, although those have writes that the cluster lacks."""
    misplaced: tuple[tuple[str, NearbyData], ...] = ()
    """The data outside the members' data directories that is discarded, each with its pod."""
    newest_source: str = ""
    """The pod with the newest data among a rebuild's sources."""
    warnings: tuple[str, ...] = ()
    left_out: tuple[Problem, ...] = ()
    """Why some pods of `lost` stay out although nobody has declared them lost. They have no data."""

    @property
    def replaced(self) -> tuple[str, ...]:
        return tuple(replacement.pod for replacement in self.replacements)

    @property
    def running(self) -> tuple[str, ...]:
        """The kept members that need no start."""
        return tuple(name for name in self.kept if name not in self.start)

    @property
    def final_members(self) -> tuple[str, ...]:
        return tuple(sorted({*self.kept, *self.replaced}))

    @property
    def repairs(self) -> bool:
        """It changes the running cluster in a way that cannot be undone."""
        return bool(self.removals or self.frees_space or self.replacements or self.disarms_corrupt)

    @property
    def disarms(self) -> bool:
        """An alarm blocks writes, or is expected to."""
        return (self.frees_space and not self.is_nearly_full) or self.disarms_corrupt

    @property
    def stops_all(self) -> bool:
        """It is a rebuild whose restored members have not begun to start."""
        return self.rebuild is not None and self.rebuild.stage != "starting"

    @property
    def patroni(self) -> tuple[PatroniCluster, ...]:
        """Patroni's clusters whose outdated keys the rebuild removes."""
        return unpack_clusters(self.rebuild.patroni) if self.rebuild else ()

    @property
    def restarted(self) -> tuple[str, ...]:
        """The pods that are deleted or created."""
        return (*self.start, *self.replaced)


class Inspector(Protocol):
    """Reads volumes and snapshots for the rules, which ask only for what they need."""

    @property
    def version(self) -> str:
        """The version of etcd in the template's image; empty if no pod has reported it."""

    def volumes(self, replicas: Sequence[Replica]) -> dict[str, Volume]:
        """Return what these members' volumes contain."""

    def rooms(self, replicas: Sequence[Replica]) -> dict[str, Room]:
        """Return the free space on those of their volumes that can be mounted."""

    def served(self, replica: Replica) -> Volume:
        """Return what a snapshot of a serving member contains."""

    def shares_history(self, name: str, other: str) -> bool | None:
        """Compare two volumes that have been read. None means that they have nothing to compare."""

    def shares_served_history(self, name: str, serving: Replica) -> bool | None:
        """Compare a volume with the snapshot of a serving member."""

    def shares_wal(self, name: str, other: str) -> bool | None:
        """Compare the WALs of two volumes that have been read. None means that they have nothing to compare."""

    def shares_served_wal(self, name: str, serving: Replica) -> bool | None:
        """Compare a volume's WAL with that of a serving member. Raises RefusalError if that cannot be read."""

    def find_served_damage(self, serving: Replica) -> str:
        """Return what `inspect` finds wrong with a serving member's keys; empty if nothing, or if its WAL cannot be read."""

    def may_have_voted_blank(self, replica: Replica) -> bool:
        """Return whether a member has voted after losing its data, or its WAL cannot be read. See `has_voted_blank`."""

    def is_ahead_of(self, name: str, other: str) -> bool:
        """Return whether a volume is known to have every write of another pod, and later ones."""

    def has_writes(self, name: str) -> bool:
        """Return whether a pod serves, or its volume has been read and has writes."""

    def nearby(self, replicas: Sequence[Replica]) -> dict[str, tuple[NearbyData, ...]]:
        """Return the data outside these members' data directories, as far as their volumes can be mounted at once."""

    def look_up(self, *, is_ready: bool) -> str:
        """Return why a pod with this readiness has no DNS name; empty if it has one. Raises RefusalError."""

    def compare_keys(self, kept: str, other: str) -> KeyLoss:
        """Return what keeping one pod's data loses of another's. Each must serve, or its volume must have been read.

        A name can also be `GIVEN_SNAPSHOT`, or the label of `NearbyData`.
        """

    def ask_patroni(self, clusters: tuple[PatroniCluster, ...], name: str, decisions: Decisions) -> ElectionForecast:
        """Return how Patroni's elections would end, as seen from beside a member."""

    def login(self, name: str, *, with_password: bool) -> Login:
        """Return the credentials for a member whose volume has been read."""

    def identify_request(self) -> str:
        """Return `Rebuild.request`. Raises RefusalError if the snapshot to restore is unusable."""

    def forecast(self, sources: Sequence[str], decisions: Decisions) -> Forecast:
        """Return what a rebuild from these volumes would restore. Raises RefusalError if there is nothing."""
