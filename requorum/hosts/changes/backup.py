"""Copy directories, and save snapshots and logs on a host."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Protocol, runtime_checkable

from requorum.common.parsing.backup_names import SUMS
from requorum.common.progress import seconds_for
from requorum.hosts.changes.base import BACKUP_GLOB, ScriptChange, quote
from requorum.hosts.changes.sandbox import STOP
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts.config_files import location
from requorum.hosts.launchers.facts.runtime import LOG, TOOL
from requorum.remote.recording import harmless
from requorum.remote.sync import SYNC_PROGRAM
from requorum.run.change import Change, Shell

OTHER_FILES = "other-files"
"""The subdirectory of a configuration backup for the files outside /etc/etcd."""

STATUS = "snapshot-status.txt"
"""The output of `snapshot status` in a backup. Its first line is the `stamp` that the database had then."""
KEYS_HASH = "keys-hash.txt"
"""The output of `endpoint hashkv` from the member whose database was copied, after the `stamp` of the copy."""
NO_READER = 127
"""The exit code of `snapshot_status` if the host has no program for it."""
_DATABASE = "member/snap/db"
_WAL = "'./member/wal/*'"
_HASH_RATE = 200_000_000
"""The bytes per second that etcd hashes at least, unless its host is overloaded."""

DIGEST = """digest() {  # prints the SHA-256 of its input; openssl is several times faster than sha256sum
  if type -P openssl > /dev/null; then openssl dgst -sha256 -r; else sha256sum; fi | cut -c 1-64
}"""
"""Defines the shell function `digest`, which needs `set -o pipefail`."""

STAMP = """
stamp() {  # prints a line that changes whenever file $1 is written to, or the host boots
  stat -L -c "$(< /proc/sys/kernel/random/boot_id) %i %s %y %z" -- "$1" 2>/dev/null
}
is_settled() {  # File times are coarse, so a write soon after the previous one may not change the stamp of file $1.
  [ -f "$1" ] && [ $(($(date +%s) - $(stat -L -c %Z "$1"))) -gt 2 ]
}"""
"""Defines the shell functions `stamp` and `is_settled`."""

_STATUS = (
    STAMP
    + """
