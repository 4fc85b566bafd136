"""Port 10250 of the fake node service, through which the API server runs commands in containers.

Like the real port, it requires a certificate from the masters' CA and is down while the node service is. Unlike it,
there is no standard input and the response is JSON, not a stream: `{"code": 0, "stdout": base64, "stderr": base64}`.
"""

from __future__ import annotations

import base64
import json
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit

sys.path.insert(0, str(Path(__file__).resolve().parent))
import containers  # type: ignore[import-not-found]
from containers import Container, ContainerError

PORT = 10250
CERTIFICATE = Path("/etc/origin/node/certificates/kubelet-server-current.pem")
CLIENT_CA = Path("/etc/origin/node/client-ca.crt")


class Handler(BaseHTTPRequestHandler):
    """POST /exec/NAMESPACE/POD?container=C&command=WORD&command=WORD…"""

    timeout = 60

    def log_message(self, format: str, *args: object) -> None:
        """Requests are not logged."""

    def do_POST(self) -> None:
        """Run the command and wait for it to exit."""
        url = urlsplit(self.path)
        words = [unquote(word) for word in url.path.strip("/").split("/")]
        query = parse_qs(url.query, keep_blank_values=True)
        if len(words) != 3 or words[0] != "exec" or not query.get("command"):
            return self._respond(404, "404 page not found")
        name = query.get("container", [""])[0]
        container = find(words[1], words[2], name)
        if container is None or not container.running:
            return self._respond(500, f'container not found ("{name}")')
        pipe = subprocess.PIPE
        try:
            process = containers.execute(container, query["command"], stdout=pipe, stderr=pipe)
        except ContainerError:
            return self._respond(500, f'container not found ("{name}")')
        out, err = (base64.b64encode(stream).decode("ascii") for stream in process.communicate())
        return self._respond(200, json.dumps({"code": process.returncode, "stdout": out, "stderr": err}))

    def _respond(self, code: int, text: str) -> None:
        content = text.encode()
        self.send_response(code)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)


def find(namespace: str, pod: str, name: str) -> Container | None:
    """Return the pod's newest container with this name, or with any name if `name` is empty."""
    labels = "io.kubernetes.pod.namespace", "io.kubernetes.pod.name", "io.kubernetes.container.name"
    for container in containers.all_containers():
        if [container.labels.get(label) for label in labels[:2]] != [namespace, pod] or container.labels[
            labels[2]
        ] == "POD":
            continue
        if name in ("", container.labels[labels[2]]):
            return container
    return None


def serve() -> None:
    """Start the server in a background thread."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(str(CERTIFICATE))
    context.load_verify_locations(str(CLIENT_CA))
    context.verify_mode = ssl.CERT_REQUIRED

    class Server(ThreadingHTTPServer):
        daemon_threads = True

        def finish_request(self, request: ssl.SSLSocket, client_address: tuple[str, int]) -> None:  # type: ignore[override]
            """Do the TLS handshake in the request's own thread."""
            try:
                request.settimeout(30)
                request = context.wrap_socket(request, server_side=True)
                request.settimeout(None)
            except OSError:
                return
            super().finish_request(request, client_address)

        def handle_error(self, request: object, client_address: object) -> None:
            """Ignore clients that disconnect."""

    threading.Thread(target=Server(("0.0.0.0", PORT), Handler).serve_forever, daemon=True).start()
