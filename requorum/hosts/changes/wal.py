"""Append records to a stopped member's WAL, after testing them on a copy, and undo that. See docs/design/wal.md."""

from __future__ import annotations

import base64
from dataclasses import dataclass, replace
from typing import cast

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import PACKED, Prediction, parse_pages, unpacked
from requorum.etcd.storage.replayed import PendingWrites
from requorum.hosts.changes import sandbox
from requorum.hosts.changes.base import LABELLED, ScriptChange, quote
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.process import IS_RUNNING
from requorum.hosts.facts.machine.system import COMMITTED, RAN
from requorum.hosts.facts.state.wal_files import SHA256
from requorum.hosts.launchers.facts.runtime import TOOL
from requorum.remote import Remote
from requorum.remote.watch import with_watch
from requorum.run.change import ChangeFailedError, Shell, describe_failure


@dataclass(frozen=True)
class Append:
    """One record to append to the newest WAL segment.

    Everything after the last valid record becomes zeros, because etcd 3.3 and 3.4 crash on a torn record that is not zeroed.
    """

    segment: str
    offset: int
    """The byte at which the valid records end."""
    size: int
    """The size of the segment file."""
    sha256: str
    """The checksum of the bytes before `offset`; empty if it is not known."""
    record: bytes

    def test(self, wal_dir: str) -> str:
        """Return a shell condition that succeeds if the record is in place."""
        path, count = quote(f"{wal_dir}/{self.segment}"), len(self.record)
        read = f"dd if={path} skip={self.offset} count={count} iflag=skip_bytes,count_bytes status=none"
        return f'[ "$({read} | base64 -w0)" = {base64.b64encode(self.record).decode()} ]'

    def guard(self, wal_dir: str) -> str:
        """Return shell code that fails unless etcd is stopped and the segment is unchanged since it was read."""
        path = quote(f"{wal_dir}/{self.segment}")
        same = f'[ "$(sha256_of {self.offset} {path})" = {self.sha256} ]' if self.sha256 else "true"
        return f"""{IS_RUNNING}{SHA256}
! etcd_lives || {{ echo "etcd is running, so its WAL was not changed" >&2; return 1; }}
[ "$(stat -c %s {path})" = {self.size} ] && {same} || {{
  echo {path}" has changed since it was read" >&2; return 1; }}"""

    def to(self, copy: str) -> str:
        """Return shell code that appends the record to a copy of the segment. `copy` is a quoted path."""
        size = max(self.size, self.offset + len(self.record))
        return f"""truncate -s {self.offset} {copy} && truncate -s {size} {copy} &&
  printf %s {base64.b64encode(self.record).decode()} | base64 -d |
    dd of={copy} seek={self.offset} oflag=seek_bytes conv=notrunc status=none"""


@dataclass(frozen=True)
class CommitWal(ScriptChange):
    """Append a record to the WAL of a stopped member, by replacing the segment atomically.

    Until etcd runs again, the original segment can be restored. It must be restored before the old cluster restarts: the record
    may commit entries that no peer has, and etcd crashes if committed entries differ.

    Originals saved before etcd last ran lack what it has acknowledged since, and must never be restored. Their directory is
    renamed first.
    """

    wal_dir: str
    append: Append
    aside: str
    """The directory in which the original is saved, named SEGMENT.LENGTH after the length of its records."""

    def describe(self) -> str:
        append = self.append
        return (
            f"append a hard state to {quote(self.wal_dir)}/{append.segment} at byte {append.offset}: {append.record.hex()}\n"
            f"save the original segment as {quote(self._saved)}"
        )

    @property
    def _saved(self) -> str:
        return f"{self.aside}/{self.append.segment}.{self.append.offset}"

    def test(self) -> str:
        return self.append.test(self.wal_dir)

    def act(self) -> str:
        path, aside, saved = quote(f"{self.wal_dir}/{self.append.segment}"), quote(self.aside), quote(self._saved)
        return f"""set -o pipefail
{self.append.guard(self.wal_dir)}
parent=$(dirname {aside})
is_outdated() {{  # has etcd run since the originals were saved? A hard link to the segment is from an interrupted attempt
  local saved found=1
  ! grep -qxF "$(stat -c '%i %y' {path})" {aside}/{COMMITTED} 2>/dev/null || return 1
  for saved in {aside}/*.wal.*[0-9]; do
    [ -f "$saved" ] && ! [ "$saved" -ef {path} ] || continue
    ! cmp -s "$saved" {path} || return 1
    found=0
  done
  return "$found"
}}
! is_outdated || {{ mv -T {aside} {aside}{RAN}"$(date +%s%N)" && sync "$parent"; }} || return 1
mkdir -p "$parent" {aside} && chown --reference={quote(self.wal_dir)} "$parent" {aside} &&
  chmod 0700 "$parent" {aside} || return 1
{LABELLED} && chcon --reference={quote(self.wal_dir)} "$parent" {aside}
new={quote(self.wal_dir + "/requorum.tmp")}  # the same file system, and a name that etcd does not read
rm -f "$new" && cp -a --reflink=auto --sparse=always {path} "$new" || {{ rm -f "$new"; return 1; }}
if {LABELLED} && [ "$(stat -c %C {path})" != "$(stat -c %C "$new")" ]; then
  chcon --reference={path} "$new" || {{ rm -f "$new"; return 1; }}
fi
{self.append.to('"$new"')} && sync "$new" || {{ rm -f "$new"; return 1; }}
[ {path} -ef {saved} ] || {{ rm -f {saved}.part && {{ ln {path} {saved}.part || cp -a {path} {saved}.part; }} &&
  sync {saved}.part && mv -fT {saved}.part {saved}; }} && sync {aside} || {{ rm -f "$new" {saved}.part; return 1; }}
stat -c '%i %y' "$new" >> {aside}/{COMMITTED} && sync {aside}/{COMMITTED} {aside} &&
  mv -fT "$new" {path} && sync {quote(self.wal_dir)}"""

    seconds = 120
    """Allow for a segment of several hundred megabytes on a slow disk."""


