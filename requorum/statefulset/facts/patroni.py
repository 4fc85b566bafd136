"""Keep Patroni's clusters in the marker, so that a resumed rebuild can check their elections without the snapshot."""

from __future__ import annotations

import base64
import json
import zlib
from collections.abc import Sequence
from dataclasses import asdict

from requorum.audit.decoding import decode
from requorum.etcd.storage.patroni import PatroniCluster


def pack_clusters(clusters: Sequence[PatroniCluster]) -> str:
    """Return `Rebuild.patroni`. It is compressed, because an object's annotations must fit into 256 KiB."""
    if not clusters:
        return ""
    records = [asdict(cluster) | {"prefix": cluster.prefix.hex()} for cluster in clusters]
    return base64.b64encode(zlib.compress(json.dumps(records).encode())).decode()


def unpack_clusters(packed: str) -> tuple[PatroniCluster, ...]:
    """Return the clusters in `Rebuild.patroni`. Raises ValueError."""
    if not packed:
        return ()
    try:
        records = json.loads(zlib.decompress(base64.b64decode(packed)))
        return tuple(decode(PatroniCluster, record | {"prefix": bytes.fromhex(record["prefix"])}) for record in records)
    except (zlib.error, KeyError, TypeError) as error:
        raise ValueError(f"rebuild.patroni is malformed: {error}") from None
