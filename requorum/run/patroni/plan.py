"""What a run does about Patroni."""

from dataclasses import dataclass

from requorum.etcd.storage.patroni import PatroniCluster


@dataclass(frozen=True)
class PatroniPlan:
    clusters: tuple[PatroniCluster, ...] = ()
    """Those whose outdated keys this run removes."""
    notices: tuple[tuple[str, str], ...] = ()
    """What the operator confirms, as pairs of label and text."""
    tasks: tuple[str, ...] = ()
    """What the operator has to do after the recovery."""
