"""Report the fake node's static pods to the API server as mirror pods, so that `oc get pods` lists them.

Like the kubelet, it retries until the API server accepts the update, and the pods of a node that stops reporting stay
listed unchanged. It also asks once which other pods are assigned to the node. There are none, but no pod is stopped
until that request has succeeded.
"""

from __future__ import annotations

import http.client
import json
import platform
import socket
import ssl
import sys
import tempfile
import time
from base64 import b64decode
from collections.abc import Callable
from pathlib import Path
from threading import Event
from typing import Any
from urllib.parse import urlsplit

sys.path.insert(0, str(Path(__file__).resolve().parent))
import containers  # type: ignore[import-not-found]
import manifests  # type: ignore[import-not-found]

KUBECONFIG = Path("/etc/origin/node/node.kubeconfig")
EVERY = 2
ALL = "/api/v1/pods?resourceVersion=0"
"""A list from the API server's cache, which works without quorum."""
POD = "/api/v1/namespaces/{}/pods/{}"


def describe(pod: manifests.Pod) -> dict[str, Any]:
    """Return the API object for a pod and its containers."""
    mine = [
        container
        for container in containers.all_containers()
        if container.labels.get("io.kubernetes.pod.uid") == pod.uid
    ]
    statuses = []
    for program in pod.programs:
        last = next(
            (container for container in mine if container.labels["io.kubernetes.container.name"] == program.name), None
        )
        running = last is not None and last.running
        statuses.append(
            {
                "name": program.name,
                "ready": running,
                "restartCount": int(last.labels["annotation.io.kubernetes.container.restartCount"]) if last else 0,
                "state": {"running": {}} if running else {"waiting": {"reason": "CrashLoopBackOff"}} if last else {},
            }
        )
    node = platform.node().lower()
    return {
        "kind": "Pod",
        "apiVersion": "v1",
        "metadata": {
            "name": pod.name,
            "namespace": pod.namespace,
            "uid": pod.uid,
            "labels": pod.labels,
            "annotations": {"kubernetes.io/config.mirror": pod.uid, "kubernetes.io/config.source": "file"},
            "creationTimestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(mine[-1].created if mine else None)),
        },
        "spec": {
            "nodeName": node,
            "hostNetwork": True,
            "containers": [{"name": program.name, "image": program.image} for program in pod.programs],
        },
        "status": {
            "phase": "Running" if statuses and all(status["ready"] for status in statuses) else "Pending",
            "hostIP": socket.gethostbyname(node),
            "containerStatuses": statuses,
        },
    }


def keep(wanted: Callable[[], list[manifests.Pod]], ready: Event) -> None:
    """Report every change to the API server, forever. Set `ready` after its first response."""
    reported: dict[tuple[str, str], dict[str, Any]] = {}
    while True:
        now = {(pod.namespace, pod.name): describe(pod) for pod in wanted()}
        try:
            if not ready.is_set():
                request("GET", ALL)
                ready.set()
            for key, what in now.items():
                if reported.get(key) != what:
                    request("PUT", POD.format(*key), json.dumps(what))
                    reported[key] = what
            for key in reported.keys() - now.keys():
                request("DELETE", POD.format(*key))
                del reported[key]
        except (OSError, http.client.HTTPException):
            pass  # the API server is unavailable; retry later
        time.sleep(EVERY)


def request(method: str, path: str, body: str = "") -> None:
    """Send one request. Raises OSError if it fails."""
    import yaml  # needed only on the lab's hosts

    config = yaml.safe_load(KUBECONFIG.read_text(encoding="utf-8"))
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    context = ssl.create_default_context(cadata=b64decode(cluster["certificate-authority-data"]).decode("ascii"))
    with tempfile.NamedTemporaryFile("wb") as both:
        both.write(b64decode(user["client-certificate-data"]) + b64decode(user["client-key-data"]))
        both.flush()
        context.load_cert_chain(both.name)
    place = urlsplit(cluster["server"])
    connection = http.client.HTTPSConnection(place.hostname or "", place.port or 443, timeout=15, context=context)
    try:
        connection.request(method, path, body or None, {"Content-Type": "application/json"})
        status = connection.getresponse().status
    finally:
        connection.close()
    if status >= 400 and (method, status) != ("DELETE", 404):
        raise OSError(f"{method} {path}: {status}")
