"""Get a host's configuration and certificates from a backup back onto a reinstalled host.

Requorum cannot survey, lock or roll back such a host, and the operator must first install etcd there. So it prints the commands.
"""

import shlex
import stat
import tarfile
from collections.abc import Iterable
from pathlib import Path, PurePosixPath
from typing import IO

from requorum.common import invocation
from requorum.common.parsing.backup_names import SUMS
from requorum.common.request import identity_arguments
from requorum.hosts.changes.backup import OTHER_FILES
from requorum.hosts.launchers.containers.pod_profile import KUBEADM, OPENSHIFT
from requorum.hosts.operations.backup import CONFIGURATION
from requorum.inventory.model import Inventory
from requorum.offline.backups.format import Backup, config_archive
from requorum.remote.manual import as_root

_ASIDE = {profile.manifest: profile.aside for profile in (KUBEADM, OPENSHIFT)}
"""In the manifest directory, the manifest of a host without data would bootstrap an empty cluster."""
_KUBEADM_MANIFESTS = (KUBEADM.directory, KUBEADM.parked_directory)
"""The other manifests are set aside too. The kubelet would also run the copy that tar keeps of a replaced one."""
_OPEN_TO_ALL = stat.S_IROTH | stat.S_IXOTH
_UNPACK = "umask 022 && tar -C / -xpf - --backup=numbered && systemctl daemon-reload"


def write_for_host(archive: Path, output: IO[bytes]) -> None:
    """Write a configuration archive as a tar stream to unpack in `/`. Raises TarError and OSError.

    The directories above the other files are left out unless they were closed to other users. The backup has the
    owner and mode of only those, and the rest would replace the owners and modes of /etc and /usr.
    """
    with tarfile.open(archive) as source, tarfile.open(fileobj=output, mode="w|", format=tarfile.GNU_FORMAT) as target:
        for entry in source:
            parts = PurePosixPath(entry.name).parts
            if parts in ((), (SUMS,), (OTHER_FILES,)):
                continue
            is_open = entry.mode & _OPEN_TO_ALL == _OPEN_TO_ALL
            if parts[0] == OTHER_FILES and entry.isdir() and is_open:
                continue
            content = source.extractfile(entry) if entry.isfile() else None
            entry.name = _original_path(entry.name)
            if entry.islnk():
                entry.linkname = _original_path(entry.linkname)
            elif entry.isfile():
                entry.type = tarfile.REGTYPE  # a sparse file is written whole
            target.addfile(entry, content)


def _original_path(name: str) -> str:
    path = PurePosixPath(name)
    if path.is_absolute() or ".." in path.parts:
        raise tarfile.TarError(f"the name {name!r} leads outside the archive")
    original = str("/" / path.relative_to(OTHER_FILES) if path.is_relative_to(OTHER_FILES) else CONFIGURATION / path)
    directory, _, file_name = original.rpartition("/")
    if directory in _KUBEADM_MANIFESTS and file_name.startswith("kube-"):
        original = f"{KUBEADM.aside_directory}/{file_name}"
    return _ASIDE.get(original, original).lstrip("/")


def advise_unpacking(backup: Backup, inventory: Inventory, hosts: Iterable[str]) -> str:
    """Return how to put these hosts' files back; empty if the backup has none of them."""
    saved = [name for name in sorted(hosts) if config_archive(name) in backup.manifest.contents]
    if not saved:
        return ""
    keys = identity_arguments(inventory.backup.identities)
    text = [
        f"The backup has the configuration and certificates of {', '.join(saved)}. "
        f"Install etcd {backup.manifest.etcd_version} there if it is missing, and leave it stopped. "
        "Then put the files back. Any file that is replaced is kept as NAME.~1~."
    ]
    for name in saved:
        extract = invocation.subcommand(shlex.join(["extract", str(backup.location), "--config", name, *keys]))
        text.append(f"  {extract} | {as_root(inventory.host(name), _UNPACK)}")
    return "\n".join([*text, "Then run the same command again."])
