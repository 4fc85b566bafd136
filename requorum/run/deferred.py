"""Why a run that changes nothing defers a step, or a part of it."""

NEEDS_LOST_QUORUM = "needs lost quorum"

NO_PRECONDITIONS = "the step has no preconditions"

NOT_RUN = "a run with --preconditions stops before the action and the postconditions"

SIMULATED = "a plan only simulates the action, and evaluates no postcondition"


class DeferredError(Exception):
    """A condition cannot be evaluated in an assumed outage. The message says why. This is not a failure."""
