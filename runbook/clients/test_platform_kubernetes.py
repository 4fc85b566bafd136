"""Steps for a Kubernetes control plane: stop it while etcd is replaced, start it as early as possible, and verify it."""

import requorum.internal as internal
from requorum.api import (
    ABORT,
    ACTS,
    FROM_SURVIVOR,
    Host,
    Role,
    action,
    note,
    note_each,
    postcondition,
    precondition,
    require,
    skip,
    step,
    wait_for,
)

INSPECT = (
    "Read the logs on that host, correct the fault, and rerun:\n"
    "journalctl -u kubelet\ntail /var/log/pods/kube-system_kube-*/*/*.log"
)
NOT_VERIFIED = "no API server can work yet, or none can be queried"
READY_SECONDS = 240
"""As long as kubeadm's startup probe gives an API server, which first loads every object into its cache."""


@step(18, "Check the control plane's manifests", on=Role.KUBERNETES, when=ACTS, parallel=True, read_only=True)
def test_control_plane(host: Host, control_plane: internal.ControlPlane) -> None:
    """Each pod must have one manifest, and the API server's endpoints must be understood."""
    with precondition("the control plane's pods can be stopped, and its endpoints edited if they list the members"):
        require(control_plane.problems(host.name))
    note_each(control_plane.notes(host.name))


@step(21.5, "Stop the control plane", on=Role.CONTROL_PLANE, when=ACTS)
def test_stop_control_plane(control_plane: internal.ControlPlane) -> None:
    """An API server would go on serving objects that are lost. Without etcd, it also delays each pod's start by 30 s.

    With quorum, only hosts that join or have missed a forced start are stopped.
    """
    with action("stop the API server, the controller manager and the scheduler", otherwise=INSPECT) as executor:
        executor.apply_concurrently(control_plane.stop(control_plane.to_stop_first))
    verify_stopped(control_plane, control_plane.to_stop_first)


@step(30.5, "Stop the emptied hosts' control plane", on=Role.CONTROL_PLANE, when=ACTS)
def test_stop_emptied_control_plane(control_plane: internal.ControlPlane) -> None:
    """As step 21.5. It restarts the kubelet, which would have started an emptied member before its fence."""
    with action("stop the API server, the controller manager and the scheduler", otherwise=INSPECT) as executor:
        executor.apply_concurrently(control_plane.stop(control_plane.to_stop_after_fence))
    verify_stopped(control_plane, control_plane.to_stop_after_fence)


@step(47.7, "Start the control plane", on=Role.CONTROL_PLANE, when=FROM_SURVIVOR, blocks=False)
def test_start_control_plane(control_plane: internal.ControlPlane) -> None:
    """It becomes ready while the other hosts join. A failure does not stop the joins, and step 56.5 tries again."""
    with action("start the control plane on the hosts whose etcd serves", otherwise=INSPECT) as executor:
        executor.apply_concurrently(control_plane.start(control_plane.serving_before_joins))
    verify_manifests_back(control_plane, control_plane.serving_before_joins)


@step(56.5, "Start the rest of the control plane", on=Role.CONTROL_PLANE, when=ACTS, blocks=False)
def test_start_remaining_control_plane(control_plane: internal.ControlPlane) -> None:
    """It becomes ready while etcd is verified. An API server whose only member stays fenced is not started."""
    with action(
        "start the control plane on the hosts that have joined or were restored", otherwise=INSPECT
    ) as executor:
        executor.apply_concurrently(control_plane.start(control_plane.serving_at_end))
    verify_manifests_back(control_plane, control_plane.serving_at_end)


@step(69, "Point the API server at the members", on=Role.KUBERNETES, when=ACTS)
def test_api_server_members(host: Host, control_plane: internal.ControlPlane) -> None:
    """Edit --etcd-servers of a running API server. Hosts go one at a time, each ready before the next one stops."""
    with action(
        "edit --etcd-servers and restart the API server, if it lists other members", otherwise=INSPECT
    ) as executor:
        executor.apply(control_plane.follow_members(host.client))
    if control_plane.follows_members(host.name):
        with postcondition("--etcd-servers lists exactly the members"):
            require(control_plane.disagreements(host.client))
        if control_plane.has_rolling_restart:
            with postcondition("the API server is ready"):
                wait_for(control_plane.verifier([host.name]).check_ready, [], timeout=READY_SECONDS)


