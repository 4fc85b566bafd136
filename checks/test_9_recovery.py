"""Could a recovery run? This check evaluates what `--preconditions` does, and changes nothing."""

from requorum.api import ALWAYS, Verdict, precondition, step
from requorum.internal import CONTROL_NODE, Config, Roles, require_preconditions, role


@role
def control_node_if_healthy(roles: Roles) -> set[str]:
    """Select the control node, if the verdict is healthy and every host is reachable."""
    if any(name not in roles.all_reached for name in roles.inventory.all_names):
        return set()  # The first check fails for that host.
    return {CONTROL_NODE} if roles.diagnosis.verdict is Verdict.HEALTHY else set()


@step(90, "A recovery could run", on=control_node_if_healthy, when=ALWAYS)
def test_preconditions(pytestconfig: Config) -> None:
    """Each member is tried as the survivor and as a joiner. A precondition that needs a real outage is deferred."""
    with precondition("no precondition of the runbook or of the site's steps fails"):
        require_preconditions(pytestconfig)
