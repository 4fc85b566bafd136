"""Could the OpenShift masters follow a recovery? This check changes nothing and can run every day."""

from requorum.api import ALWAYS, Host, Role, precondition, require, step
from requorum.internal import Masters


@step(23, "The master could be recovered", on=Role.MASTERS, when=ALWAYS, parallel=True)
def test_master_could_be_changed(host: Host, masters: Masters) -> None:
    """The master's etcd endpoints must be understood, and the tools and certificates to query its API must exist."""
    with precondition("the master's endpoints are hosts of the inventory, and it has its tools and certificates"):
        require(masters.problems(host.name))
    with precondition("the manifests of its API server and controllers are in the static pod directory"):
        require(masters.check_manifests(host.name))
