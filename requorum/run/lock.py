"""The lock on the control node that keeps two runs from changing one cluster."""

from requorum.remote.control_lock import Lock
from requorum.run.base_run import BaseRun
from requorum.run.copies import LOCK


def take_lock(run: BaseRun, *, seconds: float) -> None:
    """Take the cluster's lock on the control node. Raises LockedError."""
    holder = f"run {run.name} by {run.operator}, since {run.since}"
    run.lock = Lock(run.folder.parent / LOCK).take(holder, seconds=seconds)


def share_lock(run: BaseRun) -> None:
    """Share the controller's lock, in a worker. Raises LockedError."""
    run.lock = Lock(run.folder.parent / LOCK).share()
