"""Whether Kubernetes' garbage collector is stopped while deleted objects are written back."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Pause:
    """Where the controller manager is stopped for an undelete. Its changes are the same for a resumed run."""

    hosts: tuple[str, ...] = ()
    is_pending: bool = False
    """An earlier run has left a controller manager stopped."""
    risk: str = ""
    """Why a garbage collector may be running all the same, and what to do about it."""

    @property
    def is_complete(self) -> bool:
        """No controller manager is known to run during the writes."""
        return bool(self.hosts) and not self.risk

    @property
    def consequence(self) -> str:
        return (
            f"{', '.join(self.hosts)}: The controller manager will be stopped during the writes, so that its garbage "
            "collector forgets the deletion. That restarts the kubelet. etcd, the API and all other pods keep running. "
            "If this run is interrupted, run the same command again to start the controller manager again."
        )