status() {  # runs `snapshot status` on file $1, and may use the directory $2 for a copy
  local reader version= code
  reader=$(tool etcdutl || tool etcdctl) || { echo "expected etcdctl on this host; found none" >&2; return 127; }
  [[ $reader == */etcdutl ]] || version=$(ETCDCTL_API=3 "$reader" version 2>&1)
  # From 3.6 on, etcdctl answers this command with its help text.
  if [[ $version =~ 'etcdctl version: '(3[.]([0-9]+)[^[:space:]]*) ]] && ((BASH_REMATCH[2] >= 6)); then
    echo "expected etcdutl on this host; found only etcdctl ${BASH_REMATCH[1]}, which cannot read a snapshot." \\
      "Install etcdutl next to etcd." >&2
    return 127
  fi
  # etcdctl 3.2 adds a free list to a newer database, which has none. That must not happen to a backup.
  if [[ $version != "etcdctl version: 3."[012].* || $(od -An -j48 -N8 -tx8 "$1" 2>&1) != *ffffffffffffffff ]]; then
    ETCDCTL_API=3 "$reader" snapshot status "$1" -w json; return
  fi
  mkdir -p -m 0700 "$2" && cp --reflink=auto "$1" "$2/db" && ETCDCTL_API=3 "$reader" snapshot status "$2/db" -w json
  code=$?; rm -rf "$2"; return $code
}
status_record() { stamp "$1" && status "$@"; } 2>/dev/null"""
)
"""Defines the shell functions `stamp`, `status` and `status_record`, which need `tool`."""

_ALL_SUMS = rf"""
all_sums() {{  # checksum the files below the current directory in sha256sum's format; the arguments are tests of find
  # openssl hashes large files five times faster, using CPU instructions. It escapes unusual names differently: not for those.
  local large=(-size +1024k ! -path '*[!A-Za-z0-9._/-]*') files=(. -type f ! -name {SUMS} "$@")
  type -P openssl > /dev/null || large=(-false)
  find "${{files[@]}}" ! \( "${{large[@]}}" \) -print0 | xargs -0 -r sha256sum &&
    find "${{files[@]}}" "${{large[@]}}" -print0 | xargs -0 -r openssl dgst -sha256 -r | sed 's/ [*]/  /'
}}"""
"""Defines the shell function `all_sums`, which needs `set -o pipefail`."""

LOG_LINES = 20_000


def _status_scratch(backup: str) -> str:
    """Return the quoted directory for `status`. It is named like a partial copy, so that a leftover is removed too."""
    parent, _, name = backup.rpartition("/")
    return quote(f"{parent}/etcd-status-{name}.part")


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
        return f"cp -a {quote(self.source)}/. {quote(self.to)}/"

    def test(self) -> str:
        return f"[ -f {quote(self.to)}/{SUMS} ]"

    def act(self) -> str:
        source, to, part = quote(self.source), quote(self.to), quote(self.to + ".part")
        check = f'exec {{checking}}< <(status_record "$db_copy" {_status_scratch(self.to)} && echo complete)'
        # A login would need quorum. The forced start waits for this copy, so a slow answer is given up on.
        hash_keys = f"PATIENCE={2 + self.size // _HASH_RATE}s ctl endpoint hashkv -w json < /dev/null 2>/dev/null"
        ask = f'[ -z "$before" ] || [ -n "$etcd_login" ] || exec {{asking}}< <({hash_keys})'
        return f"""set -o pipefail
{DIGEST}{_STATUS}{_ALL_SUMS}
local hashing_wal=
local before hashing db_sum asking= flushing= checking= hashed=  # `hashed` is {_DATABASE} once `db_sum` is its checksum
mkdir -p "$(dirname {to})" || return 1
listed() {{  # list the files that $1 has in the copy's directories (which may be symlinks), except those that may change
  (cd {part} && find . -type d -printf '%p/\\0') | (cd "$1" && xargs -0 -r sh -c '
    find "$@" -maxdepth 1 -type f ! -name "*.wal" ! -name "*.tmp" ! -path "./{self.leave_out}" \\
      ! -path "./${{etcd_fence##*/}}" -print0' find)
}}
is_equal() {{  # compare the other files by content. Hashing is slower than cmp, but takes one process for many small files.
  local file small=(/dev/null)
  while IFS= read -r -d '' file; do
    case $file in
      "./$hashed") ;;
      */snap/*) cmp -s {source}/"$file" {part}/"$file" || return 1;;
      *) small+=("$file");;
    esac
  done < <({{ listed {source}; listed {part}; }} | sort -zu)
  sums() {{ cd "$1" && printf '%s\\0' "${{small[@]}}" | xargs -0 sha256sum 2>&1; }}
  [ "$(sums {source})" = "$(sums {part})" ]
}}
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
      rm -f {part}/"$link" && cp -a --reflink=auto --sparse=always -T "$to" {part}/"$link" || return 1
      copied=yes
    done < <(cd {part} && find . -type l -print0)
    [ -n "$copied" ] || break
  done
}}
copy_files() {{
  (cd {source} && find . -mindepth 1 -maxdepth 1 ! -name '{self.leave_out}' ! -name "${{etcd_fence##*/}}" -print0 |
    xargs -0 -r cp -a --reflink=auto --sparse=always -t {part}) && resolve_links
}} 2>&1
copy() {{
  local attempt output db={source}/{_DATABASE} db_copy={part}/{_DATABASE}
  for attempt in 1 2 3 4 5; do
    [ -z "$flushing" ] || wait "$flushing"
    before= asking= flushing= hashed= hashing_wal=
    rm -rf {part} && mkdir -m 0700 {part} || return 1
    ! is_settled "$db" || before=$(stamp "$db")  # Any other database is compared instead.
    [ -z "$before" ] || exec {{hashing}}< <(digest 2>/dev/null < "$db" && echo complete)
    {ask if self.saves_hash else ""}
    output=$(rq_watch_size "Copy the data" {self.size} {part} copy_files) || {{
      case $output in
        *"No space left"*|*"quota exceeded"*) echo "$output" >&2; return 1;;
        *) continue;;
      esac
    }}
    find {part} -path '*/member/wal/*.tmp' -delete || return 1  # etcd's preallocated next segment
    [ ! -f "$db_copy" ] || {{ flush & flushing=$!; }}
    {check if self.saves_status else ""}
    # The comparison must not wait for this hash, because etcd could write to its database meanwhile.
    [ ! -d {part}/member/wal ] || exec {{hashing_wal}}< <({{ cd {part} && all_sums -path {_WAL} && echo complete; }} 2>/dev/null)
    rq_watch_read "Verify the copy" {self.size} is_unchanged && return 0
  done
  echo {source}" changed or could not be copied in each of five attempts${{output:+: $output}}" >&2
  return 1
}}
is_unchanged() {{
  if [ -n "$before" ] && read -r db_sum <&"$hashing" && read -r _ <&"$hashing" && [ "$(stamp "$db")" = "$before" ] &&
    [ "$(readlink -f "$db_copy")" = "$(readlink -f {part})/{_DATABASE}" ] &&
    [ "$(stat -L -c %s "$db")" = "$(stat -c %s "$db_copy")" ]; then hashed={_DATABASE}; fi
  is_equal
}}
flush() {{ find {part} -type f -print0 | xargs -0 -r {SYNC_PROGRAM}; }}
seal() {{
  local sums record wal_sums= unhashed=(! -path "./$hashed")
  if [ -n "$asking" ] && record=$(cat <&"$asking") && [ -n "$record" ] && [ -n "$hashed" ] &&
    [ "$(stamp {source}/{_DATABASE})" = "$before" ]; then
    {{ stamp {part}/{_DATABASE} && echo "$record"; }} > {part}/{KEYS_HASH} || return 1
  fi
  if [ -n "$hashing_wal" ] && record=$(cat <&"$hashing_wal") && [[ $record == *complete ]]; then
    wal_sums=${{record%complete}}
    unhashed+=(! -path {_WAL})
  fi
  sums=$(cd {part} && rq_watch_read "Verify the copy" 0 all_sums "${{unhashed[@]}}") || return 1
  sums+=$'\\n'$wal_sums
  [ -z "$hashed" ] || sums+=$'\\n'"$db_sum  ./$hashed"
  if [ -n "$checking" ] && record=$(cat <&"$checking") && [[ $record == *complete ]]; then
    printf %s "${{record%complete}}" > {part}/{STATUS} || return 1
    sums=$(grep -v '  [.]/{STATUS}$' <<< "$sums"; cd {part} && sha256sum ./{STATUS}) || return 1
  fi
  {{ [ -z "$flushing" ] || wait "$flushing"; }} &&  # Linux reports a write error only once
    sed '/^$/d' <<< "$sums" | sort -k 2 > {part}/{SUMS} && flush && mv -T {part} {to} && sync "$(dirname {to})"
}}
{self._fill()} && seal && return 0
rm -rf {part}  # free the space of the incomplete copy
return 1"""

    def _fill(self) -> str:
        """Return the shell code that fills the incomplete copy. It may call `copy`."""
        return "copy"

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
class RemovePartialCopies(ScriptChange):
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
        return f"etcdctl snapshot save {quote(self.to)}/snapshot.db"

    def test(self) -> str:
        return f"[ -f {quote(self.to)}/{SUMS} ]"

    def act(self) -> str:
        to = quote(self.to)
        check = (
            f"{{ status_record snapshot.db {_status_scratch(self.to)} > {STATUS} || rm -f {STATUS}; }} & checking=$!"
        )
        return f"""set -o pipefail
{DIGEST}{_STATUS}
mkdir -p -m 0700 {to} && cd {to} && exec {{saving}}< . || return 1
flock "$saving" 2>/dev/null  # waits for an attempt whose connection was lost
[ ! -f {SUMS} ] || return 0
rm -f snapshot.db snapshot.db.part {STATUS} || return 1
write_out() {{  # flushes the file as it grows, until the input ends. One flush at the end would take seconds, and stall etcd.
  while read -r -t 1; [ $? -gt 128 ]; do
    {{ dd of=/dev/stdin count=0 conv=notrunc,fdatasync status=none 2>&3 || return 1; }} 3>&2 2>/dev/null < snapshot.db.part
  done
  return 0
}}
save() {{ ({self._saved()} >&2; exit) | write_out; }}
sums() {{
  local sum file checking=
  {check if self.saves_status else ""}
  sum=$(digest < snapshot.db) && echo "$sum  ./snapshot.db" || return 1
  [ -z "$checking" ] || wait "$checking"
  for file in {" ".join(self._other_files())}; do [ ! -f "$file" ] || {{ sync "$file" && sha256sum "./$file"; }} || return 1; done
}}
rq_watch_size "Save the snapshot" {self.size} snapshot.db save >&2 && sync snapshot.db &&
  sums > {SUMS}.part && sync {SUMS}.part && mv -fT {SUMS}.part {SUMS} && sync . && return 0
