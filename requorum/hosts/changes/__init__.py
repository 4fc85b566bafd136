"""The changes: idempotent values that describe everything Requorum can do to a host."""

from requorum.hosts.changes.base import Change, ChangeFailedError, ScriptChange

__all__ = ["Change", "ChangeFailedError", "ScriptChange"]
