"""Work on the hosts of a running cluster without a lock, in a temporary directory on each.

A process at the end of the SSH connection owns that directory, and removes it when the connection ends, so a killed backup
leaves nothing. After a power loss the next backup removes it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from concurrent.futures import Executor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import PurePosixPath
from shlex import quote

from requorum.engine.survey.discovery import Hints
from requorum.engine.survey.surveyor import Surveyor
from requorum.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.parsing.backup_names import WORKSPACE_PREFIX
from requorum.remote import Remote, RemoteError, harmless
from requorum.remote.etcd_login import EtcdLogin


def open_remotes(inventory: Inventory, cleanup: ExitStack) -> dict[str, Remote]:
    """Return a connection to each host that is not lost. `cleanup` closes them."""
    remotes = {host.name: Remote(host) for host in inventory.etcd.hosts if not host.lost}
    for remote in remotes.values():
        remote.etcd_login = EtcdLogin(inventory.etcd.auth)
        cleanup.callback(remote.close)
    return remotes


def survey_hosts(
    inventory: Inventory, remotes: Mapping[str, Remote], pool: Executor
) -> tuple[list[HostFacts], list[RemoteError]]:
    """Return the facts of the hosts that could be read, and the errors of the others. No member's WAL is read."""
    hints = {host.name: Hints.of(host) for host in inventory.etcd.hosts}
    surveyor = Surveyor(remotes, str(inventory.backup.directory), hints=hints)

    def read(name: str) -> HostFacts | RemoteError:
        try:
            return surveyor.one(name)
        except RemoteError as error:
            return error

    found = list(pool.map(read, remotes))
    return [one for one in found if isinstance(one, HostFacts)], [one for one in found if isinstance(one, RemoteError)]


_READY = "ready "


def holder_script(parent: PurePosixPath) -> str:
    """Return the script that creates the directory, prints its path, and removes it once standard input closes."""
    return f"""parent={quote(str(parent))} created=()
at=$parent; until [ -e "$at" ]; do created+=("$at"); at=$(dirname "$at"); done
output=$(umask 022; mkdir -p "$parent" 2>&1) || {{ echo "$output"; exit; }}
for old in "$parent"/{WORKSPACE_PREFIX}??????; do  # a new directory may not be locked yet
  [ -d "$old" ] && [ ! -L "$old" ] && [ -n "$(find "$old" -maxdepth 0 -mmin +1)" ] &&
    flock -n "$old/in-use" true && rm -rf --one-file-system -- "$old"
done
own=$(mktemp -d "$parent/{WORKSPACE_PREFIX}XXXXXX" 2>&1) || {{ echo "$own"; exit; }}
remove() {{
  exec 8>&-
  rm -rf --one-file-system -- "$own"
  [ ${{#created[@]}} = 0 ] || rmdir -- "${{created[@]}}"
}} 2>/dev/null
trap remove EXIT
trap exit HUP INT TERM PIPE
exec 8> "$own/in-use" && flock -n 8
echo "{_READY}$own"
cat > /dev/null
"""


@contextmanager
def workspace(remote: Remote, parent: PurePosixPath) -> Iterator[PurePosixPath]:
    """Yield a private directory in `parent` on the host, and remove it afterwards. Raises RemoteError."""
    reply = remote.hold(holder_script(parent))
    if not reply.startswith(_READY):
        advice = "Make it writable, set `sudo: true`, or set another `backup.directory` in the inventory."
        raise RemoteError(remote.name, expected=f"to create a directory in {parent}", found=reply, advice=advice)
    path = reply.removeprefix(_READY)
    try:
        yield PurePosixPath(path)
    finally:
        with suppress(RemoteError):  # then the connection has ended, and the holder removes it
            remote.run(harmless(f"rm -rf --one-file-system -- {quote(path)}"), seconds=300)
