"""A fake of OpenShift 3.11's node service (origin-node.service), which runs the static pods in its manifest directory.

It reproduces this behaviour of kubelet 1.11:
- it watches /etc/origin/node/pods with inotify, and also rescans it every 20 s;
- each pod has a pause container (POD). If that exits, the pod's other containers are stopped and all are recreated;
- stopping a container means SIGTERM, then SIGKILL after 30 s;
- an exited container is restarted at once the first time, then after 10 s, 20 s and so on, up to 5 min. The back-off
  resets 10 min after the last start, and when this service restarts;
- liveness probes run every 10 s after the initial delay. Three consecutive failures restart the container;
- while the service is stopped, containers keep running and the directory is ignored. On startup it adopts them, and
  stops those whose manifests are gone;
- starting pods needs Docker but no API server. No pod is stopped until an API server has responded since the service
  started ("skipping delete because sources aren't ready yet", Kubernetes issue 59275);
- if an API server is available, the service reports its pods to it and runs commands for it.

The lab can shorten these times: see TIMES.
"""

from __future__ import annotations

import ctypes
import json
import os
import select
import ssl
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any, ClassVar

sys.path.insert(0, str(Path(__file__).resolve().parent))
import containers  # type: ignore[import-not-found]
import manifests  # type: ignore[import-not-found]
import node_exec  # type: ignore[import-not-found]
import node_mirror  # type: ignore[import-not-found]
from containers import Container, ContainerError, Volume

FOLDER = Path("/etc/origin/node/pods")
TIMING = Path("/etc/openshift-standins/timing.json")
TIMES: dict[str, float | None] = {
    "rescan": 20,  # of the manifest directory
    "backoff_first": 10,
    "backoff_most": 300,
    "probe_delay": None,  # from the manifest
    "probe_period": None,
    "grace": None,
}
"""Times in seconds. The file TIMING, read once at startup, overrides them. None means the manifest's value."""
POD = "POD"
_UID, _NAME, _CONTAINER = "io.kubernetes.pod.uid", "io.kubernetes.pod.name", "io.kubernetes.container.name"
_NAMESPACE, _ATTEMPT = "io.kubernetes.pod.namespace", "annotation.io.kubernetes.container.restartCount"
_PAUSE = ("docker.io/openshift/origin-pod:v3.11.0", ["/usr/bin/pod"])
_CHANGES = 0x80 | 0x40 | 0x200 | 0x100 | 0x8 | 0x400  # moved to, moved from, delete, create, close after write, self


def log(text: str) -> None:
    """Write a line to the journal."""
    print(text, file=sys.stderr, flush=True)


def times() -> dict[str, Any]:
    """Return TIMES with the overrides from the lab's file."""
    try:
        return {**TIMES, **json.loads(TIMING.read_text(encoding="utf-8"))}
    except FileNotFoundError:
        return dict(TIMES)


class Backoff:
    """The restart back-off of one container, like client-go's flowcontrol.Backoff."""

    def __init__(self, first: float, most: float) -> None:
        self._first, self._longest = first, most
        self._seconds, self._updated = 0.0, 0.0

    def left(self, ended: float) -> float:
        """Return the seconds left to wait for a container that exited at `ended`."""
        if self._seconds == 0 or ended - self._updated > 2 * self._longest:
            return 0
        return max(0.0, ended + self._seconds - time.time())

    def started(self) -> None:
        """Record a restart."""
        now = time.time()
        forgotten = self._seconds == 0 or now - self._updated > 2 * self._longest
        self._seconds = self._first if forgotten else min(2 * self._seconds, self._longest)
        self._updated = now


