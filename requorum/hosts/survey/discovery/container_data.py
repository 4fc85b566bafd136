"""Compare the data in etcd's container with the data on its host, before advising to keep it. Changes nothing."""

import posixpath

from requorum.common.problems import Problem
from requorum.common.shell import call, shell_script
from requorum.etcd.storage.errors import DataError
from requorum.hosts.facts.machine.nearby_data import NEARBY
from requorum.hosts.launchers.facts.container_data import DataInContainerError, prefer_data_on_host
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.remote import Remote, harmless
from requorum.remote.probes.database import read_busy_database
from requorum.run.other_data import Store, has_more_writes


def compare_with_host(remote: Remote, discovered: Discovered, error: DataInContainerError) -> Problem:
    """Return the error's problem, with other advice if unused data on the host has more writes. Raises RemoteError."""
    roots = [source for source, _ in error.volumes] + [posixpath.dirname(folder) for folder in discovered.volume_data]
    if not roots or error.unmounted.setting != "data-dir":
        return error.problem
    functions = shell_script("hosts/facts/machine/volumes.sh") + NEARBY
    script = f"#: search the volumes for etcd's data\n{functions}{call('unused_data_in', *roots)}"
    folders = remote.run(harmless(script), seconds=15).stdout.split("//")[:-1]
    if not folders:
        return error.problem

    # The data of a stopped container cannot be read from the host. It then counts as empty, so the operator decides.
    own = f"{error.unmounted.path}/member"
    in_container = [_read_revision(remote, f"/proc/{pid}/root{own}") for pid in discovered.processes]
    store = Store(min(filter(None, in_container), default=0), member_count=1)
    revisions = {}
    for folder in folders:
        revision = _read_revision(remote, folder)
        if revision > 1 and has_more_writes(revision, store):
            revisions[folder] = revision
    return prefer_data_on_host(error.problem, revisions, error.volumes) if revisions else error.problem


def _read_revision(remote: Remote, member: str) -> int:
    """Return the revision of the database in a `member` directory; 0 if it cannot be read."""
    try:
        return read_busy_database(remote, f"{member}/snap").revision
    except DataError:
        return 0
