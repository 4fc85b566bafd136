"""Bring deleted keys back into the running cluster (--undelete). etcd keeps serving, and no key is overwritten."""

import requorum.internal as internal
from requorum.api import UNDELETE, Cluster, Host, Role, action, note_each, postcondition, precondition, require, step
from requorum.internal import check_fetched, finish_fetches, read_revision, record_snapshot, save_snapshot


@step(25.7, "Save a snapshot before the undelete", on=Role.SURVIVOR, when=UNDELETE, stage="2 backup")
def test_back_up_before_undelete(host: Host, cluster: Cluster) -> None:
    """The snapshot also keeps etcd's history for a resumed run."""
    undelete, snapshot = internal.Undelete(cluster.run), cluster.backup.snapshot("before", host.facts) / "snapshot.db"
    with precondition("a snapshot can be saved"):
        require(undelete.check_backup(host.facts))
    with action("save a snapshot and have it fetched") as executor:
        save_snapshot(executor, host.etcd, cluster, "before")
        executor.apply(undelete.remember_backup(host.name, snapshot))
    with postcondition("the snapshot is readable"):
        record_snapshot(host.etcd, cluster, "before", read_revision(host, cluster, snapshot))


@step(77, "Write the missing keys", on=Role.SURVIVOR, when=UNDELETE, stage="6 finish")
def test_undelete_keys(host: Host, cluster: Cluster) -> None:
    """Each transaction requires that its keys do not exist, so a key that a client has just created is left alone.

    Kubernetes' controller manager is stopped meanwhile, if its garbage collector could delete the keys again.
    """
    undelete = internal.Undelete(cluster.run)
    with action("create the keys that are still missing") as executor:
        try:
            executor.apply(undelete.create_keys(host.name))
        except BaseException:
            note_each(undelete.end_pause(executor), "manual-task")
            raise
        finally:
            undelete.record_outcomes()
    with postcondition("etcd has accepted every key that was still missing, and no client has deleted one again"):
        problems = undelete.check_written()
        note_each(undelete.record_outcomes())
        require(problems)


@step(77.5, "Finish the undelete", on=Role.SURVIVOR, when=UNDELETE, stage="6 finish")
def test_finish_undelete(host: Host, cluster: Cluster) -> None:
    """The snapshot was being fetched while the keys were written."""
    with action(
        "finish fetching the snapshot", otherwise="The keys are back. The snapshot is on the host."
    ) as executor:
        executor.apply(internal.Undelete(cluster.run).forget_backup(host.name))
        finish_fetches(executor, cluster.run)
    with postcondition("the snapshot has a verified archive on the control node"):
        require(check_fetched(cluster.run))
