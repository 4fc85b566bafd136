"""Remove old backups as `--keep` does."""

from requorum.offline.backups import catalog as store
from requorum.offline.backups.catalog import Pruned
from requorum.offline.backups.format import Backup
from requorum.offline.backups.retention import Retention


def prune(new: Backup, keep: int = 1) -> Pruned:
    return store.prune(store.open_backups(new.directory.parent, "prod"), new, Retention(keep))
