"""Verify the recovered cluster, and leave the StatefulSet as it was."""

from requorum.statefulset.internal import (
    ACTS,
    On,
    StatefulSet,
    action,
    list_discarded_keys,
    note_each,
    postcondition,
    step,
    wait_for,
)


@step(80, "Verify that all members have the same data", on=On.AGREEMENT_ONCE, when=ACTS)
def test_members_agree(statefulset: StatefulSet) -> None:
    """Each member hashes its keys at the same revision. A plain rebuild has already compared each with the snapshot."""
    with postcondition("every member serves the same data"):
        wait_for(lambda: statefulset.check_agreement(statefulset.work.final_members), [], statefulset.start_seconds)


@step(80.5, "List the discarded keys", on=On.DISCARD_ONCE, when=ACTS)
def test_list_discarded_keys(statefulset: StatefulSet) -> None:
    """The cluster is already recovered. If the old data cannot be read, the report says why, and the run goes on."""
    with postcondition("the keys that only the old data has are listed, as far as it can be read"):
        list_discarded_keys(statefulset.run)


@step(81, "Remove Requorum's pods and marker", on=On.ACTS_ONCE, when=ACTS)
def test_clean_up(statefulset: StatefulSet) -> None:
    """The old files stay on the volumes."""
    with action("remove the pods, the marker and the lock") as executor:
        executor.apply(statefulset.operations.finish())
    with postcondition("the marker is gone"):
        assert statefulset.marker() is None
    note_each(statefulset.advice(), topic="manual-task")
