"""Measure when every Kubernetes API server serves the recovered cluster."""

import threading
import time
from contextlib import closing

from lab import Lab, LabError, kubernetes, wait
from lab.spec import Host

EVERY = 0.2
"""Seconds between the requests to one server."""


class ReadyServers:
    """A context manager that polls every API server in the background.

    A server counts once /readyz succeeds and it reads a given ConfigMap from etcd. The server of an emptied member is
    ready too, but lacks that object. If a server is restarted, it has to become ready again.
    """

    def __init__(self, lab: Lab, config_map: str) -> None:
        self._lab, self._path = lab, f"{kubernetes.CONFIG_MAPS}/{config_map}"
        self._ended = threading.Event()
        self._threads = [threading.Thread(target=self._poll, args=(host,), daemon=True) for host in lab.hosts]
        self._began = 0.0
        self._since: dict[Host, float] = {}

    def __enter__(self) -> ReadyServers:
        self._began = time.monotonic()
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join()

    def wait(self, within: float = 180) -> list[float]:
        """Wait until all servers count, and return the seconds that each took, shortest first."""
        wait.until(lambda: len(self._since) == len(self._threads), "every API server serves the cluster", within)
        return sorted(self._since.values())

    def _poll(self, host: Host) -> None:
        with closing(kubernetes.api(self._lab, host, timeout=2)) as client:
            while not self._ended.wait(EVERY):
                try:
                    if all(client.send("GET", path)[0] == 200 for path in ("/readyz", self._path)):
                        self._since.setdefault(host, time.monotonic() - self._began)
                except LabError as error:
                    if isinstance(error.__cause__, ConnectionRefusedError):
                        self._since.pop(host, None)
