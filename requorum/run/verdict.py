"""The verdicts. They are apart from the diagnosis, which takes long to import."""

from enum import StrEnum


class Verdict(StrEnum):
    """The state of the cluster, as far as the survey establishes it."""

    HEALTHY = "healthy"
    """The cluster has quorum, and nothing is pending."""
    DEGRADED = "degraded"
    """The cluster has quorum, but a voting member has failed or could not be inspected."""
    RESTARTABLE = "restartable"
    """The cluster accepts no writes, but needs no recovery: members must be started, or space must be freed."""
    UNFINISHED = "unfinished"
    """An earlier recovery has left steps pending, or a host has yet to join."""
    LOST = "lost"
    """The quorum cannot come back. A new cluster must be forced on the survivor."""
    RESTORE = "restore"
    """A new cluster is to start from the snapshot given with `--restore`, or such a restore is to be resumed."""
    UNDELETE = "undelete"
    """The cluster accepts writes, and the operator has asked for deleted keys to be brought back."""
    UNPROVEN = "unproven"
    """The facts are incomplete or contradict each other."""
