"""Facts of hosts with real certificates."""

from dataclasses import replace

from lab import authority
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.ca import Ca
from tests.unit.builders import conf, emptied, name
from tests.unit.made_certificates import CA, CONF, certificate, files, public

WHERE = {0: "10.0.0.10", 1: "10.0.0.11", 2: "10.0.0.12"}
SETTINGS = tuple(
    (key.strip(), value.strip())
    for key, _, value in (line.partition("=") for line in authority.extensions().splitlines())
    if value and "ENV" not in value
)
SIGNS = Ca(True, CA, public("ca"), (), frozenset({"etcd_ca", "etcd_v3_ca_server", "etcd_v3_ca_peer"}), SETTINGS)


def host(n: int, leaf: bytes | None, trusted: bytes | None = CA, **more: object) -> HostFacts:
    urls = {
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"https://{WHERE[n]}:2380",
        "ETCD_ADVERTISE_CLIENT_URLS": f"https://{WHERE[n]}:2379",
    }
    found = replace(emptied(n), conf=conf(n, **CONF, **urls), certificates=files(leaf, trusted))
    return replace(found, **more)  # type: ignore[arg-type]


def leaf(n: int, issuer: str = "ca") -> bytes:
    return certificate("leaf", issuer, [WHERE[n], name(n)])
