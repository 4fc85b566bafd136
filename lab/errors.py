"""The lab's exception type."""

from __future__ import annotations


class LabError(Exception):
    """A lab operation failed. The message says what failed, where, and what to do next."""