rm -f snapshot.db snapshot.db.part {STATUS} {SUMS}.part  # free the space of the incomplete copy
return 1"""

    def _saved(self) -> str:
        """Return the shell command that writes snapshot.db."""
        return f"PATIENCE={seconds_for(self.size, base=600):.0f}s ctl snapshot save snapshot.db"

    def _other_files(self) -> tuple[str, ...]:
        """Return the names of the files that may be written next to the snapshot."""
        return (STATUS,)

    @property
    def seconds(self) -> float:
        """The same as etcdctl's timeout."""
        return seconds_for(self.size, base=600)


@dataclass(frozen=True)
class SaveSnapshotAlongside(SaveSnapshot):
    """Like SaveSnapshot, but other changes on the host do not wait for it. It writes only to its own directory."""

    def do(self, shell: Shell) -> bool:
        shell.run(harmless("#: check that this run has the host's lock\ntrue"), seconds=30, change=True)
        return self._run_script(shell, is_exclusive=False)


def snapshot_status(path: str) -> str:
    """Return the command that runs `snapshot status` on a snapshot or a copied database, with etcdutl if it exists (3.5).

    If that was done when the backup was made, and the file has not changed since, the command prints the saved output.
    """
    backup = path.removesuffix(f"/{_DATABASE}") if path.endswith(_DATABASE) else path.rpartition("/")[0]
    return f"""{TOOL}{_STATUS}
file={quote(path)}
{{ read -r saved && [ "$saved" = "$(stamp "$file")" ] && cat; }} 2>/dev/null < {quote(backup)}/{STATUS} ||
  status "$file" {_status_scratch(backup)}"""