class Worker(threading.Thread):
    """A thread that keeps one pod running until `end` or `leave` is called."""

    backoffs: ClassVar[dict[tuple[str, str], Backoff]] = {}
    """Keyed by pod UID and container name, so that the back-off survives removing and restoring a manifest."""

    def __init__(self, pod: manifests.Pod, timing: dict[str, Any]) -> None:
        super().__init__(daemon=True)
        self.pod, self._timing = pod, timing
        self.unwanted = threading.Event()
        self._left = False
        self._wake = threading.Event()
        self._failed: set[str] = set()
        self._probing: set[str] = set()
        self._waiting: set[str] = set()

    def end(self) -> None:
        """Stop the pod, and this thread."""
        self.unwanted.set()
        self._wake.set()

    def leave(self) -> None:
        """End this thread but leave the pod's containers running, unmanaged."""
        log(f"I1129 kubelet.go] Failed to delete pod {self.pod.name}: skipping delete because sources aren't ready yet")
        self._left = True
        self.end()

    def fail(self, container: Container) -> None:
        """Mark a container as having failed its liveness probe."""
        self._failed.add(container.id)
        self._wake.set()

    def run(self) -> None:
        """Sync the pod once a second, as the kubelet does."""
        while not self.unwanted.is_set():
            try:
                self._sync()
            except (ContainerError, OSError, ValueError, LookupError) as error:
                log(f"E1129 pod_workers.go] Error syncing pod {self.pod.uid} ({self.pod.name}), skipping: {error}")
            self._wake.wait(1)
            self._wake.clear()
        if self._left:
            return
        mine = containers_of(self.pod.uid)
        for container in sorted(mine, key=lambda container: container.labels[_CONTAINER] == POD):
            if container.running:
                self._end(container, "the pod's manifest was removed")
        log(f"I1129 kubelet.go] pod {self.pod.name} ({self.pod.uid}) is gone")

    def _end(self, container: Container, why: str) -> None:
        log(f"I1129 kuberuntime_manager.go] Killing container {container.name}: {why}")
        grace = self._timing["grace"]
        containers.stop(container, self.pod.grace if grace is None else grace)

    def _sync(self) -> None:
        mine = containers_of(self.pod.uid)
        pause = next((container for container in mine if container.labels[_CONTAINER] == POD), None)
        if pause is None or not pause.running:
            for container in mine:
                if container.running:
                    self._end(container, "its sandbox has ended")
            attempt = int(pause.labels[_ATTEMPT]) + 1 if pause else 0
            labels = {**self.pod.labels, "io.kubernetes.docker.type": "podsandbox"}
            self._create(POD, *_PAUSE, attempt, labels)
            mine = containers_of(self.pod.uid)
        for program in self.pod.programs:
            if self.unwanted.is_set():
                return
            last = next((container for container in mine if container.labels[_CONTAINER] == program.name), None)
            if last is not None and last.running and last.id in self._failed:
                self._end(last, "container failed liveness probe, container will be killed and recreated")
            if last is not None and last.running:
                self._probe(last, program)
            else:
                self._start(program, last)
            for old in [
                container
                for container in mine
                if container.labels[_CONTAINER] == program.name and not container.running
            ][1:]:
                containers.remove(old)  # keep only the newest exited container
        for old in [container for container in mine if container.labels[_CONTAINER] == POD and not container.running][
            1:
        ]:
            containers.remove(old)

    def _start(self, program: manifests.Program, last: Container | None) -> None:
        if last is not None and last.ended is not None:
            new = Backoff(self._timing["backoff_first"], self._timing["backoff_most"])
            backoff = self.backoffs.setdefault((self.pod.uid, program.name), new)
            left = backoff.left(last.ended[1])
            if left > 0:
                if last.id not in self._waiting:
                    self._waiting.add(last.id)
                    log(
                        f"I1129 kuberuntime_manager.go] Back-off {left:.0f}s restarting failed container={program.name}"
                    )
                return
            backoff.started()
        attempt = int(last.labels[_ATTEMPT]) + 1 if last else 0
        volumes = [Volume(*mount) for mount in program.volumes]
        container = self._create(
            program.name,
            program.image,
            list(program.command),
            attempt,
            {"io.kubernetes.docker.type": "container"},
            dict(program.environment),
            volumes,
            program.directory,
        )
        self._probe(container, program)

    def _create(
        self,
        name: str,
        image: str,
        command: list[str],
        attempt: int,
        labels: dict[str, str],
        environment: dict[str, str] | None = None,
        volumes: list[Volume] | None = None,
        directory: str = "/",
    ) -> Container:
        pod = self.pod
        full = f"k8s_{name}_{pod.name}_{pod.namespace}_{pod.uid}_{attempt}"
        labels = {
            **labels,
            _UID: pod.uid,
            _NAME: pod.name,
            _NAMESPACE: pod.namespace,
            _CONTAINER: name,
            _ATTEMPT: str(attempt),
        }
        log(f"I1129 kuberuntime_manager.go] Starting container {full}")
        return containers.create(full, image, command, environment or {}, volumes or [], labels, directory)

    def _probe(self, container: Container, program: manifests.Program) -> None:
        if program.probe is not None and container.id not in self._probing:
            self._probing.add(container.id)
            threading.Thread(target=self._watch, args=(container, program.probe), daemon=True).start()

    def _watch(self, container: Container, probe: manifests.Probe) -> None:
        delay, period = self._timing["probe_delay"], self._timing["probe_period"]
        delay = probe.delay if delay is None else delay
        period = probe.period if period is None else period
        failures = 0
        while container.running and not self.unwanted.is_set():
            began = time.monotonic()
            if time.time() - container.created >= delay:
                output = run_probe(container, probe)
                if output is None:
                    failures = 0
                elif container.running:
                    failures += 1
                    log(f"I1129 prober.go] Liveness probe for {container.name} failed (failure): {output[-300:]}")
                    if failures >= probe.failures:
                        self.fail(container)
                        return
            self.unwanted.wait(max(0.0, period - (time.monotonic() - began)))


