"""Why `--preconditions` cannot evaluate a step on a healthy cluster."""

from __future__ import annotations

NEEDS_LOST_QUORUM = "needs lost quorum"

NO_PRECONDITIONS = "the step has no preconditions"


class DeferredError(Exception):
    """A condition cannot be evaluated in an assumed outage. The message says why. This is not a failure."""
