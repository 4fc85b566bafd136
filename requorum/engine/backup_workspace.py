"""The temporary directory that `requorum backup` uses on a host.

A process at the end of the SSH connection owns it, and removes it when the connection ends, so a killed backup leaves
nothing. After a power loss the next backup removes it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from shlex import quote

from requorum.remote import Remote, RemoteError, Result, harmless
from requorum.remote.channel import Sink

PREFIX = "requorum-backup."
_READY = "ready "


def holder_script(parent: PurePosixPath) -> str:
    """Return the script that creates the directory, prints its path, and removes it once standard input closes."""
    return f"""parent={quote(str(parent))} created=()
at=$parent; until [ -e "$at" ]; do created+=("$at"); at=$(dirname "$at"); done
output=$(umask 022; mkdir -p "$parent" 2>&1) || {{ echo "$output"; exit; }}
for old in "$parent"/{PREFIX}??????; do  # a new directory may not be locked yet
  [ -d "$old" ] && [ ! -L "$old" ] && [ -n "$(find "$old" -maxdepth 0 -mmin +1)" ] &&
    flock -n "$old/in-use" true && rm -rf --one-file-system -- "$old"
done
own=$(mktemp -d "$parent/{PREFIX}XXXXXX" 2>&1) || {{ echo "$own"; exit; }}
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


@dataclass(frozen=True)
class UnlockedShell:
    """Runs changes without the host lock. They write only to the workspace, and must never make a recovery wait."""

    remote: Remote

    def run(self, script: str, *, seconds: float, change: bool = False) -> Result:
        """Run a script. Raises RemoteError."""
        return self.remote.run(script, seconds=seconds)

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        """Write a script's output to a local file, and return its SHA-256. Raises RemoteError and OSError."""
        return self.remote.fetch(script, to, seconds=seconds)

    def stream(self, script: str, open_sink: Callable[[], Sink], *, seconds: float, size: int, to: Path) -> None:
        """Pass a script's output to a sink. Raises RemoteError and the sink's errors."""
        self.remote.stream(script, open_sink, seconds=seconds, size=size, to=to)