def run_probe(container: Container, probe: manifests.Probe) -> str | None:
    """Run a probe. Return None if it succeeds, and otherwise its output or error."""
    if probe.url:
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        try:
            with urllib.request.urlopen(probe.url, timeout=probe.timeout, context=context):
                return None
        except (OSError, ValueError) as error:
            return str(error)
    try:
        process = containers.execute(
            container, probe.command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
    except (ContainerError, OSError) as error:
        return str(error)
    output = process.communicate()[0].decode(errors="replace")
    return None if process.returncode == 0 else output or f"exit code {process.returncode}"


def containers_of(uid: str) -> list[Container]:
    """Return the containers of one pod, newest first."""
    return [container for container in containers.all_containers() if container.labels.get(_UID) == uid]


class Folder:
    """Waits for changes of FOLDER."""

    def __init__(self) -> None:
        library = ctypes.CDLL(None, use_errno=True)
        self._library, self._descriptor = library, library.inotify_init1(os.O_CLOEXEC | os.O_NONBLOCK)
        self._watch()

    def _watch(self) -> None:
        if self._descriptor >= 0:
            self._library.inotify_add_watch(self._descriptor, os.fsencode(FOLDER), _CHANGES)

    def wait(self, seconds: float) -> None:
        """Wait until the directory changes, for at most `seconds`."""
        if self._descriptor < 0:  # no inotify instance was available; rely on the rescan
            time.sleep(seconds)
            return
        if select.select([self._descriptor], [], [], seconds)[0]:
            os.read(self._descriptor, 65536)
        else:
            self._watch()  # the directory may have been recreated


def main() -> int:
    """Serve forever."""
    timing = times()
    workers: dict[str, Worker] = {}
    folder = Folder()
    node_exec.serve()
    ready = threading.Event()
    threading.Thread(target=node_mirror.keep, args=(lambda: wanted(workers), ready), daemon=True).start()
    while True:
        if containers.SOCKET.exists():
            pods = {pod.uid: pod for pod in manifests.read_folder(FOLDER)}
            for uid, worker in list(workers.items()):
                if uid not in pods and not worker.unwanted.is_set():
                    worker.end() if ready.is_set() else worker.leave()
                if not worker.is_alive():
                    del workers[uid]
            for uid, pod in pods.items():
                # A pod that is being stopped finishes stopping first, even if its manifest is back.
                if uid not in workers:
                    workers[uid] = Worker(pod, timing)
                    workers[uid].start()
            for container in containers.all_containers() if ready.is_set() else ():
                uid = container.labels.get(_UID)
                if uid is not None and uid not in pods and uid not in workers and container.running:
                    end_unwanted(uid, timing, workers)
            forget(pods.keys() | workers.keys())
        ending = any(worker.unwanted.is_set() for worker in workers.values())
        interval = (
            timing["rescan"] if ready.is_set() else min(2, timing["rescan"])
        )  # poll until leftovers may be stopped
        folder.wait(0.5 if ending or not containers.SOCKET.exists() else interval)


def wanted(workers: dict[str, Worker]) -> list[manifests.Pod]:
    """Return the pods that should be running."""
    return [worker.pod for worker in list(workers.values()) if not worker.unwanted.is_set()]


def end_unwanted(uid: str, timing: dict[str, Any], workers: dict[str, Worker]) -> None:
    """Stop the containers of a pod whose manifest was removed while this service was stopped."""
    labels = containers_of(uid)[0].labels
    worker = Worker(manifests.Pod(uid, labels[_NAME], labels[_NAMESPACE], {}), timing)
    worker.end()
    workers[uid] = worker
    worker.start()


def forget(known: set[str]) -> None:
    """Remove the containers of deleted pods, a minute after they exit."""
    for container in containers.all_containers():
        ended = container.ended
        if (
            container.labels.get(_UID, "")
            and container.labels[_UID] not in known
            and ended
            and time.time() - ended[1] > 60
        ):
            containers.remove(container)


if __name__ == "__main__":
    sys.exit(main())
