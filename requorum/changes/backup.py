"""Copy directories and save snapshots on a host, and fetch them to the control node."""

from __future__ import annotations

import hashlib
import os
import re
import tarfile
import zlib
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import IO

from requorum.changes.base import BACKUP_GLOB, Change, ChangeFailedError, Shell, quote
from requorum.changes.sandbox import STOP
from requorum.facts.config_files import location
from requorum.facts.host import HostFacts
from requorum.facts.pod_profile import KUBEADM
from requorum.facts.runtime import TOOL

SUMS = "SHA256SUMS"
OTHER_FILES = "other-files"
"""The subdirectory of a configuration backup for the files outside /etc/etcd."""

_ALL_SUMS = rf"""
all_sums() {{  # checksum every file below the current directory, in sha256sum's format, sorted by name
  # openssl hashes large files five times faster, using CPU instructions. It escapes unusual names differently: not for those.
  local large=(-size +1024k ! -path '*[!A-Za-z0-9._/-]*')
  type -P openssl > /dev/null || large=(-false)
  {{ find . -type f ! -name {SUMS} ! \( "${{large[@]}}" \) -print0 | xargs -0 -r sha256sum &&
    find . -type f ! -name {SUMS} "${{large[@]}}" -print0 | xargs -0 -r openssl dgst -sha256 -r | sed 's/ [*]/  /'
  }} | sort -k 2
}}"""
"""Defines the shell function `all_sums`, which needs `set -o pipefail`."""


@dataclass(frozen=True)
class CopyTree(Change):
    """Copy a directory with owners, modes and labels. The copy gets its name and checksums only when it is complete.

    A symlink that leaves the directory is replaced by a copy of its target, such as a WAL on a separate disk.

    etcd may still be running. The copy is repeated until its database equals the original. The WAL may grow meanwhile
    (by a vote or a term), so it is not compared here; its records have their own checksums.
    """

    source: str
    to: str
    leave_out: str = BACKUP_GLOB
    """A glob for the top-level entries that are not copied."""

    def describe(self) -> str:
        return f"cp -a {quote(self.source)}/. {quote(self.to)}/"

    def test(self) -> str:
        return f"[ -f {quote(self.to)}/{SUMS} ]"

    def act(self) -> str:
        source, to, part = quote(self.source), quote(self.to), quote(self.to + ".part")
        return f"""set -o pipefail{_ALL_SUMS}
mkdir -p "$(dirname {to})" || return 1
listed() {{  # list the files that $1 has in the copy's directories (which may be symlinks), except those that may change
  (cd {part} && find . -type d -printf '%p/\\0') | (cd "$1" && xargs -0 -r sh -c '
    find "$@" -maxdepth 1 -type f ! -name "*.wal" ! -name "*.tmp" ! -path "./{self.leave_out}" -print0' find)
}}
sums() {{ {{ listed {source}; listed {part}; }} | sort -zu | (cd "$1" && xargs -0 -r sha256sum 2>&1); }}
resolve_links() {{  # replace each symlink that leaves the tree by a copy of its target
  local root copy_root pass link at to copied
  root=$(readlink -f {source}) && copy_root=$(readlink -f {part}) || return 1
  for pass in 1 2 3 4; do  # a copied target may contain such symlinks too
    copied=
    while IFS= read -r -d '' link; do
      at=$root/${{link#./}}
      to=$(readlink -e "$at") || continue  # a dangling symlink
      [ -f "$to" ] || [ -d "$to" ] || continue
      to=${{to%/}}  # / becomes empty, so that every path is below it
      # An absolute symlink to a file of the tree would still lead to the original.
      [[ ! -f $to || $to != "$root"/* || $(readlink "$at") != /* || ! -f $copy_root${{to#"$root"}} ]] ||
        ln -sfrT "$copy_root${{to#"$root"}}" {part}/"$link" || return 1
      # Skip a symlink within the tree, and one to a parent of itself or of the copy: that would recurse forever.
      [[ $to/ != "$root"/* && $(readlink -f "$(dirname "$at")")/ != "$to"/* && $copy_root/ != "$to"/* ]] || continue
      rm -f {part}/"$link" && cp -a --sparse=always -T "$to" {part}/"$link" || return 1
      copied=yes
    done < <(cd {part} && find . -type l -print0)
    [ -n "$copied" ] || break
  done
}}
copy() {{
  local attempt output
  for attempt in 1 2 3 4 5; do
    rm -rf {part} && mkdir -m 0700 {part} || return 1
    output=$({{ (cd {source} && find . -mindepth 1 -maxdepth 1 ! -name '{self.leave_out}' -print0 |
      xargs -0 -r cp -a --sparse=always -t {part}) && resolve_links; }} 2>&1) || {{
      case $output in
        *"No space left"*|*"quota exceeded"*) echo "$output" >&2; return 1;;
        *) continue;;
      esac
    }}
    find {part} -path '*/member/wal/*.tmp' -delete || return 1  # etcd's preallocated next segment
    [ "$(sums {source})" != "$(sums {part})" ] || return 0
  done
  echo {source}" changed or could not be copied in each of five attempts${{output:+: $output}}" >&2
  return 1
}}
seal() {{
  (cd {part} && all_sums > {SUMS}) &&
    find {part} -type f -print0 | xargs -0 -r sync && mv -T {part} {to} && sync "$(dirname {to})"
}}
{self._fill()} && seal && return 0
rm -rf {part}  # free the space of the incomplete copy
return 1"""

    def _fill(self) -> str:
        """Return the shell code that fills the incomplete copy. It may call `copy`."""
        return "copy"

    @property
    def seconds(self) -> float:
        """Allow for several gigabytes on a slow disk."""
        return 900

    def after(self, facts: HostFacts) -> HostFacts:
        return facts


