"""Check the verdict, and secure the state of a StatefulSet before any member is changed."""

from requorum.statefulset.internal import (
    ACTS,
    ALWAYS,
    On,
    PodHost,
    StatefulSet,
    action,
    note_each,
    postcondition,
    precondition,
    require,
    save_snapshot,
    step,
    verify_certificates,
    wait_for,
)


@step(10, "Check that it is safe to continue", on=On.CONTROL_NODE, when=ALWAYS)
def test_verdict(statefulset: StatefulSet) -> None:
    """The diagnosis has checked the causes outside etcd, the histories, the free space and the StatefulSet's setup."""
    with precondition("the diagnosis has found no obstacle"):
        require(statefulset.run.current_diagnosis.problems)


@step(11, "Check that a rebuild would be possible", on=On.READINESS_ONCE, when=ALWAYS)
def test_readiness(statefulset: StatefulSet) -> None:
    """On a healthy cluster, `--preconditions` looks for what would refuse a recovery one day."""
    with precondition("the permissions, the settings and the claims allow a rebuild"):
        require(statefulset.check_recoverable())


@step(12, "Check when the certificates expire", on=On.WITH_TLS, when=ALWAYS)
def test_certificate_dates(host: PodHost, statefulset: StatefulSet) -> None:
    """On a healthy cluster, `--preconditions` reads them even if the image has no shell."""
    verify_certificates(host, statefulset)


@step(20, "Mark the StatefulSet", on=On.ACTS_ONCE, when=ACTS)
def test_mark_statefulset(statefulset: StatefulSet) -> None:
    """With the marker, any machine can resume this recovery or roll it back."""
    with action("write the marker") as executor:
        executor.apply(statefulset.operations.write_marker())
    with postcondition("the StatefulSet has the marker"):
        assert statefulset.marker() is not None
    note_each(statefulset.advise_on_causes(), topic="manual-task")


@step(21, "Save a snapshot", on=On.SERVING_SOURCE, when=ACTS)
def test_save_snapshot(host: PodHost, statefulset: StatefulSet) -> None:
    """A temporary pod saves the snapshot, so it takes no space on a member's volume."""
    save_snapshot(host, statefulset)


@step(22, "Stop the member that is to be replaced", on=On.STOPPED, when=ACTS)
def test_stop_member(host: PodHost, statefulset: StatefulSet) -> None:
    """The StatefulSet would recreate a deleted pod, so the pod stays and gets an image that does not exist."""
    if statefulset.survey.replicas[host.name].is_serving:
        with precondition("the other serving members still serve"):
            require(statefulset.check_serving(statefulset.work.running))
    with action("stop etcd") as executor:
        executor.apply(statefulset.operations.stop_member(host.name))
    with postcondition("etcd cannot start"):
        assert statefulset.unfenced([host.name]) == []


@step(23, "Start the members that have intact data", on=On.START_ONCE, when=ACTS)
def test_start_members(statefulset: StatefulSet) -> None:
    """The pods start together, whatever the StatefulSet's pod management policy is."""
    with precondition("no member without its data can vote", after=22):
        assert statefulset.unfenced(statefulset.work.replaced) == []
    with precondition("the start script keeps the data"):
        require(statefulset.check_template())
    with action("start the pods") as executor:
        executor.apply(statefulset.operations.scale_up())
        executor.apply_concurrently(statefulset.operations.start_members())
    with postcondition("the members serve"):
        wait_for(lambda: statefulset.check_serving(statefulset.work.kept), [], statefulset.start_seconds)
