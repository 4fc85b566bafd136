"""Put the snapshot in a host's backup directory. It gets its name only after the host has verified its SHA-256."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import PurePosixPath
from shlex import quote

from requorum.changes.backup import DIGEST as DIGEST
from requorum.engine.snapshots.file import SnapshotError, unreadable
from requorum.etcd.snapshot import Snapshot
from requorum.problems import Problem
from requorum.remote import Remote, RemoteError, harmless
from requorum.remote.recording import recorded_errors
from requorum.remote.watch import STALL_SECONDS


@dataclass(frozen=True, slots=True)
class Destination:
    """The state of a host's backup directory before the upload."""

    has_file: bool
    """The snapshot is already there, with the right hash."""
    free: int
    """In bytes, counting what a killed upload has left as free."""
    missing_directories: int
    """How many of the last directories of the path do not exist."""


@dataclass(frozen=True)
class Upload:
    """The copy of a snapshot on one host."""

    remote: Remote
    snapshot: Snapshot
    directory: PurePosixPath

    @property
    def path(self) -> PurePosixPath:
        """Where the host has the file."""
        return self.snapshot.path_in(self.directory)

    @property
    def _preamble(self) -> str:
        return f"""set -o pipefail
{DIGEST}
directory={quote(str(self.directory))} file={quote(str(self.path))} expected={self.snapshot.sha256}"""

    def inspect(self) -> Destination:
        """Read the state of the backup directory. Raises SnapshotError and RemoteError."""
        script = f"""#: look for the snapshot, and measure the free space for it
{self._preamble}
there=0 missing=0 left=0
[ ! -f "$file" ] || [ "$(rq_watch_read "Verify the snapshot" {self.snapshot.size} digest < "$file")" != $expected ] || there=1
[ ! -f "$file.part" ] || left=$(stat -c %s "$file.part")
while [ ! -d "$directory" ]; do directory=$(dirname "$directory") missing=$((missing + 1)); done
free=$(df -P -B1 "$directory" | awk 'NR == 2 {{print $(NF - 2)}}') || exit 1
echo $there $((free + left)) $missing"""
        result = self.remote.run(harmless(script), seconds=STALL_SECONDS)
        if result.exit != 0:
            raise self._failure(result.stderr)
        there, free, missing = map(int, result.stdout.split())
        return Destination(bool(there), free, missing)

    def send(self) -> None:
        """Copy the snapshot to the host. The host that it came from copies its own file. Raises SnapshotError and RemoteError."""
        snapshot = self.snapshot
        has_own_file = snapshot.origin_host == self.remote.name and snapshot.origin_path
        if has_own_file and not self._receive(snapshot.origin_path):
            return
        # The host's own file may have been replaced since it was read, as a nightly snapshot is.
        if error := self._receive(""):
            raise self._failure(error)

    def _receive(self, source: str) -> str:
        """Write the file from a path on the host, or else from the control node. Return the error; empty on success."""
        script = harmless(f"""#: write the snapshot, verify it, and give it its name
{self._preamble}
trap 'rm -f "$file.part"' EXIT
trap 'exit 1' HUP INT TERM PIPE
mkdir -p "$directory" && rm -f "$file.part" || exit 1
receive() {{ tee "$file.part" {f"< {quote(source)} " if source else ""}| digest; }}
found=$(umask 077; rq_watch_size "Upload the snapshot" {self.snapshot.size} "$file.part" receive) || exit 1
[ "$found" = $expected ] || {{
  echo "expected the SHA-256 $expected, found $found in $(stat -c %s "$file.part") bytes" >&2; exit 1; }}
mv -fT "$file.part" "$file\"""")
        # No sync: every run hashes a file that it finds, so one that a power loss has damaged is sent again.
        try:
            with open(self.snapshot.local_path, "rb") as file:
                result = self.remote.run(script, seconds=STALL_SECONDS, file=None if source else file)
        except OSError as error:
            raise unreadable(self.snapshot.label, error) from None
        return "" if result.exit == 0 else result.stderr.strip() or f"exit code {result.exit}"

    def remove(self, before: Destination) -> bool:
        """Remove the copy and the directories that were made for it. Return whether that succeeded."""
        made = [self.directory, *self.directory.parents][: before.missing_directories]
        files = [f"{self.path}.part"] + [str(self.path)] * (not before.has_file)
        lines = [
            f"rm -f {' '.join(map(quote, files))} || exit 1",
            *(f"rmdir {quote(str(one))}" for one in made),
            "exit 0",
        ]
        with suppress(RemoteError):
            return self.remote.run(harmless("\n".join(lines)), seconds=120).exit == 0
        return False

    def _failure(self, error: str) -> SnapshotError:
        summary = f"The snapshot could not be copied to {self.path}: {recorded_errors(error).strip()[-500:]}"
        remedy = "Check that directory's disk (df -h, dmesg), and that nothing writes to the snapshot. Then rerun."
        return SnapshotError(Problem("snapshot-upload-failed", self.remote.name, summary, remedy))