@dataclass(frozen=True)
class CopyConfiguration(CopyTree):
    """Like CopyTree, and add files from elsewhere under `OTHER_FILES`, each with its full path.

    The directory need not exist. A symlink among the files is replaced by a copy of its target.
    """

    required: tuple[str, ...] = ()
    """The files outside the directory that contain settings."""
    optional: tuple[str, ...] = ()
    """The files that the settings refer to. A reprovisioned host may not have its certificates yet."""

    def describe(self) -> str:
        files = " ".join(map(quote, (*self.required, *self.optional)))
        return f"cp -aL --parents {files} {quote(self.to)}/{OTHER_FILES}/\n{super().describe()}    (if it exists)"

    def _fill(self) -> str:
        part = quote(self.to + ".part")
        return f"""add() {{
  local to={part}/{OTHER_FILES}$1
  local from=$1
  [ "$1" != {KUBEADM.manifest} ] || from={location(KUBEADM.manifest)}
  mkdir -p "${{to%/*}}" && cp -aL -T "$from" "$to" && cmp "$from" "$to" >&2
}}
fill() {{
  local path
  if [ -d {quote(self.source)} ]; then copy; else rm -rf {part} && mkdir -m 0700 {part}; fi || return 1
  for path in {" ".join(map(quote, self.required))}; do add "$path" || return 1; done
  for path in {" ".join(map(quote, self.optional))}; do [ ! -f "$path" ] || add "$path" || return 1; done
}}
fill"""


@dataclass(frozen=True)
class RemovePartialCopies(Change):
    """Remove copies that a power loss or a timeout left incomplete. Each can be as large as the data."""

    paths: tuple[str, ...]

    def describe(self) -> str:
        return f"rm -r {' '.join(map(quote, self.paths))}"

    def test(self) -> str:
        return " && ".join(f"[ ! -e {quote(path)} ]" for path in self.paths)

    def act(self) -> str:
        return f"""{STOP}
for scratch in {" ".join(map(quote, self.paths))}; do
  case $scratch in
    *.part) rm -rf --one-file-system -- "$scratch";;
    *) clean;;  # a sandbox: its etcd may still be running
  esac || return 1
done"""

    @property
    def seconds(self) -> float:
        """Allow for several gigabytes on a slow disk."""
        return 300

    def after(self, facts: HostFacts) -> HostFacts:
        remaining = tuple(path for path in facts.machine.partial_copies if path not in self.paths)
        return replace(facts, machine=replace(facts.machine, partial_copies=remaining))


