"""Recognize the writes of a Kubernetes API server in a WAL segment, without decoding it."""

from __future__ import annotations

from requorum.etcd.storage.wal.decode import Content, Padded, release

KUBERNETES_PREFIXES = (b"/registry/", b"/kubernetes.io/", b"/openshift.io/", b"compact_rev_key")
"""The default prefixes of Kubernetes and OpenShift, and a key that every API server writes whatever its prefix is."""

_KEY_TAG = 0x0A
"""The protobuf tag of a request's key. A length of one or two bytes follows it."""
_TAIL_BYTES = 8 << 20
"""How much of a segment's end is searched. An API server writes every few seconds, and a key has at most 1.5 MB."""


def has_kubernetes_write(segment: Content) -> bool:
    """Return whether one of the last requests in a segment has a key that Kubernetes uses."""
    end = segment.zeros_from if isinstance(segment, Padded) else len(segment)
    for prefix in KUBERNETES_PREFIXES:
        at = max(2, end - _TAIL_BYTES)
        while (at := segment.find(prefix, at + 1, end)) > 0:
            if segment[at - 2] == _KEY_TAG or (segment[at - 3] == _KEY_TAG and segment[at - 2] >= 0x80):
                return True
    release(segment)
    return False
