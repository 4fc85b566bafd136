"""The etcd client of the fake master processes, configured by master-config.yaml.

As in OpenShift, an explicit etcd-servers overrides etcdClientInfo.urls, and certificate paths are relative to the
directory of master-config.yaml. It uses etcd's JSON gateway rather than gRPC: /v3, /v3beta (etcd 3.3) or /v3alpha
(3.2).
"""

from __future__ import annotations

import base64
import http.client
import json
import ssl
import time
from collections.abc import Iterator
from io import BufferedIOBase
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

GATEWAYS = ("/v3", "/v3beta", "/v3alpha")


class EtcdError(Exception):
    """An etcd request failed. The message is etcd's."""


class Etcd:
    """A thread-safe client for the cluster listed in one master-config.yaml."""

    def __init__(self, config: Path, *, ignore_arguments: bool = False) -> None:
        """Read the configuration once, as the real process does at startup. `ignore_arguments` ignores etcd-servers."""
        import yaml  # needed only on the lab's hosts

        self.settings: dict[str, Any] = yaml.safe_load(config.read_text(encoding="utf-8"))
        info = self.settings["etcdClientInfo"]
        arguments = (self.settings.get("kubernetesMasterConfig") or {}).get("apiServerArguments") or {}
        explicit = [url for value in arguments.get("etcd-servers") or () for url in value.split(",")]
        self.urls: list[str] = list(info["urls"])
        if explicit and not ignore_arguments:
            self.urls = explicit
        self._gateway = GATEWAYS[0]
        self._tls = ssl.create_default_context(cafile=str(config.parent / info["ca"]))
        self._tls.load_cert_chain(str(config.parent / info["certFile"]), str(config.parent / info["keyFile"]))

    def _connection(self, url: str, seconds: float) -> http.client.HTTPSConnection:
        place = urlsplit(url)
        return http.client.HTTPSConnection(
            place.hostname or "", place.port or 2379, timeout=max(0.1, seconds), context=self._tls
        )

    def dial(self, seconds: float) -> None:
        """Wait until any member accepts a connection, with or without quorum. Raises EtcdError."""
        end = time.monotonic() + seconds
        while True:
            for url in self.urls:
                connection = self._connection(url, 3)
                try:
                    connection.connect()
                    return
                except OSError as error:
                    if time.monotonic() >= end:
                        reason = str(error.strerror or error).lower()
                        raise EtcdError(f"dial tcp {urlsplit(url).netloc}: connect: {reason}") from None
                finally:
                    connection.close()
            time.sleep(0.2)

    def post(self, path: str, body: dict[str, Any], seconds: float = 10) -> dict[str, Any]:
        """Send a request, trying the URLs in order until the timeout. Raises EtcdError."""
        end = time.monotonic() + seconds
        while True:
            for url in self.urls:
                left = end - time.monotonic()
                if left <= 0:
                    raise EtcdError("etcdserver: request timed out")
                connection, gateway = self._connection(url, left), self._gateway
                try:
                    connection.request("POST", gateway + path, json.dumps(body), {"Content-Type": "application/json"})
                    answer = connection.getresponse()
                    if answer.status == 404:
                        self._gateway = GATEWAYS[(GATEWAYS.index(gateway) + 1) % len(GATEWAYS)]
                    reply = json.loads(answer.read())
                except (OSError, http.client.HTTPException, ValueError):
                    continue  # try the next URL
                finally:
                    connection.close()
                if answer.status == 200 and isinstance(reply, dict):
                    return reply
                if time.monotonic() >= end - 0.5:
                    raise EtcdError("etcdserver: request timed out")
            time.sleep(0.2)

    def get(self, key: str, seconds: float = 10) -> dict[str, Any] | None:
        """Return a key's value and mod_revision by a linearizable read, or None if it does not exist."""
        pairs = self.post("/kv/range", {"key": encode(key)}, seconds).get("kvs") or []
        return pairs[0] if pairs else None

    def below(self, prefix: str) -> tuple[list[dict[str, Any]], int]:
        """Return all keys with a prefix by a linearizable read, and the revision of that read."""
        reply = self.post("/kv/range", {"key": encode(prefix), "range_end": encode(_range_end(prefix))})
        return reply.get("kvs") or [], int(reply["header"]["revision"])

    def put_if(self, key: str, value: str, mod_revision: int) -> int:
        """Write a key if it has this mod_revision (0: does not exist). Return the new revision, or 0 on a mismatch."""
        return self._if(key, mod_revision, {"requestPut": {"key": encode(key), "value": encode(value)}})

    def delete_if(self, key: str, mod_revision: int) -> int:
        """Delete a key if it has this mod_revision. Return the new revision, or 0 on a mismatch."""
        return self._if(key, mod_revision, {"requestDeleteRange": {"key": encode(key)}})

    def _if(self, key: str, mod_revision: int, request: dict[str, Any]) -> int:
        compare = {"key": encode(key), "target": "MOD", "result": "EQUAL", "mod_revision": str(mod_revision)}
        reply = self.post("/kv/txn", {"compare": [compare], "success": [request]})
        return int(reply["header"]["revision"]) if reply.get("succeeded") else 0

    def watch(self, prefix: str, start: int) -> Iterator[list[dict[str, Any]]]:
        """Yield the events for a prefix from revision `start` until the connection ends. Raises EtcdError if cancelled.

        A future revision is not an error: etcd waits for it. So after etcd's revision has gone back, a watch receives
        nothing until the old revision is passed again.
        """
        for url in self.urls:
            connection = self._connection(url, 5)
            request = {"key": encode(prefix), "range_end": encode(_range_end(prefix)), "start_revision": str(start)}
            try:
                connection.request("POST", f"{self._gateway}/watch", json.dumps({"create_request": request}))
                answer = connection.getresponse()
                if connection.sock is not None:
                    connection.sock.settimeout(None)
                for reply in values(answer):
                    result = reply.get("result") or {}
                    if result.get("canceled") or "error" in reply:
                        raise EtcdError(result.get("cancel_reason") or str(reply.get("error")))
                    if result.get("events"):
                        yield result["events"]
                return
            except (OSError, http.client.HTTPException, ValueError):
                continue
            finally:
                connection.close()


def values(answer: BufferedIOBase) -> Iterator[dict[str, Any]]:
    """Yield each JSON value of a stream as it arrives. etcd 3.2 puts no newline between them."""
    text, decoder = "", json.JSONDecoder()
    while part := answer.read1():
        text += part.decode("ascii", "replace")
        while text := text.lstrip():
            try:
                reply, end = decoder.raw_decode(text)
            except ValueError:  # the value is incomplete
                break
            text = text[end:]
            yield reply


def encode(text: str) -> str:
    """Encode text for the gateway."""
    return base64.b64encode(text.encode()).decode("ascii")


def decode(text: str) -> str:
    """Decode text from the gateway."""
    return base64.b64decode(text).decode(errors="replace")


def _range_end(prefix: str) -> str:
    return prefix[:-1] + chr(ord(prefix[-1]) + 1)
