"""Fake controllers (`openshift start master controllers`): /healthz on port 8444, and leader election.

As in OpenShift 3.11, /healthz is served over TLS and returns ok on non-leaders too. The leader renews a lock called
openshift-master-controllers in etcd. Another master takes it over after 15 s without a renewal.

The real controllers differ in two ways: they renew the lock through the API server, and a leader that cannot renew it
exits with `leaderelection lost`.
"""

from __future__ import annotations

import json
import platform
import signal
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))
from etcd_gateway import Etcd, EtcdError, decode  # type: ignore[import-not-found]
from master_api import Server, server_context  # type: ignore[import-not-found]

PORT = 8444
LEASE_SECONDS, RENEW_SECONDS = 15, 5
LEADER = "control-plane.alpha.kubernetes.io/leader"
LOCK = "/kubernetes.io/configmaps/kube-system/openshift-master-controllers"


class Health(BaseHTTPRequestHandler):
    """GET /healthz."""

    timeout = 60

    def log_message(self, format: str, *args: object) -> None:
        """Requests are not logged."""

    def do_GET(self) -> None:
        """Return ok whenever the process is running."""
        code, text = (200, b"ok") if self.path == "/healthz" else (404, b"404 page not found")
        self.send_response(code)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)


def holder_of(lock: str) -> str:
    """Return the leader that the lock's ConfigMap names."""
    lease = json.loads(lock)["metadata"]["annotations"][LEADER]
    return str(json.loads(lease)["holderIdentity"])


def lead(etcd: Etcd, name: str) -> None:
    """Acquire the lock when it is free or expired, and keep renewing it."""
    seen: tuple[int, float] = (0, time.monotonic())
    while True:
        try:
            kv = etcd.get(LOCK)
            holder = holder_of(decode(kv["value"])) if kv else ""
            revision = int(kv["mod_revision"]) if kv else 0
            if revision != seen[0]:
                seen = (revision, time.monotonic())
            if holder in ("", name) or time.monotonic() - seen[1] > LEASE_SECONDS:
                now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
                lease = {"holderIdentity": name, "leaseDurationSeconds": LEASE_SECONDS, "renewTime": now}
                metadata = {
                    "name": "openshift-master-controllers",
                    "namespace": "kube-system",
                    "annotations": {LEADER: json.dumps(lease)},
                }
                etcd.put_if(LOCK, json.dumps({"kind": "ConfigMap", "apiVersion": "v1", "metadata": metadata}), revision)
        except EtcdError as error:
            print(f"E1125 leaderelection.go] error retrieving resource lock: {error}", file=sys.stderr)
        time.sleep(RENEW_SECONDS)


def main(words: list[str]) -> int:
    """Serve forever."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))  # PID 1 has no default signal handlers
    config = Path(next(word for word in words if word.startswith("--config=")).partition("=")[2])
    etcd = Etcd(config)
    threading.Thread(target=lead, args=(etcd, platform.node()), daemon=True).start()
    Server(PORT, Health, server_context(config, etcd.settings)).serve_forever()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
