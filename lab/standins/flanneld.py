#!/usr/bin/python3
"""A fake flanneld: leases a subnet for this host through etcd's v2 API and renews the lease. It routes no packets.

It reproduces this behaviour of flannel 0.7, which OpenShift 3.11 uses:
- flags take one dash or two, and the endpoints are tried in order;
- the given certificates must exist, and etcd's certificate is verified against the CA;
- the network configuration is read from PREFIX/config by a quorum read. Until that succeeds, the process stays alive,
  is not ready, and tries again every second;
- the lease is PREFIX/subnets/<a.b.c.0-24> with a TTL of 24 hours. The host with its PublicIP reuses it, and renews it a
  margin before it expires. A failed renewal is repeated after a minute;
- the lease is watched. If it is deleted or expires, the running process leases a subnet again, usually another one;
- the subnet file is written before systemd is notified of readiness.
"""

from __future__ import annotations

import fcntl
import http.client
import ipaddress
import itertools
import json
import os
import random
import socket
import ssl
import struct
import sys
import time
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

TTL_SECONDS = 24 * 60 * 60
TIMEOUT_SECONDS, RETRY_SECONDS, RENEWAL_RETRY_SECONDS = 5, 1, 60
DEFAULTS = {
    "etcd-endpoints": "http://127.0.0.1:4001,http://127.0.0.1:2379",
    "etcd-prefix": "/coreos.com/network",
    "etcd-cafile": "",
    "etcd-certfile": "",
    "etcd-keyfile": "",
    "iface": "",
    "subnet-file": "/run/flannel/subnet.env",
    "subnet-lease-renew-margin": "60",
}
NOT_FOUND = 100
"""etcd's errorCode for a missing key."""


class EtcdError(Exception):
    """The request failed on every endpoint. The message has each endpoint's error."""


class RefusedError(Exception):
    """etcd rejected the request. `code` is its errorCode."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


class EtcdV2:
    """A client for etcd's v2 keys API."""

    def __init__(self, options: dict[str, str]) -> None:
        """Raises OSError if a certificate is missing."""
        self.urls = [url for url in options["etcd-endpoints"].split(",") if url]
        self._tls = ssl.create_default_context(cafile=options["etcd-cafile"] or None)
        if options["etcd-certfile"]:
            self._tls.load_cert_chain(options["etcd-certfile"], options["etcd-keyfile"])

    def request(self, method: str, key: str, deadline: float = 0, /, **form: str) -> dict[str, Any]:
        """Send a request to the first endpoint that responds, and return the reply. Raises RefusedError or EtcdError.

        A watch passes the `deadline`, on the monotonic clock, until which it waits for an event.
        """
        errors = []
        for url in self.urls:
            try:
                return self._request_from(url, method, key, deadline, form)
            except (OSError, http.client.HTTPException, ValueError) as error:
                errors.append(f"{url}: {error}")
        raise EtcdError("; ".join(errors))

    def _request_from(self, url: str, method: str, key: str, deadline: float, form: dict[str, str]) -> dict[str, Any]:
        place = urlsplit(url)
        where, port = place.hostname or "", place.port or 2379
        connection = (
            http.client.HTTPSConnection(where, port, timeout=TIMEOUT_SECONDS, context=self._tls)
            if place.scheme == "https"
            else http.client.HTTPConnection(where, port, timeout=TIMEOUT_SECONDS)
        )
        try:
            connection.request(method, f"/v2/keys{quote(key)}?{urlencode(form)}")
            connection.sock.settimeout(max(deadline - time.monotonic(), 0.01) if deadline else TIMEOUT_SECONDS)
            answer = connection.getresponse()
            text = answer.read().decode(errors="replace")
        finally:
            connection.close()
        reply = json.loads(text) if text.startswith("{") else {}
        if "node" in reply:
            return reply
        if "errorCode" not in reply or answer.status >= 500:  # no v2 API, a watch that ended, or no leader
            raise ValueError(f"{answer.status} {text.strip()}")
        raise RefusedError(int(reply["errorCode"]), f"{reply['errorCode']}: {reply['message']} ({reply.get('cause')})")


def options_from(words: list[str]) -> dict[str, str]:
    """Parse the flags. Raises ValueError for an unknown one."""
    options, rest = dict(DEFAULTS), list(words)
    while rest:
        word = rest.pop(0)
        name, equals, value = word.lstrip("-").partition("=")
        if not word.startswith("-") or name not in DEFAULTS:
            raise ValueError(f"flag provided but not defined: {word}")
        options[name] = value if equals else rest.pop(0)
    return options


def address_of(iface: str) -> str:
    """Return the address of an interface, given by name or address. Raises OSError."""
    try:
        return str(ipaddress.IPv4Address(iface))
    except ValueError:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            answer = fcntl.ioctl(sock, 0x8915, struct.pack("256s", iface.encode()[:15]))  # SIOCGIFADDR
        return socket.inet_ntoa(answer[20:24])