def saved_hash(database: str) -> str:
    """Return the command that prints the `KEYS_HASH` of a copied database. It fails if there is none, or the copy has changed."""
    backup = database.removesuffix(f"/{_DATABASE}")
    return f"""#: read the hash that was saved with the copy
{_STATUS}
{{ read -r saved && [ "$saved" = "$(stamp {quote(database)})" ] && cat; }} 2>/dev/null < {quote(backup)}/{KEYS_HASH}"""


@dataclass(frozen=True)
class SavePodLog(ScriptChange):
    """Write the end of a pod's log to `etcd.log` in a new directory, with its checksum. A complete directory stays.

    The kubelet deletes the log within minutes once the pod is replaced.
    """

    to: str

    def describe(self) -> str:
        return f"save the pod's log to {quote(self.to)}/etcd.log"

    def test(self) -> str:
        return f"[ -f {quote(self.to)}/{SUMS} ]"

    def act(self) -> str:
        to, part = quote(self.to), quote(f"{self.to}.part")
        return f"""{LOG}
rm -rf {part} && mkdir -p "$(dirname {to})" && mkdir -m 0700 {part} || return 1
timed_log {LOG_LINES} > {part}/etcd.log
(cd {part} && sha256sum ./etcd.log > {SUMS}) && mv -T {part} {to}"""


@runtime_checkable
class SnapshotProvider(Protocol):
    """Implemented by the `ClientState` of a platform that has its own way to save a snapshot."""

    def saves_snapshots(self, facts: HostFacts) -> bool:
        """Return whether the platform's method applies to the member on this host."""

    def save_snapshot(self, facts: HostFacts, directory: str) -> Change:
        """Return the change that saves a snapshot in a directory."""

    def remove_partial_snapshot(self, facts: HostFacts) -> Change:
        """Return the change that removes what an interrupted `save_snapshot` has left behind."""


def snapshot_change(facts: HostFacts, directory: str) -> Change:
    provider = _provider(facts)
    return provider.save_snapshot(facts, directory) if provider else SaveSnapshot(facts.name, directory)


def snapshot_cleanup(facts: HostFacts) -> list[Change]:
    """Return the changes that remove what an interrupted snapshot may have left outside the backup directory."""
    provider = _provider(facts)
    return [provider.remove_partial_snapshot(facts)] if provider else []


def _provider(facts: HostFacts) -> SnapshotProvider | None:
    providers = (client for client in facts.clients.values() if isinstance(client, SnapshotProvider))
    return next((provider for provider in providers if provider.saves_snapshots(facts)), None)
