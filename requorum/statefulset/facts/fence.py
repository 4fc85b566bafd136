"""The annotation that records which pods are kept out of the StatefulSet's range of ordinals."""

from dataclasses import dataclass

from requorum.statefulset.facts.annotations import Stored

FENCE = "requorum/fence"


@dataclass(frozen=True)
class Fence(Stored):
    """The fenced pods, and what is needed to restore the spec. It outlasts the recovery that has set it."""

    recovery: str
    pods: tuple[str, ...]
    size: int
    """The number of members without the fence."""
    start: int | None = None
    """The original `ordinals.start`; None if the spec had no `ordinals`."""
    deleted_claims: bool = False
    """The original spec had `whenScaled: Delete`."""
    cluster_id: str = ""
    """The cluster that was rebuilt without these pods."""
