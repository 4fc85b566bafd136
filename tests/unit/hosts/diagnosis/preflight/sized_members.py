"""Facts of a member whose database has a given size."""

from dataclasses import replace

from requorum.hosts.facts.host import HostFacts
from tests.unit.builders import conf

GIB = 1 << 30


def with_quota(host: HostFacts, quota: str) -> HostFacts:
    return replace(host, conf=conf(0, ETCD_QUOTA_BACKEND_BYTES=quota))


def of_size(size: int, host: HostFacts, quota: str = "") -> HostFacts:
    """Return the host with this database size and quota, and no alarm."""
    host = with_quota(host, quota)
    if host.api.status is not None:
        return replace(host, api=replace(host.api, status=replace(host.api.status, db_bytes=size)))
    assert host.data is not None
    assert host.data.db is not None
    return replace(host, data=replace(host.data, db=replace(host.data.db, size=size)))
