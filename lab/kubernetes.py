"""Query the Kubernetes of a lab: with kubectl on a host, or with a small API client on this machine."""

import http.client
import json
import shlex
import ssl
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from lab import wait
from lab.errors import LabError
from lab.hosts import LabHosts
from lab.parallel import in_parallel
from lab.shell import Completed
from lab.spec import Host

PORT = 6443
KUBECTL = "kubectl --kubeconfig /etc/kubernetes/admin.conf --cache-dir /run/lab-kubectl"
"""The command prefix on a host. It reaches the host's own API server, and writes nothing to disk."""
CREDENTIALS = "kubernetes"
"""The directory, in a lab's secrets, with `ca.crt`, `admin.crt` and `admin.key`."""
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


def kubectl(lab: LabHosts, host: str | Host, *arguments: str, timeout: float = 30, check: bool = True) -> Completed:
    """Run kubectl on a control plane host against its own API server."""
    line = f"{KUBECTL} --request-timeout {timeout:g}s {shlex.join(arguments)}"
    return lab.run(host, line, timeout=timeout + 10, check=check)


class Api:
    """A persistent connection to one API server, as the administrator. Not thread-safe."""

    def __init__(self, address: str, credentials: Path, timeout: float = 5) -> None:
        """`credentials` is a directory as described at CREDENTIALS. `timeout` is seconds per request."""
        self.address = address
        context = ssl.create_default_context(cafile=str(credentials / "ca.crt"))
        context.load_cert_chain(str(credentials / "admin.crt"), str(credentials / "admin.key"))
        self._connection = http.client.HTTPSConnection(address, PORT, timeout=timeout, context=context)

    def send(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        """Return the status and body of the response. After a LabError a write may or may not have happened."""
        text = None if body is None else json.dumps(body)
        content_type = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        try:
            self._connection.request(method, path, text, {"Content-Type": content_type})
            response = self._connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            raise LabError(f"{self.address}:{PORT}{path}: {error or type(error).__name__}") from error

    def request(self, method: str, path: str, body: object = None) -> dict[str, Any]:
        """Return the object in the response. Raises LabError unless the request succeeded."""
        status, text = self.send(method, path, body)
        if status >= 300:
            raise LabError(f"{self.address}:{PORT}{path}: {status} {text.decode(errors='replace').strip()[:300]}")
        parsed: dict[str, Any] = json.loads(text)
        return parsed

    def ready(self) -> bool:
        """Return whether /readyz succeeds."""
        try:
            return self.send("GET", "/readyz")[0] == 200
        except LabError:
            return False

    def create_config_map(self, name: str, value: str) -> int:
        """Create a ConfigMap with the key `value` in the default namespace, and return its resource version."""
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"value": value}}
        return int(self.request("POST", CONFIG_MAPS, body)["metadata"]["resourceVersion"])

    def config_maps(self, *, cached: bool = False) -> dict[str, tuple[str, int]]:
        """Return the value and resource version of each ConfigMap in the default namespace, by name.

        With `cached`, the API server answers from its watch cache without asking etcd.
        """
        items = self.request("GET", CONFIG_MAPS + ("?resourceVersion=0" if cached else ""))["items"]
        return {
            config_map["metadata"]["name"]: (
                config_map.get("data", {}).get("value", ""),
                int(config_map["metadata"]["resourceVersion"]),
            )
            for config_map in items
        }

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()


def api(lab: LabHosts, host: str | Host, timeout: float = 5) -> Api:
    """Return a client that connects to the host's API server from this machine."""
    return Api(lab.host(host).address, lab.secrets / CREDENTIALS, timeout)


def ready(lab: LabHosts, host: str | Host) -> bool:
    """Return whether the host's API server is ready."""
    client = api(lab, host, timeout=2)
    try:
        return client.ready()
    finally:
        client.close()


def wait_ready(lab: LabHosts, hosts: Iterable[str | Host] | None = None, within: float = 180) -> None:
    """Wait up to `within` seconds until every API server, or those on `hosts`, is ready."""

    def wait_for_host(host: Host) -> None:
        wait.until(lambda: ready(lab, host), f"the API server on {host.name} is ready", within, every=0.3)

    in_parallel(wait_for_host, lab.record.control_planes if hosts is None else map(lab.host, hosts))
