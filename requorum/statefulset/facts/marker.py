"""The annotations in which the StatefulSet records a recovery. The field names are a stored format."""

import base64
import json
import zlib
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from typing import Literal

from requorum.audit.decoding import decode
from requorum.audit.journal.records import AssessedLoss
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.run.loss import MissingWrites
from requorum.statefulset.facts.annotations import Stored, parse_annotation
from requorum.statefulset.facts.fence import Fence
from requorum.statefulset.facts.objects import Workload

MARKER = "requorum/recovery"
LAST_RESTORE = "requorum/restored"
"""Outlasts a restore, so that repeating its command does not take the cluster back again."""
PLAIN_RESTORE = "restore of"
"""Begins the request of a rebuild that uses none of the volumes' data."""
_RELEASED_NO_LOSS = "None. The volumes have no write that the new cluster will lack."

Stage = Literal["stopping", "installing", "starting", "aborting"]
"""How far a rebuild has come. From `installing` on, no volume has its old data in place."""


@dataclass(frozen=True)
class Restored:
    """What every restored member must have."""

    cluster_id: str
    revision: int
    """The first revision, after any bump."""
    key_count: int
    hashes: tuple[int, ...]
    """What `endpoint hashkv` may report for that revision."""
    keys_digest: str
    size: int
    bump: int
    is_bumped_in_file: bool = False
    """The snapshot already has the bump, because `snapshot restore` could not have made it."""
    first_index: int = 0
    """See `Restore.first_index`."""
    salvaged_up_to: int = 0
    """See `Lineage.salvaged_up_to`."""


@dataclass(frozen=True)
class Rebuild:
    """A new cluster that is restored into the volumes."""

    name: str
    """The run that began it. The cluster token and the directory on each volume are named after it."""
    pods: tuple[str, ...]
    """The pods that start from the snapshot."""
    sources: tuple[str, ...] = ()
    """The pods whose data is salvaged."""
    discarded: tuple[str, ...] = ()
    """The pods that have another history."""
    request: str = ""
    """Identifies the snapshot and the revision that the operator has asked for; empty for a plain salvage."""
    loss: str = ""
    """The text of `assessed_loss`. Releases up to 0.7.0 write and read only this."""
    stage: Stage = "stopping"
    holders: tuple[str, ...] = ()
    """The UIDs of the maintenance pods that held the members' names when the installation began."""
    restored: Restored | None = None
    """Set before anything is written to a volume."""
    old_ids: tuple[str, ...] = ()
    """The IDs of the clusters that it replaces."""
    patroni: str = ""
    """Patroni's clusters whose outdated keys are removed, from `pack_clusters`. A resumed run checks their elections."""
    assessed_loss: AssessedLoss | None = None
    missing: MissingWrites | None = None
    """What the pods' logs showed of the writes that no volume has."""

    def __post_init__(self) -> None:
        unpack_clusters(self.patroni)  # A malformed marker has to fail when it is read.

    @property
    def recorded_loss(self) -> AssessedLoss:
        """What the rebuild loses, also if an earlier release has written the marker."""
        if self.assessed_loss:
            return self.assessed_loss
        if self.loss == _RELEASED_NO_LOSS:
            return AssessedLoss("none")
        reasons = tuple(self.loss.splitlines())
        return AssessedLoss("since-snapshot" if self.request.startswith(PLAIN_RESTORE) else "unknown", reasons)

    @property
    def fetched(self) -> tuple[str, ...]:
        """The pods whose volumes are copied. One that has to wait behind the fence may still have the newest data."""
        return tuple(sorted({*self.pods, *self.sources, *self.discarded}))

    @property
    def token(self) -> str:
        return f"requorum-{self.name}"


@dataclass(frozen=True)
class Replacement:
    pod: str
    reason: str
    old_id: str = ""
    discards_writes: bool = False
    """Its data may have writes that the cluster lacks."""


@dataclass(frozen=True)
class Marker(Stored):
    """An unfinished recovery."""

    recovery: str
    operator: str
    size: int
    """The number of members."""
    replicas: int
    """The StatefulSet's replicas before the recovery."""
    deleted_claims: bool = False
    """It had `whenScaled: Delete` before the recovery."""
    plan: str = ""
    replacements: tuple[Replacement, ...] = ()
    rebuild: Rebuild | None = None
    is_past_no_return: bool = False
    fence: Fence | None = None
    """The fence before the recovery."""
    settings: dict[str, dict[str, str]] = field(default_factory=dict)
    """What was observed of each pod's settings. A resumed run has neither the pods nor their logs."""
    template: str = ""
    """The revision of the template to which those settings belong."""


def parse_marker(workload: Workload) -> Marker | None:
    """Return the StatefulSet's marker, if it has one. Raises RemoteError if it is malformed."""
    return parse_annotation(Marker, MARKER, workload.annotations, workload.target)


def describe_restore(request: str, cluster_id: str) -> str:
    """Return the value of `LAST_RESTORE`, without the revision at its end."""
    return f"{request} as cluster {cluster_id}"


def pack_clusters(clusters: Sequence[PatroniCluster]) -> str:
    """Return `Rebuild.patroni`. It is compressed, because an object's annotations must fit into 256 KiB."""
    if not clusters:
        return ""
    records = [asdict(cluster) | {"prefix": cluster.prefix.hex()} for cluster in clusters]
    return base64.b64encode(zlib.compress(json.dumps(records).encode())).decode()


def unpack_clusters(packed: str) -> tuple[PatroniCluster, ...]:
    """Return the clusters in `Rebuild.patroni`. Raises ValueError."""
    if not packed:
        return ()
    try:
        records = json.loads(zlib.decompress(base64.b64decode(packed)))
        return tuple(decode(PatroniCluster, record | {"prefix": bytes.fromhex(record["prefix"])}) for record in records)
    except (zlib.error, KeyError, TypeError) as error:
        raise ValueError(f"rebuild.patroni is malformed: {error}") from None
