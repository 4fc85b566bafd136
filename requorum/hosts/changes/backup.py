"""Copy directories, and save snapshots and logs on a host."""

from dataclasses import dataclass, field, replace
from typing import Protocol, runtime_checkable

from requorum.common.parsing.backup_names import SUMS
from requorum.common.progress import seconds_for
from requorum.common.shell import assign, call, sh, shell_script
from requorum.hosts.changes.base import BACKUP_GLOB, ScriptChange
from requorum.hosts.changes.sandbox import STOP
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.config_files import location
from requorum.hosts.launchers.facts.runtime import LOG, TOOL
from requorum.remote.sync import SET_SYNC_PROGRAM
from requorum.run.change import Change

OTHER_FILES = "other-files"
"""The subdirectory of a configuration backup for the files outside /etc/etcd."""

STATUS = "snapshot-status.txt"
"""The output of `snapshot status` in a backup. Its first line is the `stamp` that the database had then."""
KEYS_HASH = "keys-hash.txt"
"""The output of `endpoint hashkv` from the member whose database was copied, after the `stamp` of the copy."""
NO_READER = 127
"""The exit code of `snapshot_status` if the host has no program for it."""
_DATABASE = "member/snap/db"
_HASH_RATE = 200_000_000
"""The bytes per second that etcd hashes at least, unless its host is overloaded."""

DIGEST = """digest() {  # prints the SHA-256 of its input; openssl is several times faster than sha256sum
  if type -P openssl > /dev/null; then openssl dgst -sha256 -r; else sha256sum; fi | cut -c 1-64
}"""
"""Defines the shell function `digest`, which needs `set -o pipefail`."""

STAMP = shell_script("hosts/changes/stamp.sh")
"""Defines the shell functions `stamp`, `is_settled` and `print_record_of`."""

_STATUS = STAMP + shell_script("hosts/changes/snapshot_status.sh")
"""Defines those of `STAMP`, and `snapshot_status` and `status_record`, which need `tool`."""

LOG_LINES = 20_000


def _load(*scripts: str) -> str:
    """Return these scripts, after the functions and the file names that they need."""
    names = assign(database_name=_DATABASE, sums_name=SUMS, status_name=STATUS, key_hash_name=KEYS_HASH)
    return names + SET_SYNC_PROGRAM + DIGEST + _STATUS + "".join(map(shell_script, scripts))


@dataclass(frozen=True)
class CopyTree(ScriptChange):
    """Copy a directory with owners, modes and labels. The copy gets its name and checksums only when it is complete.

    A symlink that leaves the directory is replaced by a copy of its target, such as a WAL on a separate disk.

    etcd may still be running, so the copy is repeated until it equals the original. The database is hashed while it is copied,
    and is not read again if nothing has written to it. The WAL may grow meanwhile (by a vote or a term), so it is not compared
    here; its records have their own checksums. Files are reflinked where the file system can do that.
    """

    source: str
    to: str
    leave_out: str = BACKUP_GLOB
    """A glob for the top-level entries that are not copied."""
    size: int = field(default=0, kw_only=True, compare=False, repr=False)
    """The expected number of bytes, for the progress display and the deadline."""
    saves_status: bool = field(default=False, kw_only=True, compare=False, repr=False)
    """Run `snapshot status` on the copied database while waiting for the disk, and save its output in `STATUS`."""
    saves_hash: bool = field(default=False, kw_only=True, compare=False, repr=False)
    """Have the running member hash its keys meanwhile. If its database has not changed, save that in `KEYS_HASH`."""

    def describe(self) -> str:
        return sh(t"cp -a {self.source}/. {self.to}/")

    def test(self) -> str:
        return sh(t"[ -f {self.to}/{SUMS:raw} ]")

    def act(self) -> str:
        return self._copy_tree("copy_until_equal")

    def _copy_tree(self, fill: str) -> str:
        """Return the script that makes the copy, given the shell command that fills it."""
        hash_seconds = 2 + self.size // _HASH_RATE if self.saves_hash else ""
        command = call("copy_tree", self.source, self.to, self.leave_out, self.size, self.saves_status, hash_seconds)
        return _load("hosts/changes/copy_files.sh", "hosts/changes/copy_tree.sh") + f"{command} {fill}"

    @property
    def seconds(self) -> float:
        """The wait for the disk shows no progress."""
        return seconds_for(self.size, base=900)


@dataclass(frozen=True)
class CopyConfiguration(CopyTree):
    """Like CopyTree, and add files from elsewhere under `OTHER_FILES`, each with its full path.

    The directory need not exist. A symlink among the files is replaced by a copy of its target.
    """

    required: tuple[str, ...] = ()
    """The files outside the directory that contain settings."""
    optional: tuple[str, ...] = ()
    """The files that the settings refer to. A reprovisioned host may not have its certificates yet."""
    withheld: tuple[str, ...] = field(default=(), repr=False)
    """The files that must not be in the copy, even if they are in the directory."""

    def describe(self) -> str:
        files = (*self.required, *self.optional)
        return sh(
            t"cp -aL --parents {files:words} {self.to}/{OTHER_FILES:raw}/\n{super().describe():raw}    (if it exists)"
        )

    def act(self) -> str:
        fill = [call("fill_configuration_copy", self.source, f"{self.to}.part/{OTHER_FILES}")]
        for need, paths in (("required", self.required), ("optional", self.optional), ("withheld", self.withheld)):
            fill += [sh(t"{need:raw} {path} {location(path):raw}") for path in paths]
        return shell_script("hosts/changes/copy_configuration.sh") + self._copy_tree(" ".join(fill))


