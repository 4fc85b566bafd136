"""Roll back an unfinished recovery of a StatefulSet. These steps run only with `--abort`."""

from requorum.statefulset.internal import (
    ABORT,
    On,
    PodHost,
    StatefulSet,
    action,
    postcondition,
    precondition,
    require,
    step,
)


@step(90, "Check that the recovery can be rolled back", on=On.CONTROL_NODE, when=ABORT)
def test_can_roll_back(statefulset: StatefulSet) -> None:
    """A restored cluster may have started if a majority of its maintenance pods is gone."""
    with precondition("the point of no return has not passed"):
        require(statefulset.check_rollback())


@step(91, "Hold the members' names again", on=On.ROLLBACK_ONCE, when=ABORT)
def test_hold_names_again(statefulset: StatefulSet) -> None:
    """A maintenance pod may have been deleted since."""
    with precondition("no claim would be deleted with its pod"):
        assert statefulset.endangered_claims() == []
    with action("record the rollback, and start the maintenance pods") as executor:
        executor.apply(statefulset.operations.hold_names())
        executor.apply(statefulset.operations.enter_stage("aborting"))
    with postcondition("no member can start"):
        assert statefulset.unfenced(statefulset.run.rebuild.pods) == []


@step(92, "Take the restored data out", on=On.ROLLED_BACK, when=ABORT, parallel=True)
def test_withdraw_restored_data(host: PodHost, statefulset: StatefulSet) -> None:
    """It leaves every volume before any old data returns."""
    with action("move the restored files away") as executor:
        executor.apply(statefulset.operations.move_files(host.name, "withdraw"))
    with postcondition("no restored data is installed"):
        assert not host.file(f"{statefulset.operations.directories(host.name).own}/installed").exists


@step(93, "Put the old data back", on=On.ROLLED_BACK, when=ABORT, parallel=True)
def test_put_data_back(host: PodHost, statefulset: StatefulSet) -> None:
    """The restored files are deleted. No member has served them."""
    with action("move the old files back") as executor:
        executor.apply(statefulset.operations.move_files(host.name, "put-back"))
    with postcondition("no old data is left aside"):
        assert not host.file(f"{statefulset.operations.directories(host.name).own}/old/member").exists


@step(94, "Give the pods back to the StatefulSet", on=On.ACTS_ONCE, when=ABORT)
def test_restore_pods(statefulset: StatefulSet) -> None:
    """Members with data start first, so that emptied ones do not bootstrap a new cluster."""
    with action("restore the pods, and remove the marker") as executor:
        executor.apply(statefulset.operations.restore_pods())
        executor.apply(statefulset.operations.finish())
    with postcondition("the marker is gone"):
        assert statefulset.marker() is None