@dataclass(frozen=True)
class VerifyOnCopy(ScriptChange):
    """Start a sandbox etcd on a copy of the data with the record appended, and compare its keys with a prediction."""

    data_dir: str
    wal_dir: str
    append: Append
    scratch: str
    version: str
    """The etcd version that will be forced. The sandbox uses the same one, since versions fail in different ways."""
    prediction: PendingWrites | Prediction | None
    """None under `--plan`, where the change is only described."""
    loading: int = 0
    """Extra seconds for the sandbox to load the database."""

    def describe(self) -> str:
        return (
            f"copy the data to {quote(self.scratch)}, with the record; start etcd there with --force-new-cluster in its own "
            f"network namespace; compare the keys with the prediction from the WAL; remove the copy"
        )

    def test(self) -> str:
        return "false  # the test is never skipped"

    def act(self) -> str:
        data, wal = quote(self.data_dir), quote(self.wal_dir)
        needs_login = self.prediction is not None and self.prediction.auth is not None
        ask = sandbox.ALL_KEYS
        if isinstance(self.prediction, PendingWrites):
            ask = sandbox.changes_since(self.prediction.db.revision)
        return f"""set -o pipefail
queries=$(cat) || return 1
{self.append.guard(self.wal_dir)}
{sandbox.SAME}
{sandbox.STOP}
{sandbox.INSIDE}
{ask}
{sandbox.prepare(quote(self.scratch), data, self.version, self.loading)}
{sandbox.copy(f"{data}/member/snap", wal)}
{self.append.to(f'"$scratch/data/member/wal/{self.append.segment}"')} || return 1
{{ [ -z "$queries" ] || echo "$queries"; }} > "$scratch/queries" || return 1
{sandbox.answer(tls_if='[ -z "$etcd_login" ]' if needs_login else "false", syncs=False)}
cat "$scratch/answer" | {PACKED}"""

    @property
    def seconds(self) -> float:
        """Allow for the sandbox and a slow disk. The deadline starts again while the copy grows."""
        return 900 + sandbox.SECONDS + self.loading

    def script(self) -> str:
        return with_watch(f"{TOOL}\nact() {{\n{self.act()}\n}}\nact\n")

    def do(self, shell: Shell) -> bool:
        """Run the test. Raises ChangeFailedError if the sandbox does not start, or its keys differ from the prediction."""
        if self.prediction is None:
            raise ChangeFailedError("There is no prediction to compare with.")
        queries = self.prediction.queries if isinstance(self.prediction, PendingWrites) else b""
        # The keys go to standard input, because the journal records commands.
        result = cast(Remote, shell).run(self.script(), seconds=self.seconds + 30, change=True, stdin=queries)
        if result.exit != 0:
            raise sandbox.failure(describe_failure(result))
        try:
            output = unpacked(result.stdout)
            if isinstance(self.prediction, PendingWrites):
                differences = self.prediction.differences(output)
            else:
                differences = self.prediction.differences(*parse_pages(output))
        except DataError as error:
            raise sandbox.failure(f"The effect of the WAL cannot be predicted: {error}") from None
        except ValueError as error:
            raise sandbox.failure(f"The sandbox etcd's response cannot be parsed: {error}") from None
        if differences:
            details = "\n".join(differences)
            raise sandbox.failure(f"The sandbox etcd's keys differ from the prediction from the WAL:\n{details}")
        return True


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
class RestoreWal(ScriptChange):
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
