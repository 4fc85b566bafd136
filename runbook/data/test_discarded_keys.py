"""List the keys that a run has discarded by choosing a history, replacing a member or restoring a snapshot."""

import requorum.internal as internal
from requorum.api import ACTS, Cluster, Role, postcondition, step
from requorum.internal import Roles, find_discarding_hosts, role


@role
def discard_once(roles: Roles) -> tuple[str, ...]:
    """Select the control node if any host's data is discarded, or a removed member has returned."""
    is_needed = find_discarding_hosts(roles.diagnosis, roles.inventory) or roles.diagnosis.stale_members
    return roles.hosts(Role.CONTROL_NODE) if is_needed else ()


@step(78.5, "List the discarded keys", on=discard_once, when=ACTS)
def test_list_discarded_keys(cluster: Cluster) -> None:
    """The cluster is already recovered. If the old data cannot be read, the report says why, and the run goes on."""
    with postcondition("the keys that only the old data has are listed, as far as it can be read"):
        internal.list_discarded_keys(cluster.run)
