"""The lab's exception type."""


class LabError(Exception):
    """A lab operation failed. The message says what failed, where, and what to do next."""
