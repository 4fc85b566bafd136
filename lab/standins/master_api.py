"""A fake master API server (`openshift start master api`): ConfigMaps, Services, pods, /healthz, lists and watches.

It reproduces this behaviour of OpenShift 3.11 (Kubernetes 1.11):
- at startup it needs a member in etcdClientInfo.urls, even if etcd-servers is set. It exits with 255 if none accepts a
  connection within 30 s. If one does but has no quorum, it keeps trying to read, and does not listen meanwhile;
- /healthz returns ok even without quorum while any member responds, and /healthz/ready once the watch cache is filled;
- /api requires a client certificate from the master's CA. Reads and writes need quorum; without it a creation fails
  with 500 `resource quota evaluates timeout` after 10 s, and a read with 504;
- lists with resourceVersion=0 and watches of pods and Services are served from a cache, which goes stale when etcd's
  revision goes back (watch_cache.py). A watch is a chunked response with one JSON event per line, and ends after
  timeoutSeconds;
- pods are stored as their nodes report them. An exec request reads the pod from etcd and is forwarded to its node.

Known differences of the real server: a read without quorum fails only after 60 s, and it can watch ConfigMaps in etcd.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import signal
import ssl
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, quote, urlsplit

sys.path.insert(0, str(Path(__file__).parent))
from etcd_gateway import Etcd, EtcdError, decode  # type: ignore[import-not-found]
from watch_cache import Cache, ExpiredError, entry  # type: ignore[import-not-found]

DIAL_SECONDS = 30
START_READS = 102
KINDS = {"configmaps": "ConfigMap", "pods": "Pod", "services": "Service"}
CACHED = {"pods": "pods", "services": "services/specs"}
"""The kinds that have a watch cache, and where they are in etcd."""
NODE_PORT = 10250
WATCH_SECONDS = 1800
"""The duration of a watch without timeoutSeconds."""


class Api(BaseHTTPRequestHandler):
    """The handler of one API request."""

    protocol_version = "HTTP/1.1"
    timeout = 60
    etcd: Etcd
    caches: dict[str, Cache]
    prefix: str
    reaches_etcd = True
    node_context: ssl.SSLContext

    def log_message(self, format: str, *args: object) -> None:
        """Requests are not logged."""

    def do_GET(self) -> None:
        """Serve a health check, an object, a list or a watch."""
        url = urlsplit(self.path)
        if url.path == "/healthz":
            return self._text(200, "ok") if self.reaches_etcd else self._text(500, "healthz check failed")
        if url.path == "/apis/user.openshift.io/v1/users/~":
            return self._serve_authenticated(
                lambda: self._json(200, {"kind": "User", "metadata": {"name": "system:admin"}})
            )
        if url.path == "/healthz/ready":
            filled = all(cache.filled for cache in self.caches.values())
            return self._text(200, "ok") if filled else self._text(500, "healthz check failed")
        self._serve_authenticated(lambda: self._read(url.path, parse_qs(url.query)))
        return None

    def do_POST(self) -> None:
        """Create an object, or run a command in a pod."""
        url = urlsplit(self.path)
        if url.path.endswith("/exec"):
            self._serve_authenticated(lambda: self._execute(url.path.removesuffix("/exec"), url.query))
        else:
            self._serve_authenticated(self._create)

    def do_PUT(self) -> None:
        """Create or replace an object."""
        self._serve_authenticated(self._replace)

    def do_DELETE(self) -> None:
        """Remove an object."""
        self._serve_authenticated(self._delete)

    def _serve_authenticated(self, handler: Any) -> None:
        if not isinstance(self.connection, ssl.SSLSocket) or not self.connection.getpeercert():
            return self._status(403, "Forbidden", 'User "system:anonymous" cannot access the API')
        try:
            handler()
        except EtcdError:
            if handler == self._create:
                self._status(500, "InternalError", "Internal error occurred: resource quota evaluates timeout")
            else:
                self._status(504, "Timeout", "Timeout: request did not complete within 1m0s")
        return None

    def _parse_path(self, path: str) -> tuple[str, str, str] | None:
        """Parse /api/v1[/namespaces/NS]/KIND[/NAME] into kind, namespace and name, or return None."""
        words = path.strip("/").split("/")
        if words[:2] != ["api", "v1"]:
            return None
        if len(words) == 3 and words[2] in KINDS:
            return words[2], "", ""
        if len(words) in (5, 6) and words[2] == "namespaces" and words[4] in KINDS:
            return words[4], words[3], words[5] if len(words) == 6 else ""
        return None

    def _read(self, path: str, query: dict[str, list[str]]) -> None:
        place = self._parse_path(path)
        if place is None:
            return self._status(404, "NotFound", "the server could not find the requested resource")
        kind, namespace, name = place
        if name:
            kv = self.etcd.get(self._key(*place))
            if kv is None:
                return self._status(404, "NotFound", f'{kind} "{name}" not found')
            return self._json(200, _object(*entry(kv)))
        below = f"{self.prefix}/{CACHED.get(kind, kind)}/" + (f"{namespace}/" if namespace else "")
        if query.get("watch") in (["true"], ["1"]):
            return self._watch(kind, below, query)
        if query.get("resourceVersion") == ["0"] and kind in CACHED:
            cache = self.caches[kind]
            objects = {key: cached for key, cached in cache.objects.items() if key.startswith(below)}
            revision = cache.revision
        else:
            pairs, revision = self.etcd.below(below)
            objects = {decode(kv["key"]): entry(kv) for kv in pairs}
        items = [_object(*objects[key]) for key in sorted(objects)]
        metadata = {"resourceVersion": str(revision)}
        return self._json(200, {"kind": f"{KINDS[kind]}List", "apiVersion": "v1", "metadata": metadata, "items": items})

    def _watch(self, kind: str, below: str, query: dict[str, list[str]]) -> None:
        if kind not in CACHED:
            return self._status(501, "", f"this fake API server cannot watch {kind}")
        selector = query.get("fieldSelector", [""])[0]
        field, _, name = selector.partition("=")
        try:
            after, seconds = (int(query.get(word, ["0"])[0]) for word in ("resourceVersion", "timeoutSeconds"))
            if selector and field != "metadata.name":
                raise ValueError(f'"{field}" is not a known field selector: only "metadata.name"')
        except ValueError as error:
            return self._status(400, "BadRequest", str(error))
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        try:
            for event in self.caches[kind].watch(after, seconds or WATCH_SECONDS):
                if event.key.startswith(below) and (not name or event.key.endswith(f"/{name}")):
                    self._event(event.type, _object(event.value, event.revision))
        except ExpiredError as error:  # the response has begun, so send the error as an event
            gone = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "Gone", "code": 410}
            self._event("ERROR", {**gone, "message": str(error)})
        self.wfile.write(b"0\r\n\r\n")

    def _event(self, kind: str, body: dict[str, Any]) -> None:
        line = json.dumps({"type": kind, "object": body}, separators=(",", ":")).encode() + b"\n"
        self.wfile.write(b"%x\r\n%s\r\n" % (len(line), line))

    def _create(self) -> None:
        body = self._body()
        place = self._parse_path(urlsplit(self.path).path)
        if place is None or not place[1]:
            return self._status(404, "NotFound", "the server could not find the requested resource")
        kind, namespace, _ = place
        name = body["metadata"]["name"]
        body["metadata"] = {**body["metadata"], "namespace": namespace}
        text = json.dumps(body)
        revision = self.etcd.put_if(self._key(kind, namespace, name), text, 0)
        if not revision:
            return self._status(409, "AlreadyExists", f'{kind} "{name}" already exists')
        return self._json(201, _object(text, revision))

    def _replace(self) -> None:
        body = self._body()
        place = self._parse_path(urlsplit(self.path).path)
        if place is None or not place[2]:
            return self._status(405, "MethodNotAllowed", "the server does not allow this method")
        kv = self.etcd.get(self._key(*place))
        text = json.dumps(body)
        revision = self.etcd.put_if(self._key(*place), text, int(kv["mod_revision"]) if kv else 0)
        if not revision:
            return self._status(409, "Conflict", f'{place[0]} "{place[2]}": the object has been modified')
        return self._json(200, _object(text, revision))

    def _body(self) -> dict[str, Any]:
        body: dict[str, Any] = json.loads(self.rfile.read(int(self.headers.get("Content-Length") or 0)))
        return body

    def _execute(self, path: str, query: str) -> None:
        place = self._parse_path(path)
        kv = self.etcd.get(self._key(*place)) if place and place[0] == "pods" else None
        if place is None or kv is None:
            return self._status(404, "NotFound", f'pods "{path.rpartition("/")[2]}" not found')
        node = json.loads(decode(kv["value"]))["spec"]["nodeName"]
        connection = http.client.HTTPSConnection(node, NODE_PORT, context=self.node_context)
        try:
            connection.request("POST", f"/exec/{quote(place[1])}/{quote(place[2])}?{query}")
            answer = connection.getresponse()
            return self._text(answer.status, answer.read().decode())
        except OSError as error:
            words = f"error dialing backend: dial tcp {node}:{NODE_PORT}: {str(error.strerror or error).lower()}"
            return self._status(500, "", words)
        finally:
            connection.close()

    def _delete(self) -> None:
        place = self._parse_path(urlsplit(self.path).path)
        if place is None or not place[2]:
            return self._status(405, "MethodNotAllowed", "the server does not allow this method")
        kv = self.etcd.get(self._key(*place))
        if kv is None or not self.etcd.delete_if(self._key(*place), int(kv["mod_revision"])):
            return self._status(404, "NotFound", f'{place[0]} "{place[2]}" not found')
        return self._json(200, {"kind": "Status", "apiVersion": "v1", "status": "Success"})

    def _key(self, kind: str, namespace: str, name: str) -> str:
        return f"{self.prefix}/{CACHED.get(kind, kind)}/{namespace}/{name}"

    def _status(self, code: int, reason: str, message: str) -> None:
        status = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": message, "code": code}
        self._json(code, {**status, "reason": reason} if reason else status)

    def _json(self, code: int, body: dict[str, Any]) -> None:
        self._text(code, json.dumps(body), "application/json")

    def _text(self, code: int, text: str, kind: str = "text/plain") -> None:
        content = text.encode()
        self.send_response(code)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)


def _object(text: str, revision: int) -> dict[str, Any]:
    api_object: dict[str, Any] = json.loads(text)
    api_object["metadata"] = {**api_object.get("metadata", {}), "resourceVersion": str(revision)}
    return api_object


def server_context(config: Path, settings: dict[str, Any]) -> ssl.SSLContext:
    """Return the TLS context for servingInfo. A client certificate is requested but optional."""
    serving = settings["servingInfo"]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(str(config.parent / serving["certFile"]), str(config.parent / serving["keyFile"]))
    context.load_verify_locations(str(config.parent / serving["clientCA"]))
    context.verify_mode = ssl.CERT_OPTIONAL
    return context


def node_context(config: Path, settings: dict[str, Any]) -> ssl.SSLContext:
    """Return the TLS context for kubeletClientInfo. Without that section, the nodes reject every command."""
    info = settings.get("kubeletClientInfo")
    if not info:
        return ssl.create_default_context()
    context = ssl.create_default_context(cafile=str(config.parent / info["ca"]))
    context.load_cert_chain(str(config.parent / info["certFile"]), str(config.parent / info["keyFile"]))
    return context


class Server(ThreadingHTTPServer):
    """An HTTPS server that does each handshake in the request's thread, so that a stalled client blocks no others."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, port: int, handler: type[BaseHTTPRequestHandler], context: ssl.SSLContext) -> None:
        super().__init__(("0.0.0.0", port), handler)
        self._context = context

    def finish_request(self, request: Any, client_address: Any) -> None:
        """Do the TLS handshake and handle the request."""
        try:
            request.settimeout(30)
            request = self._context.wrap_socket(request, server_side=True)
        except OSError:
            return  # the client rejected the handshake or does not speak TLS
        super().finish_request(request, client_address)

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore clients that disconnect."""


def wait_for_quorum(etcd: Etcd) -> None:
    """Wait until etcd serves a linearizable read. Raises EtcdError."""
    etcd.dial(DIAL_SECONDS)
    for _ in range(START_READS):
        with contextlib.suppress(EtcdError):
            etcd.get("/")
            return
    raise EtcdError("could not reach etcd(v3): etcdserver: request timed out")


def follow_health(etcd: Etcd) -> None:
    """Keep `Api.reaches_etcd` up to date, so that a dead member does not delay /healthz."""
    while True:
        try:
            etcd.dial(2)
            Api.reaches_etcd = True
        except EtcdError:
            Api.reaches_etcd = False
        time.sleep(2 if Api.reaches_etcd else 0)


def main(words: list[str]) -> int:
    """Serve forever. Return 255 if etcd cannot be read at startup."""
    if os.getpid() == 1:  # which has no default signal handlers
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))  # like the real one
    config = Path(next(word for word in words if word.startswith("--config=")).partition("=")[2])
    etcd = Etcd(config)
    storage = etcd.settings.get("etcdStorageConfig") or {}
    prefix = "/" + (storage.get("kubernetesStoragePrefix") or "kubernetes.io").strip("/")
    try:
        wait_for_quorum(Etcd(config, ignore_arguments=True))
    except EtcdError as error:
        print(f"F1125 start_api.go:68] {error}", file=sys.stderr)
        return 255
    Api.etcd, Api.prefix = etcd, prefix
    Api.caches = {kind: Cache(etcd, f"{prefix}/{place}/") for kind, place in CACHED.items()}
    threading.Thread(target=follow_health, args=(etcd,), daemon=True).start()
    for cache in Api.caches.values():
        threading.Thread(target=cache.keep, daemon=True).start()
    Api.node_context = node_context(config, etcd.settings)
    port = int(etcd.settings["servingInfo"]["bindAddress"].rpartition(":")[2])
    Server(port, Api, server_context(config, etcd.settings)).serve_forever()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
