"""Is there a backup to restore, and does the cluster still have its data? These checks change nothing."""

from requorum.api import ALWAYS, ANSWERS, Cluster, Role, note_each, postcondition, require, skip, step
from requorum.internal import compare_with_backups, inspect_newest_backup


@step(50, "Check the age of the newest backup", on=Role.CONTROL_NODE, when=ALWAYS)
def test_newest_backup(cluster: Cluster) -> None:
    """A scheduled backup can stop unnoticed. This fails only if the inventory sets `backup.to` or `backup.max_age`."""
    with postcondition("the newest backup is intact and recent enough, if the inventory expects backups"):
        problems, notes = inspect_newest_backup(cluster.run.inventory)
        require(problems)
    note_each(notes)


@step(51, "Compare the cluster with its backups", on=Role.CONTROL_NODE, when=ANSWERS)
def test_has_backed_up_data(cluster: Cluster) -> None:
    """Members that have lost their data can bootstrap an empty cluster, which is healthy and has the same ID."""
    with postcondition("the cluster has the data of its newest backup, unless a recovery explains the difference"):
        problems, unknown = compare_with_backups(cluster.run)
        require(problems)
    if unknown:
        skip(unknown)
