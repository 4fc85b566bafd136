"""Errors raised when reading a member's data."""

from __future__ import annotations


class DataError(ValueError):
    """The data is not what etcd writes. The message says where, what was expected and what was found."""


class ConcurrentWriteError(DataError):
    """etcd committed to the database while it was being read."""