@dataclass(frozen=True)
class RemovePartialCopies(ScriptChange):
    """Remove copies that a power loss or a timeout left incomplete. Each can be as large as the data."""

    paths: tuple[str, ...]

    def describe(self) -> str:
        return sh(t"rm -r {self.paths:words}")

    def test(self) -> str:
        return " && ".join(sh(t"[ ! -e {path} ]") for path in self.paths)

    def act(self) -> str:
        return sh(t"""{STOP:raw}
for scratch in {self.paths:words}; do
  case $scratch in
    *.part) rm -rf --one-file-system -- "$scratch";;
    *) clean;;  # a sandbox: its etcd may still be running
  esac || return 1
done""")

    seconds = 300
    """Allow for several gigabytes on a slow disk."""

    def after(self, facts: HostFacts) -> HostFacts:
        remaining = tuple(path for path in facts.machine.partial_copies if path not in self.paths)
        return replace(facts, machine=replace(facts.machine, partial_copies=remaining))


@dataclass(frozen=True)
class SaveSnapshot(ScriptChange):
    """Have a running member save a snapshot of its key-value store in a directory, with a checksum file."""

    to: str
    size: int = field(default=0, kw_only=True, compare=False, repr=False)
    """The expected number of bytes, for the progress display and the deadline."""
    saves_status: bool = field(default=False, kw_only=True, compare=False, repr=False)
    """Run `snapshot status` while the file is hashed, and save its output in `STATUS`."""

    def describe(self) -> str:
        return sh(t"etcdctl snapshot save {self.to}/snapshot.db")

    def test(self) -> str:
        return sh(t"[ -f {self.to}/{SUMS:raw} ]")

    def act(self) -> str:
        return self._save_with(call("save_snapshot_by_etcdctl", round(self.seconds)))

    def _save_with(self, writer: str, note_name: str = "") -> str:
        """Return the script that saves the snapshot, given the shell command that writes it and may leave a note."""
        command = call("save_snapshot_in", self.to, self.size, self.saves_status, note_name)
        return _load("hosts/changes/save_snapshot.sh") + f"{command} {writer}"

    @property
    def seconds(self) -> float:
        """The same as etcdctl's timeout."""
        return seconds_for(self.size, base=600)


def snapshot_status(path: str) -> str:
    """Return the command that runs `snapshot status` on a snapshot or a copied database, with etcdutl if it exists (3.5).

    If that was done when the backup was made, and the file has not changed since, the command prints the saved output.
    """
    backup = path.removesuffix(f"/{_DATABASE}") if path.endswith(_DATABASE) else path.rpartition("/")[0]
    return f"""#: read the status of the snapshot
{TOOL}{_STATUS}
{call("print_record_of", path, f"{backup}/{STATUS}")} || {call("snapshot_status", path, backup)}"""


def saved_hash(database: str) -> str:
    """Return the command that prints the `KEYS_HASH` of a copied database. It fails if there is none, or the copy has changed."""
    backup = database.removesuffix(f"/{_DATABASE}")
    return f"""#: read the hash that was saved with the copy
{STAMP}
{call("print_record_of", database, f"{backup}/{KEYS_HASH}")}"""


@dataclass(frozen=True)
class SavePodLog(ScriptChange):
    """Write the end of a pod's log to `etcd.log` in a new directory, with its checksum. A complete directory stays.

    The kubelet deletes the log within minutes once the pod is replaced.
    """

    to: str

    def describe(self) -> str:
        return sh(t"save the pod's log to {self.to}/etcd.log")

    def test(self) -> str:
        return sh(t"[ -f {self.to}/{SUMS:raw} ]")

    def act(self) -> str:
        part = f"{self.to}.part"
        return sh(t"""{LOG:raw}
rm -rf {part} && mkdir -p "$(dirname {self.to})" && mkdir -m 0700 {part} || return 1
timed_log {LOG_LINES} > {part}/etcd.log
(cd {part} && sha256sum ./etcd.log > {SUMS:raw}) && mv -T {part} {self.to}""")


@runtime_checkable
class SnapshotProvider(Protocol):
    """Implemented by the `ClientState` of a platform that has its own way to save a snapshot."""

    def saves_snapshots(self, facts: HostFacts) -> bool:
        """Return whether the platform's method applies to the member on this host."""

    def save_snapshot(self, facts: HostFacts, directory: str) -> Change:
        """Return the change that saves a snapshot in a directory."""

    def remove_partial_snapshot(self, facts: HostFacts) -> Change:
        """Return the change that removes what an interrupted `save_snapshot` has left behind."""


def snapshot_cleanup(facts: HostFacts) -> list[Change]:
    """Return the changes that remove what an interrupted snapshot may have left outside the backup directory."""
    provider = snapshot_provider(facts)
    return [provider.remove_partial_snapshot(facts)] if provider else []


def snapshot_provider(facts: HostFacts) -> SnapshotProvider | None:
    providers = (client for client in facts.clients.values() if isinstance(client, SnapshotProvider))
    return next((provider for provider in providers if provider.saves_snapshots(facts)), None)
