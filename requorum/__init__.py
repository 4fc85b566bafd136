"""Requorum recovers an etcd cluster that has lost quorum, and records what it did."""

__version__ = "0.11.0"
