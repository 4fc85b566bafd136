"""Finish a run that has started members without credentials. Only the steps with `needs_login=False` belong to it."""

from requorum.api import QUORUM, Cluster, Role, note, postcondition, step, wait_for
from requorum.internal import Roles, Starter, role


@role
def without_login_once(roles: Roles) -> set[str]:
    """Select the control node if the run cannot log in to etcd."""
    return set(roles.hosts(Role.CONTROL_NODE)) if roles.diagnosis.lacks_login else set()


@step(62.5, "Verify the quorum without a login", on=without_login_once, when=QUORUM, needs_login=False)
def test_verify_without_login(cluster: Cluster) -> None:
    """etcd confirms a linearizable read with a quorum before it checks permissions, so a denial shows a quorum too."""
    starter = Starter(cluster)
    with postcondition("every member confirms a read with a quorum"):
        wait_for(starter.find_members_without_quorum, [], timeout=15)
        note(starter.describe_unverified(), topic="manual-task")
