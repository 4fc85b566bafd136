"""The lock on the StatefulSet.

Invariant: a run patches the StatefulSet only together with a test that the lock is its own, and renews the lock before
any other change. A lock whose heartbeat stands still may be taken over. That needs no common clock.
"""

import threading
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from requorum.audit.journal.file import utc_now
from requorum.common.threads import start_daemon
from requorum.common.waiting import wait_out
from requorum.remote import RemoteError
from requorum.remote.control_lock import LockedError
from requorum.statefulset.access.kubectl import Kubectl, RepeatFailedError
from requorum.statefulset.facts.marker import MARKER
from requorum.statefulset.facts.objects import Workload
from requorum.statefulset.facts.settings import Json

LOCK = "requorum/lock"
HEARTBEAT = "requorum/heartbeat"
HEARTBEAT_SECONDS = 5
ABANDONED_SECONDS = 20
_ATTEMPTS = 5


def annotation_path(name: str) -> str:
    """Return the path of an annotation in a JSON patch."""
    return f"/metadata/annotations/{name.replace('/', '~1')}"


def setting(path: str, value: object) -> Json:
    """Return the operation of a JSON patch that sets a field."""
    return {"op": "add", "path": path, "value": value}


@dataclass(frozen=True)
class LockState:
    """The annotations that any other run would change."""

    holder: str = ""
    heartbeat: str = ""
    marker: str = ""

    @classmethod
    def of(cls, workload: Workload) -> LockState:
        return cls(*(workload.annotations.get(name, "") for name in (LOCK, HEARTBEAT, MARKER)))

    @property
    def run(self) -> str:
        """The name of the run that holds the lock."""
        return self.holder.removeprefix("run ").partition(" ")[0]


class StatefulSetLock:
    def __init__(self, kubectl: Kubectl, holder: str) -> None:
        self._kubectl = kubectl
        self._holder = holder
        self._is_taken = False
        self._released = threading.Event()

    def is_abandoned(self, seen: LockState) -> bool:
        """Watch another run's lock, and return whether its heartbeat has stopped."""

        def find_silence() -> str:
            return "no heartbeat" if LockState.of(self._kubectl.unrecorded.workload()) == seen else ""

        return bool(wait_out(find_silence, ABANDONED_SECONDS))

    def take(self, seen: LockState, *, is_breaking: bool) -> None:
        """Take the lock, provided that no other run has acted since `seen`. Raises LockedError and RemoteError."""
        for _ in range(_ATTEMPTS):  # The controller's updates of the status cause conflicts too.
            workload = self._kubectl.workload()
            state = LockState.of(workload)
            if state.holder == self._holder:  # The answer to the patch was lost.
                self._hold()
                return
            if is_breaking:
                state = replace(state, heartbeat=seen.heartbeat)
            if state != seen:
                break
            metadata = {
                "resourceVersion": workload.manifest["metadata"]["resourceVersion"],
                "annotations": {LOCK: self._holder, HEARTBEAT: utc_now()},
            }
            if self._kubectl.patch_workload({"metadata": metadata}):
                self._hold()
                return
        raise LockedError("Another run has worked on the StatefulSet since the survey.", "Run the same command again.")

    def patch(self, *operations: Json) -> None:
        """Apply a JSON patch to the StatefulSet and renew the lock. Raises RemoteError, also if the lock is lost."""
        try:
            self._patch(self._kubectl if operations else self._kubectl.unrecorded, operations)
        except RemoteError as error:
            workload = self._kubectl.workload()
            holder = LockState.of(workload).holder
            # A patch that removes something fails when it is repeated.
            if isinstance(error, RepeatFailedError) and self._has_applied(operations, workload):
                return
            if holder == self._holder:
                raise
            raise RemoteError(
                str(self._kubectl.target),
                expected="this run holds the lock",
                found=f"it is held by {holder or 'no run'}",
                advice="Let any other run finish. Then run the same command again.",
            ) from None

    def release_with(self, *operations: Json) -> None:
        """Apply a last patch, which also releases the lock. Raises like `patch`."""
        self.patch(*operations, *_removals())
        self._released.set()

    def close(self) -> None:
        """Release the lock if this process has taken it. If that fails, the next run finds it abandoned."""
        if self._is_taken and not self._released.is_set():
            self._released.set()
            with suppress(RemoteError):
                self._patch(self._kubectl.unrecorded, _removals())

    def _hold(self) -> None:
        self._is_taken = True
        start_daemon(self._send_heartbeats, name="requorum-heartbeat")

    def _has_applied(self, operations: Sequence[Json], workload: Workload) -> bool:
        expected = {annotation_path(LOCK): self._holder}
        for operation in operations:
            expected[operation["path"]] = operation.get("value", "")
        return bool(operations) and all(_look_up(workload.manifest, path) == expected[path] for path in expected)

    def _patch(self, kubectl: Kubectl, operations: Sequence[Json]) -> None:
        is_own = {"op": "test", "path": annotation_path(LOCK), "value": self._holder}
        patch = [is_own, setting(annotation_path(HEARTBEAT), utc_now()), *operations]
        kubectl.patch_workload(patch)

    def _send_heartbeats(self) -> None:
        while not self._released.wait(HEARTBEAT_SECONDS):
            with suppress(RemoteError):  # The next change reports a lost lock.
                self._patch(self._kubectl.unrecorded, ())


def _removals() -> list[Json]:
    return [{"op": "remove", "path": annotation_path(name)} for name in (LOCK, HEARTBEAT)]


def _look_up(manifest: Json, path: str) -> object:
    """Return the field at the path of a JSON patch; an empty string if there is none."""
    *parents, key = (part.replace("~1", "/") for part in path.split("/")[1:])
    for parent in parents:
        manifest = manifest.get(parent, {})
    return manifest.get(key, "")
