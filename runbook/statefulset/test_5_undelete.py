"""Bring deleted keys back into the running cluster (--undelete). No pod restarts, and no key is overwritten."""

from requorum.statefulset.internal import (
    UNDELETE,
    On,
    PodHost,
    StatefulSet,
    Undelete,
    action,
    note_each,
    postcondition,
    require,
    save_snapshot,
    step,
)


@step(85, "Save a snapshot before the undelete", on=On.SERVING_SOURCE, when=UNDELETE)
def test_back_up_before_undelete(host: PodHost, statefulset: StatefulSet) -> None:
    """The snapshot also keeps etcd's history for a resumed run."""
    save_snapshot(host, statefulset)


@step(86, "Write the missing keys", on=On.SERVING_SOURCE, when=UNDELETE)
def test_undelete_keys(host: PodHost, statefulset: StatefulSet) -> None:
    """Each transaction requires that its keys do not exist, so a key that a client has just created is left alone."""
    undelete = Undelete(statefulset.run)
    with action("create the keys that are still missing") as executor:
        try:
            executor.apply(undelete.create_keys(host.name))
        finally:
            undelete.record_outcomes()
    with postcondition("etcd has accepted every key that was still missing, and no client has deleted one again"):
        problems = undelete.check_written()
        note_each(undelete.record_outcomes())
        require(problems)


@step(87, "Finish the undelete", on=On.ACTS_ONCE, when=UNDELETE)
def test_finish_undelete(statefulset: StatefulSet) -> None:
    """The pods of an interrupted run are removed too."""
    with action("remove the temporary pods") as executor:
        executor.apply(Undelete(statefulset.run).finish())
    with postcondition("the snapshot stays on the control node"):
        assert statefulset.run.snapshot_path.is_file()
