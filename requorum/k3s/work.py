"""What the operator has to do on the servers. `rules` decides it, and `commands` puts its next stage into words."""

from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.etcd.api.responses import Member
from requorum.k3s.settings import Token


@dataclass(frozen=True)
class Salvage:
    """How the snapshot of a restore is made."""

    arguments: tuple[str, ...]
    """Those of `requorum salvage`."""
    output: str
    revision: int
    """The predicted revision, before the bump."""
    remarks: tuple[str, ...] = ()
    loss: str = ""
    """What the snapshot may lack."""
    lacks_only_voters: bool = False
    """It has everything in the servers' WALs. Only what other voters had is in doubt."""


@dataclass(frozen=True)
class Work:
    findings: tuple[Problem, ...] = ()
    """What is wrong with each server."""
    kept: tuple[str, ...] = ()
    """The servers that keep their data, or the one that restores the snapshot. The others join the first."""
    starts: tuple[str, ...] = ()
    rejoins: tuple[str, ...] = ()
    lost: tuple[str, ...] = ()
    """The reached servers that `--lost` names. They are stopped and disabled, and do not rejoin."""
    stops: tuple[str, ...] = ()
    """Those of them that are still running."""
    removals: tuple[Member, ...] = ()
    enlarged: tuple[str, ...] = ()
    """The servers that restart with a larger quota."""
    renewals: tuple[str, ...] = ()
    """The servers that restart to renew their certificates."""
    cleanups: tuple[str, ...] = ()
    """The servers that still have settings which only their join needed."""
    alarms: tuple[int, ...] = ()
    """The members whose NOSPACE alarm is to be disarmed."""
    size: int = 0
    """That of the largest database, in bytes."""
    token: Token | None = None
    """The token that the data needs; None if it has no key that shows this."""
    salvage: Salvage | None = None
    snapshot: str = ""
    """The file that is ready to be restored."""
    snapshot_sha256: str = ""

    @property
    def restores(self) -> bool:
        return bool(self.salvage or self.snapshot)

    def __bool__(self) -> bool:
        on_servers = (self.starts, self.rejoins, self.enlarged, self.renewals, self.cleanups, self.stops)
        return self.restores or any((*on_servers, self.removals, self.alarms))
