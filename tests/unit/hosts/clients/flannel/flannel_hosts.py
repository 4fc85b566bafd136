"""Facts of hosts that run Flannel."""

import json

from requorum.hosts.clients.flannel import config
from requorum.hosts.clients.flannel.config import FlanneldConf
from requorum.hosts.clients.flannel.facts import Flannel, Lease
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from tests.unit.builders import healthy, name

MINE = Lease("10.1.5.0-24", "10.0.0.10", "2026-11-30T01:00:00.5Z")
OTHER = Lease("10.1.7.0-24", "10.0.0.11", "2026-11-29T01:00:00Z")


def text(*order: int, quote: str = '"') -> str:
    urls = ",".join(f"https://{name(n)}:2379" for n in order)
    return f"# mine\nFLANNEL_ETCD_ENDPOINTS={quote}{urls}{quote}\nFLANNEL_ETCD_PREFIX=/net\n# the end"


def conf(content: str) -> FlanneldConf:
    found = config.parse(content)
    assert found is not None
    return found


def on(n: int, content: str, *, found: str = "", **more: object) -> HostFacts:
    """Return a healthy member whose flanneld has this configuration."""
    original = conf(found) if found else None
    return with_clients(healthy(n), Flannel(conf(content), original, **more))  # type: ignore[arg-type]


def keys(*leases: Lease, network: bool = True) -> str:
    """Return etcd's response for the keys under Flannel's prefix."""
    nodes: list[dict[str, object]] = [
        {"key": f"/net/subnets/{one.subnet}", "value": json.dumps({"PublicIP": one.address}), "expiration": one.ends}
        for one in leases
    ]
    below: list[dict[str, object]] = [{"key": "/net/subnets", "dir": True, "nodes": nodes}] if nodes else []
    below += [{"key": "/net/config", "value": "{}"}] if network else []
    return json.dumps({"action": "get", "node": {"key": "/net", "dir": True, "nodes": below}})
