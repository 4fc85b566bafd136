"""Errors raised when reading a member's data."""

JSON_ERRORS = (ValueError, AttributeError, TypeError, OverflowError, RecursionError)
"""What decoding malformed JSON, and converting its fields, may raise."""


class DataError(ValueError):
    """The data is not what etcd writes. The message says where, what was expected and what was found."""


class ConcurrentWriteError(DataError):
    """etcd committed to the database while it was being read."""


class GapError(DataError):
    """An entry is missing among those that are to be applied."""


class FalseEndError(DataError):
    """Damage in a WAL looks like its end. etcd may start, and drop the records that follow."""
