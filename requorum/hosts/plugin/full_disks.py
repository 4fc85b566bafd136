"""Look for full disks after a phase has failed. A full disk causes many errors that do not mention it."""

from collections.abc import Iterable
from dataclasses import dataclass
from posixpath import dirname

from requorum.audit.journal.file import JournalError
from requorum.common.threads import read_each
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.offline.local_disk import measure_locally
from requorum.remote import CONTROL_NODE_LABEL, RemoteError
from requorum.remote.probes import disk
from requorum.run.copies import find_existing

STATE_PATHS = ("/run", "/var/lib")
"""Where a recovery keeps its own files on every host."""


@dataclass(frozen=True)
class FullDisks:
    """What to add to a failure. Both fields are empty if no disk is full."""

    description: str = ""
    advice: str = ""


def find(run: Run, host: str, error_text: str) -> FullDisks:
    """Check the control node and, in parallel, every host that the survey reached.

    Args:
        host: where the failure happened.
        error_text: the failure's text. The operating system's error in it reveals a disk that was full only briefly.
    """
    paths = _paths(run)
    results = read_each(paths, lambda name: _full_paths(run, name, paths[name]))
    full = {name: result for name, result in results.items() if result}
    if measure_locally(run.folder).is_full:
        full[CONTROL_NODE_LABEL] = [str(run.folder)]
    elif run.places and measure_locally(find_existing(run.backup_folder)).is_full:
        full[CONTROL_NODE_LABEL] = [str(run.backup_folder)]
    if full:
        lines = [f"The disk for {', '.join(result)} on {name} is full." for name, result in full.items()]
        return FullDisks("\n".join(lines), _advice(full))
    if any(message in error_text for message in disk.FULL_DISK_ERRORS):
        return FullDisks(f"A disk on {host} was full.", _advice([host]))
    return FullDisks()


def _advice(hosts: Iterable[str]) -> str:
    return (
        f"First free disk space on {', '.join(hosts)}. Check `df` and `df -i`. Partly written files will not be used."
    )


def _paths(run: Run) -> dict[str, list[str]]:
    """Return where a recovery writes, for each host that the survey reached."""
    backup = str(run.inventory.backup.directory)
    paths = {
        name: [
            *sorted(set(map(dirname, facts.conf.texts))),
            "/etc/systemd/system",
            *STATE_PATHS,
            facts.conf.data_dir,
            backup,
        ]
        for name, facts in run.reached.items()
    }
    for name in run.hosts(Role.CLIENT_HOSTS):
        paths[name] = [*(dirname(client.path) for client in run.all_reached[name].clients.values()), *STATE_PATHS]
    return paths


def _full_paths(run: Run, name: str, paths: Iterable[str]) -> list[str]:
    """Return the paths whose disks are full. An unreachable host has none; that failure is reported elsewhere."""
    try:
        return disk.parse(run.remotes[name].run(disk.command(paths), seconds=10).stdout)
    except RemoteError, JournalError, ValueError:
        return []
