"""The interface through which a salvage gets its files, from hosts or from local paths."""

from collections.abc import Sequence
from typing import Protocol

from requorum.offline.salvage.advice import Advice
from requorum.offline.salvage.bases import Bases, Member
from requorum.offline.salvage.voters import Voters
from requorum.offline.salvage.wals import ClusterLog, Wals


class Provider(Protocol):
    members: Sequence[Member]
    bases: Bases
    wals: Wals
    advice: Advice
    version: str
    """The version of the etcd that would replay the entries; empty if it is unknown."""
    preferred: str
    """The name of the member whose keys are kept if the members differ and no majority decides; empty for none."""

    def find_voters(self, log: ClusterLog) -> list[Voters]:
        """Return each set of voters that may have acknowledged the last writes; none if they are unknown."""

    def close(self) -> None:
        """Close the files, and remove any copies."""