class Lease:
    """This host's subnet lease."""

    def __init__(self, etcd: EtcdV2, prefix: str, public: str, config: dict[str, Any]) -> None:
        """Reuse this host's lease, or acquire a free subnet. Raises EtcdError or RefusedError."""
        self._etcd, self._directory = etcd, f"{prefix}/subnets"
        self._value = json.dumps({"PublicIP": public, "BackendType": config.get("Backend", {}).get("Type", "udp")})
        self.network = ipaddress.IPv4Network(config["Network"])
        holders = self._read_holders()
        own = [subnet for subnet, address in holders.items() if address == public]
        subnets = itertools.islice(self.network.subnets(new_prefix=int(config.get("SubnetLen") or 24)), 1, None)
        choices = own[:1] or list(itertools.islice((subnet for subnet in subnets if subnet not in holders), 100))
        if not choices:
            raise EtcdError("out of subnets")
        self.subnet = random.choice(choices)
        self._key = f"{self._directory}/{self.subnet.network_address}-{self.subnet.prefixlen}"
        self._put(**({} if own else {"prevExist": "false"}))

    def _read_holders(self) -> dict[ipaddress.IPv4Network, str]:
        try:
            nodes = self._etcd.request("GET", self._directory, quorum="true")["node"].get("nodes", [])
        except RefusedError as refused:
            if refused.code != NOT_FOUND:
                raise
            return {}
        names = {node["key"].rpartition("/")[2]: json.loads(node["value"])["PublicIP"] for node in nodes}
        return {ipaddress.IPv4Network(name.replace("-", "/")): address for name, address in names.items()}

    def _put(self, **more: str) -> None:
        reply = self._etcd.request("PUT", self._key, value=self._value, ttl=str(TTL_SECONDS), **more)
        self._next_index = reply["node"]["modifiedIndex"] + 1

    def keep(self, interval: float) -> None:
        """Renew the lease every `interval` seconds. Return when it has been deleted or has expired."""
        due = time.monotonic() + interval
        while True:
            if time.monotonic() < due:
                if self._is_revoked_before(due):
                    return
                continue
            try:
                self._put()
                due = time.monotonic() + interval
            except (EtcdError, RefusedError) as error:
                log(f"Error renewing lease (trying again in 1 min): {error}")
                due = time.monotonic() + RENEWAL_RETRY_SECONDS

    def _is_revoked_before(self, deadline: float) -> bool:
        """Wait for the lease's next event. Like flannel, it ignores the deletion of a directory above the lease."""
        try:
            event = self._etcd.request("GET", self._key, deadline, wait="true", waitIndex=str(self._next_index))
        except RefusedError:  # etcd's history no longer has that index
            self._next_index = 0
            return False
        except EtcdError:
            time.sleep(RETRY_SECONDS)
            return False
        self._next_index = event["node"]["modifiedIndex"] + 1
        return event["node"]["key"] == self._key and event["action"] in ("delete", "expire")

    def text(self) -> str:
        """Return the text of the subnet file."""
        first = f"{self.subnet.network_address + 1}/{self.subnet.prefixlen}"
        lines = (f"FLANNEL_NETWORK={self.network}", f"FLANNEL_SUBNET={first}", "FLANNEL_MTU=1450")
        return "\n".join((*lines, "FLANNEL_IPMASQ=false")) + "\n"


def notify_systemd(words: str) -> None:
    """Send a message to systemd, like sd_notify."""
    place = os.environ.get("NOTIFY_SOCKET", "")
    if place:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
            sock.connect(f"\0{place[1:]}" if place.startswith("@") else place)
            sock.send(words.encode())


def log(message: str) -> None:
    """Write a line to the service log."""
    print(message, file=sys.stderr, flush=True)


def acquire(etcd: EtcdV2, prefix: str, public: str) -> Lease:
    """Return this host's lease. This tries again until it succeeds."""
    while True:
        step = "retrieve network config"
        try:
            config = json.loads(etcd.request("GET", f"{prefix}/config", quorum="true")["node"]["value"])
            step = "register network"
            return Lease(etcd, prefix, public, config)
        except (EtcdError, RefusedError, ValueError) as error:
            log(f"failed to {step}: {error}")
            time.sleep(RETRY_SECONDS)


def main(words: list[str]) -> int:
    """Keep a lease forever. Return 2 for an unknown flag, and 1 for a missing certificate or interface."""
    try:
        options = options_from(words)
    except ValueError as error:
        log(str(error))
        return 2
    try:
        etcd, public = EtcdV2(options), address_of(options["iface"])
    except OSError as error:
        log(f"Failed to create SubnetManager: {error}")
        return 1
    file = Path(options["subnet-file"])
    while True:
        lease = acquire(etcd, options["etcd-prefix"], public)
        log(f"Lease acquired: {lease.subnet}")
        file.parent.mkdir(parents=True, exist_ok=True)
        part = file.with_name(f".{file.name}")
        part.write_text(lease.text(), encoding="ascii")
        part.replace(file)
        notify_systemd("READY=1")
        lease.keep(max(1, TTL_SECONDS - 60 * int(options["subnet-lease-renew-margin"])))
        log("Lease has been revoked")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
