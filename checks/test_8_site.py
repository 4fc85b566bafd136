"""Could a recovery use the site's own steps? This check only imports them."""

from requorum.api import ALWAYS, Cluster, precondition, require, step
from requorum.internal import CONTROL_NODE, Roles, SiteProblems, role


@role
def control_node_with_site_steps(roles: Roles) -> set[str]:
    """Select the control node, if the inventory has site steps."""
    return {CONTROL_NODE} if roles.inventory.steps else set()


@step(80, "The site's steps can be used", on=control_node_with_site_steps, when=ALWAYS)
def test_site_code_is_usable(cluster: Cluster) -> None:
    """A mistake in the site's code would otherwise show only during an outage."""
    with precondition("every file of the site can be imported, and every test in its runbook/ has a position"):
        require(cluster.run.local_state.get(SiteProblems) or [])
