"""A small client for etcd's JSON gateway (`/v3/kv/...` on port 2379), using the lab's client certificate.

It needs only the standard library, and sees etcd as an application does.
"""

import base64
import http.client
import json
import ssl
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from lab import pki
from lab.errors import LabError

_GATEWAYS = ("/v3", "/v3beta", "/v3alpha")
"""etcd 3.5 serves only the first prefix, 3.2 only the last."""
_ALL = base64.b64encode(b"\0").decode("ascii")
_NEEDS_LOGIN = (
    b"user name is empty",
    b"invalid auth token",
    b"revision of auth store is old",
    b"permission denied",
    b"user name not found",
)


@dataclass(frozen=True, slots=True)
class Login:
    """A user of etcd."""

    user: str
    password: str


ROOT = Login("root", "lab-root-password")


@dataclass(frozen=True, slots=True)
class KeyValue:
    """One key as a member stores it. Two members are equal if all their keys are."""

    value: bytes
    create_revision: int
    mod_revision: int
    version: int


class Client:
    """A persistent connection to one member. Not thread-safe."""

    def __init__(
        self,
        address: str,
        secrets: Path | None,
        timeout: float = 5,
        *,
        check_name: bool = True,
        login: Login | None = None,
        port: int = 2379,
    ) -> None:
        """Prepare the connection, which the first request opens.

        Args:
            address: the member's address.
            secrets: contains `ca/` and `client.{crt,key}`. The client trusts only the root of that CA. None means no TLS.
            timeout: seconds per request.
            check_name: turn it off for a pod, whose certificate cannot name its address.
            login: the user as whom the client logs in when etcd refuses a request. Until then, the gateway may use
                the common name of the member's own certificate as the user.
            port: the member's client port.
        """
        self.address = address
        self._endpoint = f"{address}:{port}"
        self._login = login
        self._headers = {"Content-Type": "application/json"}
        self._gateway = _GATEWAYS[0]
        if secrets is None:
            self._connection = http.client.HTTPConnection(address, port, timeout=timeout)
            return
        context = ssl.create_default_context(cafile=str(pki.root_of(secrets / "ca")))
        context.check_hostname = check_name
        context.load_cert_chain(str(secrets / "client.crt"), str(secrets / "client.key"))
        self._connection = http.client.HTTPSConnection(address, port, timeout=timeout, context=context)

    def _post(self, path: str, body: dict[str, object]) -> dict[str, object]:
        """Send a request. A 404 means that the prefix is not served and nothing happened, so try the next prefix."""
        status, text = self._send(self._gateway + path, body)
        for gateway in _GATEWAYS:
            if status != 404:
                break
            self._gateway = gateway
            status, text = self._send(gateway + path, body)
        is_refused = status != 200 and any(error in text for error in _NEEDS_LOGIN)
        if self._login and is_refused and path != "/auth/authenticate":
            self.log_in(self._login.user, self._login.password)
            status, text = self._send(self._gateway + path, body)
        if status != 200:
            raise LabError(f"{self._endpoint}{path}: {status} {text.decode(errors='replace').strip()}")
        parsed = json.loads(text)
        if not isinstance(parsed, dict):
            raise LabError(f"{self._endpoint}{path}: unexpected response {text[:200]!r}")
        return parsed

    def _send(self, path: str, body: dict[str, object]) -> tuple[int, bytes]:
        return self._request("POST", path, json.dumps(body))

    def _request(self, method: str, path: str, body: str | None = None) -> tuple[int, bytes]:
        try:
            self._connection.request(method, path, body, self._headers)
            response = self._connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            raise LabError(f"{self._endpoint}{path}: {error or type(error).__name__}") from error

    def try_log_in(self, login: Login) -> bool:
        """Log in, and return False if authentication is disabled or the password is wrong."""
        try:
            self.log_in(login.user, login.password)
        except LabError as error:
            if "authentication" not in str(error):
                raise
            return False
        return True

    def log_in(self, user: str, password: str) -> None:
        """Send all further requests as this user. Logging in needs quorum."""
        self._headers.pop("Authorization", None)
        response = self._post("/auth/authenticate", {"name": user, "password": password})
        self._headers["Authorization"] = str(response["token"])

    def call(self, path: str, **fields: object) -> dict[str, Any]:
        """Send any request of etcd's API, such as `/auth/user/list`, and return the response."""
        return self._post(path, fields)

    def put(self, key: bytes, value: bytes, lease: int = 0) -> int:
        """Write a key and return the acknowledged revision. After a LabError the write may or may not have happened."""
        encoded = {"key": _encode(key), "value": _encode(value), "lease": str(lease)}
        return _revision(self._post("/kv/put", dict(encoded)))

    def put_all(self, pairs: Iterable[tuple[bytes, bytes]]) -> int:
        """Write up to 128 keys in one transaction and return the acknowledged revision."""
        puts = [{"request_put": {"key": _encode(key), "value": _encode(value)}} for key, value in pairs]
        return _revision(self._post("/kv/txn", {"success": puts}))

    def set_v2(self, key: str, value: str, ttl: int = 0) -> int:
        """Write a key through the v2 API and return its index. Raises LabError if the write is not acknowledged."""
        query = urlencode({"value": value, **({"ttl": ttl} if ttl else {})})
        status, text = self._request("PUT", f"/v2/keys{key}?{query}")
        if status not in (200, 201):
            raise LabError(f"{self._endpoint}/v2/keys{key}: {status} {text.decode(errors='replace').strip()}")
        return int(json.loads(text)["node"]["modifiedIndex"])

    def grant(self, seconds: int) -> int:
        """Grant a lease and return its ID. Raises LabError if it is not acknowledged."""
        return int(str(self._post("/lease/grant", {"TTL": str(seconds)})["ID"]))

    def healthy(self) -> bool:
        """Return whether the member serves a linearizable read, which means that it is part of a quorum."""
        try:
            self._post("/kv/range", {"key": _encode(b"health")})
        except LabError:
            return False
        return True

    def read_all(self, page: int = 1000, revision: int = 0, prefix: bytes = b"") -> dict[bytes, KeyValue]:
        """Return all keys of this member at one revision. The reads are serializable and need no quorum.

        `page` is the number of keys per request. A `revision` of 0 means the newest. `prefix` limits the keys.
        """
        stored: dict[bytes, KeyValue] = {}
        begin = prefix or b"\0"
        while True:
            request = {"key": _encode(begin), "range_end": _end_of(prefix), "serializable": True, "limit": page}
            response = self._post("/kv/range", {**request, "revision": revision})
            revision = revision or _revision(response)
            pairs = response.get("kvs", [])
            if not isinstance(pairs, list):
                raise LabError(f"{self._endpoint}: unexpected response to a range request")
            for pair in pairs:
                begin = base64.b64decode(pair["key"])
                stored[begin] = KeyValue(
                    value=base64.b64decode(pair.get("value", "")),
                    create_revision=int(pair["create_revision"]),
                    mod_revision=int(pair["mod_revision"]),
                    version=int(pair["version"]),
                )
            if not response.get("more"):
                return stored
            begin += b"\0"

    def revision(self) -> int:
        """Return the member's current revision, by a serializable read."""
        return _revision(self._post("/kv/range", {"key": _ALL, "serializable": True}))

    def count(self, prefix: bytes) -> int:
        """Return the number of keys with this prefix, by a serializable read."""
        request = {"key": _encode(prefix), "range_end": _end_of(prefix), "serializable": True, "count_only": True}
        return int(str(self._post("/kv/range", request).get("count", 0)))

    def has_leader(self) -> bool:
        """Return whether the member believes that there is a leader."""
        return int(str(self._post("/maintenance/status", {}).get("leader", 0))) != 0

    def version(self) -> str:
        """Return the version of the member's program, which needs no login."""
        return str(json.loads(self._request("GET", "/version")[1])["etcdserver"])

    def metrics(self) -> list[str]:
        """Return the lines of the member's metrics, which need no login."""
        return self._request("GET", "/metrics")[1].decode(errors="replace").splitlines()

    def raise_alarm(self, alarm: str, member: int) -> None:
        """Raise an alarm for a member, with the request that etcd's own checks make."""
        self._post("/maintenance/alarm", {"action": "ACTIVATE", "memberID": str(member), "alarm": alarm})

    def database_bytes(self) -> int:
        """Return the size of the member's database."""
        return int(str(self._post("/maintenance/status", {})["dbSize"]))

    def members(self) -> list[str]:
        """Return this member's member list as JSON strings, sorted by ID."""
        members = self._post("/cluster/member/list", {})["members"]
        if not isinstance(members, list):
            raise LabError(f"{self._endpoint}: unexpected response to a member list")
        return [json.dumps(member, sort_keys=True) for member in sorted(members, key=lambda member: int(member["ID"]))]

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()


def _encode(raw: bytes) -> str:
    return base64.b64encode(raw).decode("ascii")


def _end_of(prefix: bytes) -> str:
    """Return the encoded end of the range of keys with this prefix."""
    stem = prefix.rstrip(b"\xff")
    return _encode(stem[:-1] + bytes([stem[-1] + 1])) if stem else _ALL


def _revision(response: dict[str, object]) -> int:
    header = response.get("header")
    if not isinstance(header, dict):
        raise LabError(f"etcd's response has no header: {response!r:.200}")
    return int(header["revision"])