@step(69.2, "Wait for the API servers", on=Role.CONTROL_PLANE, when=ACTS, blocks=False)
def test_api_servers_ready(control_plane: internal.ControlPlane) -> None:
    """Each API server is asked on its own host, because a load balancer would hide the one that fails.

    The cause of a failure may be outside etcd, so neither this step nor the next keeps the recovery from ending.
    """
    hosts = control_plane.serving_at_end
    advice = control_plane.advice_after_failure
    with action(
        "start any component that has ended and waits in a back-off", otherwise=f"{INSPECT}\n{advice}"
    ) as executor:
        executor.apply_concurrently(control_plane.start(hosts))
    with postcondition("every API server is ready", otherwise=advice):
        verifier = control_plane.verifier(hosts)
        if not verifier.hosts:
            skip(NOT_VERIFIED)
        wait_for(verifier.check_starting, [], timeout=READY_SECONDS)
        note(f"The API server is ready on {', '.join(verifier.hosts)}.")


@step(69.4, "Verify Kubernetes", on=Role.CONTROL_PLANE, when=ACTS, blocks=False)
def test_verify_kubernetes(control_plane: internal.ControlPlane) -> None:
    """An API server can be ready and still serve lost objects, and a lease can name a leader that no longer runs."""
    hosts = control_plane.serving_at_end
    with action(
        "release the leader leases of stopped processes, and remove saved manifests", otherwise=INSPECT
    ) as executor:
        executor.apply_concurrently([*control_plane.release_leases(hosts), *control_plane.remove_originals()])
    verifier = control_plane.verifier(hosts)
    advice = control_plane.advice_after_failure
    with postcondition("every API server accepts a write, and its watch cache receives it", otherwise=advice):
        if control_plane.has_failed(test_api_servers_ready):
            skip("the control plane has not come back")
        if not verifier.hosts:
            skip(NOT_VERIFIED)
        verifier.check_leaders()  # The first reading, with which the last postcondition compares.
        wait_for(verifier.check_writes, [], timeout=30)
    with postcondition("every API server lists the same objects as etcd has", otherwise=advice):
        wait_for(verifier.check_objects, [], timeout=30)
    with postcondition(
        "the controller manager and the scheduler have a leader that renews its lease", otherwise=advice
    ):
        wait_for(verifier.check_leaders, [], timeout=90)


@step(98.5, "Start the control plane again", on=Role.CONTROL_PLANE, when=ABORT)
def test_restore_control_plane(control_plane: internal.ControlPlane) -> None:
    """Undo steps 21.5 and 30.5, now that etcd is as it was. Without quorum the API servers do not become ready."""
    with action("move the control plane's manifests back", otherwise=INSPECT) as executor:
        hosts = control_plane.to_resume_on_abort
        executor.apply_concurrently(control_plane.roll_back(hosts))
    with postcondition("no manifest is parked, unless the host's member stays fenced"):
        assert control_plane.still_parked(hosts) == []


# The details of the steps above


def verify_stopped(control_plane: internal.ControlPlane, hosts: list[str]) -> None:
    """Verify that the components have ended on these hosts, and that the kubelet will not start them again."""
    with postcondition("the components have no process, and their manifests are parked", otherwise=INSPECT):
        wait_for(lambda: control_plane.not_stopped(hosts), [], timeout=30)


def verify_manifests_back(control_plane: internal.ControlPlane, hosts: list[str]) -> None:
    """Verify that the kubelet has the manifests. A process may still end while its API server starts; step 69.2 handles that."""
    with postcondition("no manifest is parked on those hosts", otherwise=INSPECT):
        wait_for(lambda: control_plane.still_parked(hosts), [], timeout=30)
