"""The changes: idempotent values that describe everything Requorum can do to a host."""
