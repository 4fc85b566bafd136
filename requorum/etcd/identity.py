"""The IDs that etcd gives to the initial members of a cluster, and to the cluster."""

import hashlib
from collections.abc import Iterable


def initial_member_id(peer_urls: Iterable[str], token: str) -> int:
    """Return the ID of a member that `initial-cluster` lists. It depends on its peer URLs and the token alone."""
    return _id_of(("".join(sorted(peer_urls)) + token).encode())


def initial_cluster_id(member_ids: Iterable[int]) -> int:
    """Return the ID of a cluster with these initial members. It stays the same when members join or leave."""
    return _id_of(b"".join(number.to_bytes(8, "big") for number in sorted(member_ids)))


def _id_of(content: bytes) -> int:
    return int.from_bytes(hashlib.sha1(content, usedforsecurity=False).digest()[:8], "big")
