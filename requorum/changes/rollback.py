"""Restore the original WAL and settings, without overwriting anything that has changed since."""

from __future__ import annotations

from dataclasses import dataclass, replace

from requorum.changes.base import Change, atomic_copy, quote
from requorum.facts.deployment.config_files import beside, location
from requorum.facts.host import HostFacts
from requorum.facts.machine.process import IS_RUNNING
from requorum.facts.machine.system import COMMITTED, RAN

_WRITTEN_SINCE = f"""
written_since() {{  # list the segments in $1 that etcd has written to since a record was appended; originals are in $2
  local saved segment
  for saved in "$2"/*.wal.*[0-9]; do
    [ -f "$saved" ] || continue
    segment=$1/${{saved##*/}} segment=${{segment%.*}}
    [ -f "$segment" ] || {{ echo "${{segment##*/}} (missing)"; continue; }}
    cmp -s "$saved" "$segment" || grep -qxF "$(stat -c '%i %y' "$segment")" "$2/{COMMITTED}" 2>/dev/null ||
      echo "${{segment##*/}}"
  done
}}
"""
"""Defines the shell function `written_since WAL_DIR ORIGINALS`.

A WAL that etcd has run on must not be restored: the member would forget what it has acknowledged, and its database may
contain the committed entries. etcd zeroes the end of the newest segment at every start, so the modification time reveals a
start even if no record was added.
"""


def wal_written_since(wal_dir: str, aside: str) -> str:
    """Return a script that lists the segments that can no longer be restored, including those `CommitWal` found outdated."""
    return f"""{_WRITTEN_SINCE}
written_since {quote(wal_dir)} {quote(aside)}
for saved in {quote(aside)}{RAN}*/*.wal.*[0-9]; do
  [ ! -f "$saved" ] || {{ saved=${{saved##*/}}; echo "${{saved%.*}}"; }}
done"""


@dataclass(frozen=True)
class RestoreWal(Change):
    """Restore the WAL segments of a stopped member to their state before `CommitWal`."""

    wal_dir: str
    aside: str
    """The directory of the originals, named SEGMENT.LENGTH. If they were restored manually, it is just removed."""

    def describe(self) -> str:
        return f"mv {quote(self.aside)}/*.wal.* to their names in {quote(self.wal_dir)}/"

    def test(self) -> str:
        return f"[ ! -d {quote(self.aside)} ]"

    def act(self) -> str:
        wal_dir, aside = quote(self.wal_dir), quote(self.aside)
        return f"""{IS_RUNNING}{_WRITTEN_SINCE}
new={quote(self.wal_dir + "/requorum.tmp")}  # a name that etcd does not read
since=$(written_since {wal_dir} {aside}) || return 1
is_oldest() {{  # succeeds if $1 is the shortest original of its segment, the one without any appended record
  local other
  for other in "${{1%.*}}".*[0-9]; do [ "${{other##*.}}" -ge "${{1##*.}}" ] || return 1; done
}}
[ -z "$since" ] || {{ echo "etcd has written to these WAL segments since they were committed: $since" >&2; return 1; }}
for saved in {aside}/*.wal.*[0-9]; do  # drop later originals first, so that a kill cannot leave only one of those
  [ ! -f "$saved" ] || is_oldest "$saved" || etcd_lives || rm -f "$saved" || return 1
done
for saved in {aside}/*.wal.*[0-9]; do
  [ -f "$saved" ] || continue
  segment={wal_dir}/${{saved##*/}} segment=${{segment%.*}}
  if ! [ "$saved" -ef "$segment" ]; then
    ! etcd_lives || {{ echo "etcd is running, so its WAL was not changed" >&2; return 1; }}
    # If the WAL is on another file system, a plain `mv` would delete the segment before copying the original.
    rm -f "$new" && {{ ln "$saved" "$new" 2>/dev/null || cp -a --sparse=always "$saved" "$new"; }} && sync "$new" &&
      mv -fT "$new" "$segment" && sync {wal_dir} || {{ rm -f "$new"; return 1; }}
  fi
  rm -f "$saved" || return 1
done
rm -f {aside}/{COMMITTED} {aside}/*.part "$new"
rmdir {aside} && {{ rmdir "$(dirname {aside})" 2>/dev/null; return 0; }}"""

    seconds = 120
    """Allow for a segment of several hundred megabytes on a slow disk."""

    def after(self, facts: HostFacts) -> HostFacts:
        return replace(facts, machine=replace(facts.machine, saved_segment=""))


@dataclass(frozen=True)
class RestoreFile(Change):
    """Restore a file's content, owner and mode from a backup. It keeps its current SELinux label."""

    path: str
    backup: str
    sha256: str
    """The checksum of the backup."""
    instead: str
    """The checksum of the file to replace. A file with any other content is left alone."""

    def describe(self) -> str:
        return f"cp -a {quote(self.backup)} {quote(self.path)}"

    def test(self) -> str:
        path, backup = location(self.path), quote(self.backup)
        return f"""[ "$(sha256sum 2>/dev/null < {path})" = {quote(self.sha256 + "  -")} ] &&
  [ "$(stat -L -c '%u:%g %a' {path})" = "$(stat -L -c '%u:%g %a' {backup})" ]"""

    def act(self) -> str:
        return f"""path={location(self.path)} backup={quote(self.backup)}
has_sum() {{ [ "$(sha256sum < "$1")" = "$2  -" ]; }}
has_sum "$backup" {self.sha256} || {{ echo "$backup has changed since the backup was made" >&2; return 1; }}
has_sum "$path" {self.instead} || has_sum "$path" {self.sha256} || {{
  echo "$path was changed by something else after Requorum read it" >&2; return 1; }}
[ -L "$path" ] && path=$(readlink -f "$path")
{atomic_copy('"$backup"', '"$path"', beside(self.path))}"""
