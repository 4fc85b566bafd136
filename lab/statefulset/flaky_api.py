"""A proxy on loopback that makes the lab's API server as unreliable as a busy managed one."""

import json
import random
import select
import socket
import ssl
import struct
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from lab import kubernetes
from lab.statefulset.namespace import Namespace

FAULTS = ("429", "503", "reset", "lost answer")
"""With the last one, the connection is reset after the API server has carried out the request."""
_BODIES = {"429": b"Too many requests, please try again later.\n", "503": b"Service Unavailable\n"}
_IDLE_SECONDS = 300


class FlakyApi(ThreadingHTTPServer):
    """Forwards the requests of a namespace's user, who must present a certificate, and fails a share of them.

    Attributes:
        requests: the method and path of each request.
        faults: how often each of FAULTS has happened.
        failed_execs: how many of them have hit an `exec`.
    """

    def __init__(self, namespace: Namespace, seed: int, share: float) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.requests: list[str] = []
        self.faults: Counter[str] = Counter()
        self.failed_execs = 0
        self._share = share
        self._random = random.Random(seed)
        self._choosing = threading.Lock()

        host = namespace.lab.hosts[0]
        pki = namespace.lab.path_on(host, "/etc/kubernetes/pki")
        self._address = str(host.address)
        self._client_tls = ssl.create_default_context(cafile=pki / "ca.crt")
        self._client_tls.load_cert_chain(namespace.directory / "user.crt", namespace.directory / "user.key")
        server_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server_tls.load_cert_chain(pki / "apiserver.crt", pki / "apiserver.key")
        server_tls.load_verify_locations(pki / "ca.crt")
        server_tls.verify_mode = ssl.CERT_REQUIRED
        self.socket = server_tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)

    def choose_fault(self, method: str, path: str) -> str:
        """Count a request, and return its fault; empty if it has none."""
        with self._choosing:
            self.requests.append(f"{method} {path}")
            if self._random.random() >= self._share:
                return ""
            fault = self._random.choice(FAULTS)
            self.faults[fault] += 1
            self.failed_execs += "/exec?" in path
            return fault

    def connect(self) -> ssl.SSLSocket:
        """Return a connection to the real API server."""
        connection = socket.create_connection((self._address, kubernetes.PORT), _IDLE_SECONDS)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self._client_tls.wrap_socket(connection, server_hostname=self._address)


class _Handler(BaseHTTPRequestHandler):
    server: FlakyApi
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with suppress(OSError):  # Either side may hang up.
            self.raw_requestline = self.rfile.readline()
            if self.parse_request():
                self._answer()

    def _answer(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fault = self.server.choose_fault(self.command, self.path)
        if fault in _BODIES:
            self._refuse(fault)
        elif fault == "reset":
            self._reset()
        else:
            with self.server.connect() as upstream:
                upstream.sendall(self._render_head() + body)
                if fault:
                    upstream.recv(1)
                    self._reset()
                else:
                    _relay(self.connection, upstream)

    def _render_head(self) -> bytes:
        if "Upgrade" not in self.headers:
            del self.headers["Connection"]
            self.headers["Connection"] = "close"
        headers = "".join(f"{name}: {value}\r\n" for name, value in self.headers.items())
        return f"{self.requestline}\r\n{headers}\r\n".encode()

    def _refuse(self, status: str) -> None:
        self.send_response_only(int(status))
        if status == "429":
            self.send_header("Retry-After", "1")
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(_BODIES[status])))
        self.end_headers()
        self.wfile.write(_BODIES[status])

    def _reset(self) -> None:
        self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.rfile.close()
        self.connection.close()


def _relay(client: ssl.SSLSocket, upstream: ssl.SSLSocket) -> None:
    other_side = {client: upstream, upstream: client}
    while readable := select.select(list(other_side), [], [], _IDLE_SECONDS)[0]:
        for source in readable:
            data = source.recv(1 << 16)
            if not data:
                return
            other_side[source].sendall(data)


@contextmanager
def flaky_api(namespace: Namespace, seed: int, share: float = 0.1) -> Iterator[FlakyApi]:
    """Point the kubeconfig of a namespace's user at a FlakyApi while the block runs."""
    original = namespace.kubeconfig.read_text(encoding="utf-8")
    with FlakyApi(namespace, seed, share) as proxy:
        config = json.loads(original)
        cluster = config["clusters"][0]["cluster"]
        cluster["server"] = f"https://127.0.0.1:{proxy.server_port}"
        cluster["tls-server-name"] = "kubernetes"
        namespace.kubeconfig.write_text(json.dumps(config), encoding="utf-8")
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
            namespace.kubeconfig.write_text(original, encoding="utf-8")
