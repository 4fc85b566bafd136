"""The changes: idempotent values that describe everything Requorum can do to a host."""

from requorum.changes.base import Change, ChangeFailedError

__all__ = ["Change", "ChangeFailedError"]
