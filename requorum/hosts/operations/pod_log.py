"""Keep the log of a pod that is about to be replaced."""

from requorum.hosts.changes.fetch import FetchTree
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.runtimes.registry import runtime_of
from requorum.run.change import Change


def save(facts: HostFacts, paths: BackupPaths, label: str) -> list[Change]:
    """Save the service log with the backups, and fetch it. Does nothing if the log outlasts a restart."""
    directory = str(paths.directory / f"etcd-log-{label}-{paths.recovery}")
    archive = paths.fetched_copy(facts.name, f"log-{label}")
    saves = runtime_of(facts).save_log(facts, directory)
    return [*saves, FetchTree(facts.name, directory, str(archive))] if saves and archive else saves
