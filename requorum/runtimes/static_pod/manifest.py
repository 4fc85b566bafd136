"""Temporary alias of `requorum.facts.manifest`."""

from requorum.facts.manifest import KEPT, PROBE, Manifest, ManifestError, is_of_etcd, parse

__all__ = ["KEPT", "PROBE", "Manifest", "ManifestError", "is_of_etcd", "parse"]