@dataclass(frozen=True)
class FetchTree(Change):
    """Fetch a copied directory as one archive, and verify it against the checksums that the host wrote."""

    source: str
    to: str

    @property
    def seconds(self) -> float:
        """Allow for several gigabytes over a slow link."""
        return 1800

    def describe(self) -> str:
        return f"fetch {quote(self.source)} to {quote(self.to)}"

    def test(self) -> str:
        return f"[ -f {quote(self.source)}/{SUMS} ]"

    def act(self) -> str:
        return f"set -o pipefail; tar -C {quote(self.source)} -S -cf - . | gzip -1"

    def do(self, shell: Shell) -> bool:
        """Fetch the archive and check each file's SHA-256. Raises ChangeFailedError if one differs or is missing."""
        to = Path(self.to)
        if to.exists():
            problem = _verify_archive(to)
            if not problem:
                return False
        part = to.with_name(to.name + ".part")
        try:
            for directory in reversed([one for one in part.parents if not one.exists()]):
                directory.mkdir(mode=0o700, exist_ok=True)  # `parents=True` would ignore the mode
            shell.fetch(self.act(), part, seconds=self.seconds)
        except OSError as error:
            raise ChangeFailedError(
                f"{part} cannot be written on the control node: {error.strerror or error}"
            ) from error
        problem = _verify_archive(part)
        if problem:
            raise ChangeFailedError(f"{self.describe()}\n{problem}")
        os.replace(part, to)
        return True

    def after(self, facts: HostFacts) -> HostFacts:
        return facts


def sha256_of(stream: IO[bytes]) -> str:
    """Return the checksum of the rest of a stream. It is read in blocks, since a backup may not fit in memory."""
    digest = hashlib.sha256()
    while block := stream.read(1 << 20):
        digest.update(block)
    return digest.hexdigest()


def _verify_archive(archive: Path) -> str:
    """Return what is wrong with a fetched archive; empty if every file has the checksum that the host wrote."""
    actual: dict[str, str] = {}
    listed: dict[str, str] = {}
    try:
        with tarfile.open(archive, "r:gz") as tar:
            for entry in tar:
                stream = tar.extractfile(entry) if entry.isfile() or entry.islnk() else None
                if stream is None:
                    continue
                name = str(PurePosixPath(entry.name))
                if name == SUMS:
                    lines = stream.read().decode(errors="surrogateescape").splitlines()
                    listed = dict(_parse_sum(line) for line in lines)
                    continue
                actual[name] = sha256_of(stream)
    except (tarfile.TarError, OSError, EOFError, zlib.error) as error:
        return f"{archive} is truncated or damaged: {error}"
    wrong = sorted(name for name in actual.keys() | listed.keys() if actual.get(name) != listed.get(name))
    return f"{archive} does not match the host's checksums: {', '.join(wrong[:5])}" if wrong or not listed else ""


def _parse_sum(line: str) -> tuple[str, str]:
    """Return the name and checksum in a line of sha256sum. The line begins with a backslash if the name is escaped."""
    digest, _, name = line.partition("  ")
    if digest.startswith("\\"):
        digest, name = digest[1:], re.sub(r"\\(.)", lambda m: {"n": "\n", "r": "\r"}.get(m[1], m[1]), name)
    return str(PurePosixPath(name)), digest


@dataclass(frozen=True)
class SaveSnapshot(Change):
    """Have a running member save a snapshot of its key-value store in a directory, with a checksum file."""

    to: str

    def describe(self) -> str:
        return f"etcdctl snapshot save {quote(self.to)}/snapshot.db"

    def test(self) -> str:
        return f"[ -f {quote(self.to)}/{SUMS} ]"

    def act(self) -> str:
        to = quote(self.to)
        return f"""mkdir -p -m 0700 {to} && cd {to} && rm -f snapshot.db snapshot.db.part || return 1
{self._saved()} >&2 && sync snapshot.db &&
  sha256sum {self._files()} > {SUMS}.part && sync {SUMS}.part && mv -fT {SUMS}.part {SUMS} && sync . && return 0
rm -f snapshot.db snapshot.db.part {SUMS}.part  # free the space of the incomplete copy
return 1"""

    def _saved(self) -> str:
        """Return the shell command that writes snapshot.db."""
        return "PATIENCE=600s ctl snapshot save snapshot.db"

    def _files(self) -> str:
        """Return the files that this command writes, as shell arguments."""
        return "./snapshot.db"

    @property
    def seconds(self) -> float:
        """The same as etcdctl's timeout."""
        return 600

    def after(self, facts: HostFacts) -> HostFacts:
        return facts


def snapshot_status(path: str) -> str:
    """Return the command that runs `snapshot status` on a snapshot or a copied database, with etcdutl if it exists (3.5)."""
    return f"""{TOOL}
reader=$(tool etcdutl || tool etcdctl) || {{ echo "expected etcdctl on this host; found none" >&2; exit 127; }}
ETCDCTL_API=3 "$reader" snapshot status {quote(path)} -w json"""
