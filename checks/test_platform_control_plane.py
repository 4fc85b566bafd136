"""Does the Kubernetes control plane work, and could it follow a recovery? These checks change nothing."""

from requorum.api import ALWAYS, ANSWERS, Host, Role, postcondition, precondition, require, skip, step
from requorum.internal import ControlPlane


@step(25, "The control plane could be recovered", on=Role.KUBERNETES, when=ALWAYS, parallel=True)
def test_control_plane_could_be_changed(host: Host, control_plane: ControlPlane) -> None:
    """A recovery stops and starts the control plane's pods, and then queries the API server."""
    with precondition("each pod has one manifest, and the host has the tools and certificates to query its API server"):
        require(control_plane.problems(host.name) + control_plane.obstacles(host.name))


@step(34, "The API server lists the members", on=Role.KUBERNETES, when=ANSWERS, parallel=True)
def test_api_server_lists_members(host: Host, control_plane: ControlPlane) -> None:
    """An API server that knows too few members fails when they do."""
    with postcondition("--etcd-servers has exactly the members, or only the host's own member or a proxy"):
        require(control_plane.disagreements(host.client) + control_plane.unserved(host.name))


@step(35, "The API servers serve etcd's objects", on=Role.CONTROL_PLANE, when=ANSWERS)
def test_api_servers(control_plane: ControlPlane) -> None:
    """An API server that has outlived a forced start or a restore is ready, but lists objects that etcd has lost."""
    verifier = control_plane.verifier(control_plane.serving_before_joins)
    if not verifier.hosts:
        skip("no API server can be queried")
    with postcondition("every API server is ready"):
        require(verifier.check_ready())
    with postcondition("every API server lists the same objects as etcd has"):
        require(verifier.repeat(verifier.check_objects, seconds=5))


@step(36, "The controllers have leaders", on=Role.CONTROL_PLANE, when=ANSWERS)
def test_leaders(control_plane: ControlPlane) -> None:
    """A lease still names its holder after that process has exited, so it is read until it is renewed."""
    verifier = control_plane.verifier(control_plane.serving_before_joins)
    if not verifier.hosts:
        skip("no API server can be queried")
    with postcondition("the controller manager and the scheduler have a leader that renews its lease"):
        require(verifier.repeat(verifier.check_leaders, seconds=20))
