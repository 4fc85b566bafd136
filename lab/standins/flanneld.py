#!/usr/bin/python3
"""A fake flanneld: leases a subnet for this host through etcd's v2 API and renews the lease. It routes no packets.

It reproduces this behaviour of flannel 0.7, which OpenShift 3.11 uses:
- flags take one dash or two, and the endpoints are tried in order;
- the given certificates must exist, and etcd's certificate is verified against the CA;
- the network configuration is read from PREFIX/config by a quorum read;
- the lease is PREFIX/subnets/<a.b.c.0-24> with a TTL of 24 hours. The host with its PublicIP reuses it, and renews it a
  margin before it expires;
- the subnet file is written before systemd is notified of readiness.

Without the network configuration it never becomes ready. The real flanneld retries until systemd's start timeout; this
one tries each endpoint once and exits.
"""

from __future__ import annotations

import fcntl
import http.client
import ipaddress
import json
import os
import random
import socket
import ssl
import struct
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

TTL_SECONDS = 24 * 60 * 60
TIMEOUT_SECONDS, RETRY_SECONDS = 5, 5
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
NOT_FOUND, EXISTS = 100, 105
"""etcd's errorCode for a missing key, and for one that already exists."""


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

    def request(self, method: str, key: str, **form: str) -> dict[str, Any]:
        """Send a request to the first endpoint that responds. Raises RefusedError or EtcdError."""
        errors = []
        for url in self.urls:
            try:
                return self._request_from(url, method, key, form)
            except (OSError, http.client.HTTPException, ValueError) as error:
                errors.append(f"{url}: {error}")
        raise EtcdError("; ".join(errors))

    def _request_from(self, url: str, method: str, key: str, form: dict[str, str]) -> dict[str, Any]:
        place = urlsplit(url)
        where, port = place.hostname or "", place.port or 2379
        connection = (
            http.client.HTTPSConnection(where, port, timeout=TIMEOUT_SECONDS, context=self._tls)
            if place.scheme == "https"
            else http.client.HTTPConnection(where, port, timeout=TIMEOUT_SECONDS)
        )
        path = f"/v2/keys{quote(key)}" + ("?quorum=true" if method == "GET" else "")
        try:
            headers = {"Content-Type": "application/x-www-form-urlencoded"}
            connection.request(method, path, urlencode(form) if form else None, headers)
            answer = connection.getresponse()
            text = answer.read().decode(errors="replace")
        finally:
            connection.close()
        reply = json.loads(text) if text.startswith("{") else {}
        if answer.status in (200, 201):
            return dict(reply["node"])
        if "errorCode" not in reply or reply["errorCode"] >= 300:  # no v2 API, or a member without a leader
            raise ValueError(f"{answer.status} {text.strip()}")
        raise RefusedError(int(reply["errorCode"]), f"{reply.get('message')} ({reply.get('cause')})")


def options_from(words: list[str]) -> dict[str, str]:
    """Parse the flags. Raises ValueError for an unknown one."""
    found, rest = dict(DEFAULTS), list(words)
    while rest:
        word = rest.pop(0)
        name, equals, value = word.lstrip("-").partition("=")
        if not word.startswith("-") or name not in DEFAULTS:
            raise ValueError(f"flag provided but not defined: {word}")
        found[name] = value if equals else rest.pop(0)
    return found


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

    def __init__(self, etcd: EtcdV2, prefix: str, public: str) -> None:
        """Reuse this host's lease, or acquire a free subnet. Raises EtcdError or RefusedError."""
        self._etcd, self._public = etcd, public
        self._directory = f"{prefix}/subnets"
        self.config: dict[str, Any] = json.loads(etcd.request("GET", f"{prefix}/config")["value"])
        self.network = ipaddress.IPv4Network(self.config["Network"])
        own = self._own()
        for subnet in (*own, *self._free()):
            try:
                self._put(subnet, prevExist="true" if subnet in own else "false")
            except RefusedError as refused:
                if refused.code not in (EXISTS, NOT_FOUND):
                    raise
                continue  # another host took it first, or it has just expired
            self.subnet = subnet
            return
        raise EtcdError("out of subnets")

    def _own(self) -> list[ipaddress.IPv4Network]:
        try:
            nodes = self._etcd.request("GET", self._directory).get("nodes") or []
        except RefusedError:
            return []
        mine = [node for node in nodes if json.loads(node["value"])["PublicIP"] == self._public]
        return [ipaddress.IPv4Network(node["key"].rpartition("/")[2].replace("-", "/")) for node in mine]

    def _free(self) -> Iterator[ipaddress.IPv4Network]:
        length = int(self.config.get("SubnetLen") or 24)
        count = 2 ** (length - self.network.prefixlen)
        for number in random.sample(range(1, count), min(100, count - 1)):
            first = self.network.network_address + number * 2 ** (32 - length)
            yield ipaddress.IPv4Network((first, length))

    def _put(self, subnet: ipaddress.IPv4Network, **more: str) -> None:
        key = f"{self._directory}/{subnet.network_address}-{subnet.prefixlen}"
        value = json.dumps({"PublicIP": self._public})
        self._etcd.request("PUT", key, value=value, ttl=str(TTL_SECONDS), **more)

    def renew(self) -> None:
        """Reset the lease's TTL. Raises EtcdError or RefusedError."""
        self._put(self.subnet)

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


def main(words: list[str]) -> int:
    """Acquire a lease, notify systemd and renew forever. Return 1 if the configuration or the lease is unavailable."""
    try:
        options = options_from(words)
        etcd = EtcdV2(options)
        lease = Lease(etcd, options["etcd-prefix"], address_of(options["iface"]))
    except (EtcdError, RefusedError, OSError, ValueError) as error:
        print(f"E1125 main.go] Couldn't fetch network config: {error}", file=sys.stderr)
        return 1
    file = Path(options["subnet-file"])
    file.parent.mkdir(parents=True, exist_ok=True)
    part = file.with_name(f"{file.name}.part")
    part.write_text(lease.text(), encoding="ascii")
    part.replace(file)
    notify_systemd("READY=1")
    print(f"I1125 manager.go] Lease acquired: {lease.subnet}", file=sys.stderr, flush=True)
    pause: float = max(1, TTL_SECONDS - 60 * int(options["subnet-lease-renew-margin"]))
    while True:
        time.sleep(pause)
        try:
            lease.renew()
            pause = max(1, TTL_SECONDS - 60 * int(options["subnet-lease-renew-margin"]))
        except (EtcdError, RefusedError) as error:
            print(f"E1125 network.go] Error renewing lease: {error}", file=sys.stderr, flush=True)
            pause = RETRY_SECONDS


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
