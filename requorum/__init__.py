"""Requorum recovers an etcd cluster that has lost quorum, and records what it did."""

from requorum import _compat

__version__ = "0.9.0"

_compat.install()
