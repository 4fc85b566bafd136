"""Is there a backup to restore if no member survives? This check changes nothing."""

from __future__ import annotations

from requorum.api import ALWAYS, Cluster, Role, inspect_newest_backup, note_each, postcondition, require, step


@step(50, "Check the age of the newest backup", on=Role.CONTROL_NODE, when=ALWAYS)
def test_newest_backup(cluster: Cluster) -> None:
    """A scheduled backup can stop unnoticed. This fails only if the inventory sets `backup.to` or `backup.max_age`."""
    with postcondition("the newest backup is intact and recent enough, if the inventory expects backups"):
        problems, notes = inspect_newest_backup(cluster.run.inventory)
        require(problems)
    note_each(notes)
