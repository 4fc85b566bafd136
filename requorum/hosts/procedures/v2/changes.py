"""Back up a v2 store with `etcdctl backup`, and list the keys of each copy in a sandbox etcd."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.common.parsing.backup_names import SUMS
from requorum.etcd.storage.v2_keys import READ2
from requorum.hosts.changes import sandbox
from requorum.hosts.changes.base import ScriptChange, quote
from requorum.hosts.facts.state.v2_api import CTL2, DENIED
from requorum.remote.sync import SYNC_PROGRAM

COPY = "copy.keys"
"""The keys in the copy of the data directory that was made while there was no quorum."""
LIVE_COPY = "live-copy.keys"
"""The keys in a temporary copy of the data of a member that has quorum."""
BACKUP = "backup.keys"
"""The keys in the output of `etcdctl backup`."""
BEFORE, AFTER = "before.keys", "after.keys"
"""The keys that the running member served just before and just after its data was read."""

UNUSABLE = "unusable"
"""The file that says why the output of `etcdctl backup` was discarded."""
UNREAD = "unread"
"""The file that says why a list of keys is missing."""

_ASK = f"""
ask() {{
  local tls=() login=$etcd_login
  [[ $endpoint != https:* ]] ||
    login= tls=(--ca-file={sandbox.CERTIFICATE} --cert-file={sandbox.CERTIFICATE} --key-file={sandbox.KEY})
  ctl2() {{
    ETCDCTL_API=2 ETCDCTL_USERNAME=$login "$etcdctl" --no-sync --endpoints="$endpoint" "${{tls[@]}}" \
      --timeout="${{limit}}s" --total-timeout="${{limit}}s" "$@"  # the default of 5 s is too short for a large store
  }}
{READ2}
  local got
  until got=$(read2 2>&1); do  # ends with the sandbox at the latest
    [[ $got != *"{DENIED}"* ]] || {{ echo "$got" >&2; return 1; }}
    sleep 0.05
  done
  printf '%s\\n' "$got"
}}
"""

_HAS_CREDENTIALS = '[ -n "$etcd_login$etcd_client_cert" ] && type -P openssl > /dev/null'
"""When the sandbox uses a certificate. That is preferred to the password, because the v2 API has its own users."""

OPTIONAL = """
optional() {  # REASONS WHAT COMMAND...: run a command; if it fails, add the reason to a file. A full disk ends the script.
  local reasons=$1 what=$2
  shift 2
  "$@" 2> "$part/stderr" && { rm -f "$part/stderr"; return 0; }
  if grep -qsiE 'no space left|quota exceeded' "$part/stderr" "$scratch/log" ||
    ! echo "$what: $(sed '/^goroutine /,$d' "$part/stderr" | tail -n 6 | cut -c 1-400)" >> "$part/$reasons"; then
    echo "$what:" >&2; cat "$part/stderr" >&2; drop; exit 1
  fi
  rm -f "$part/stderr"
  return 1
}
"""
"""Defines the shell function `optional`, for a part that the backup can do without. Needs `$part`, `$scratch` and `drop`.

The reason is shown to the operator, so it leaves out Go's stack trace.
"""

_CRASHED = """grep -qsE 'panic|"level":"fatal"| C \\|' "$scratch/log\""""

_USES_SNAPSHOT = """
uses_snapshot() {
  ! compgen -G "$part/data/member/snap/*.snap" > /dev/null ||
    grep -qE 'recovered (v2 )?store from snapshot' "$scratch/log" ||
    { echo 'etcd ignores the Raft snapshot in it (etcd issue 9890)' >&2; return 1; }
}
"""

_ETCDCTL_BACKUP = """
etcdctl_backup() {
  local output
  output=$(ETCDCTL_API=2 "$(tool etcdctl)" backup --data-dir="$scratch/data" --backup-dir="$part/data" 2>&1) || {
    grep -iE -m 3 'fatal|panic|fail|error|no space' <<< "$output" >&2 || head -n 3 <<< "$output" >&2
    return 1
  }
  # etcdctl 3.2 writes no database, and etcd does not start on a Raft snapshot without one.
  [ -e "$part/data/member/snap/db" ] || ! compgen -G "$part/data/member/snap/*.snap" > /dev/null ||
    mv "$scratch/data/member/snap/db" "$part/data/member/snap/db"
}
"""


@dataclass(frozen=True)
class BackUpV2(ScriptChange):
    """Start a sandbox etcd on a copy of the data, list its v2 keys, and run `etcdctl backup` on the sandbox's data.

    `etcdctl backup` is never given the member's own WAL. Up to 3.4 it drops the v3 entries and subtracts their number from
    the commit index, including entries above that index. The result loses committed v2 writes, or etcd cannot start on it.
    The sandbox's forced start leaves a WAL without uncommitted entries, for which the subtraction is correct.

    A list of keys or an etcdctl backup that cannot be made is left out, with the reason in `UNREAD` or `UNUSABLE`, as long
    as the v2 data is saved in another form. The directory gets its name and checksums only when it is complete.
    `V2Store` compares the lists.
    """

    source: str
    """The data directory of the running member, or its verified copy."""
    wal: str
    """The WAL directory; empty for `member/wal` in `source`."""
    owner: str
    """The sandbox runs as the owner of this path."""
    to: str
    scratch: str
    version: str
    running: bool
    """The cluster has quorum, and `source` is the member's own directory."""
    serves: bool
    """The member answers v2 reads."""
    by_etcdctl: bool
    """This etcdctl has the `backup` command."""
    loading: int = 0
    """Extra seconds for the sandbox to load the database."""
    database: str = ""
    """A snapshot to use instead of the database in `source`, which a running member writes to."""
    lists: str = ""
    """A directory with the lists of keys that were made before the forced start. They move into the backup."""

    def describe(self) -> str:
        directory, to = quote(self.scratch), quote(self.to)
        own_wal = f" and {quote(self.wal)}" if self.wal else ""
        lines = [
            f"start a sandbox etcd in {directory} on a copy of {quote(self.source)}{own_wal}; list its v2 keys in {to}"
        ]
        if self.by_etcdctl:
            lines.append(f"ETCDCTL_API=2 etcdctl backup --data-dir {directory}/data --backup-dir {to}/data")
            lines.append("start a sandbox etcd on that backup; list its v2 keys")
        return "\n".join(lines)

    def test(self) -> str:
        return f"[ -f {quote(self.to)}/{SUMS} ]"

    def act(self) -> str:
        source = quote(self.source)
        wal = quote(self.wal) if self.wal else f"{source}/member/wal"
        lines = [
            "set -o pipefail",
            *(CTL2, READ2, sandbox.SAME, sandbox.STOP, sandbox.INSIDE, _ASK, OPTIONAL, _USES_SNAPSHOT, _ETCDCTL_BACKUP),
            f"to={quote(self.to)} part={quote(self.to + '.part')} scratch={quote(self.scratch)}",
            'drop() { rm -rf "$part"; return 1; }',
            'list_member() { read2 > "$part/$1" || { rm -f "$part/$1"; return 1; }; }',
            self._sandbox("list_copy", f"{source}/member/snap", wal, self._copy_keys, self.database),
            self._sandbox("list_backup", '"$part/data/member/snap"', '"$part/data/member/wal"', BACKUP),
            'rm -rf "$part" && mkdir -p "$(dirname "$to")" && mkdir -m 0700 "$part" || return 1',
            *self._list_keys(),
        ]
        if self.by_etcdctl:
            start = f'optional {UNUSABLE} "the sandbox etcd failed" list_copy && ' if self.lists else ""
            lines.append(f"""if [ -f "$part/{self._copy_keys}" ]; then
  {start}optional {UNUSABLE} "etcdctl backup failed" etcdctl_backup &&
    optional {UNUSABLE} "its keys could not be listed" list_backup &&
    optional {UNUSABLE} "it is incomplete" uses_snapshot || rm -rf "$part/data" "$part/{BACKUP}"
fi""")
        remove = f" && rm -rf {quote(self.lists)}" if self.lists else ""
        lines.append(f"""clean || {{ drop; return 1; }}
(cd "$part" && find . -type f ! -name {SUMS} -print0 | sort -z | xargs -0 -r sha256sum > {SUMS}) &&
  find "$part" -type f -print0 | xargs -0 -r {SYNC_PROGRAM} &&
    mv -T "$part" "$to" && sync "$(dirname "$to")"{remove} && return 0
drop""")
        return "\n".join(lines)

    @property
    def _copy_keys(self) -> str:
        return LIVE_COPY if self.running else COPY

    def _list_keys(self) -> list[str]:
        """Return the shell lines that list the keys of the member and of its copy, and fail if that is not enough."""
        if self.lists:
            return [f'cp {quote(self.lists)}/* "$part" || {{ drop; return 1; }}']
        member = f'optional {UNREAD} "the member did not list its v2 keys" list_member'
        give_up = f'{{ cat "$part/{UNREAD}" >&2; drop; return 1; }}'
        lines = [f"{member} {BEFORE}"] if self.serves else []
        if self.serves and self.running:
            # A commit index reaches the disk with the next entry. A quorum read is such an entry.
            lines.append("ctl2 ls --quorum / > /dev/null || { drop; return 1; }")
        lines.append(f'optional {UNREAD} "the v2 keys of the copy could not be listed" list_copy')
        if not self.running:  # the forced start would crash in the same way, after the point of no return
            lines.append(f'[ -f "$part/{COPY}" ] || ! {_CRASHED} || {give_up}')
        if self.serves:
            lines.append(f"{member} {AFTER}")
        if self.running:  # there is no copy of the data directory to fall back on
            lines.append(f'[ -f "$part/{LIVE_COPY}" ] || [ -f "$part/{AFTER}" ] || {give_up}')
        return lines

    def _sandbox(self, function: str, snap: str, wal: str, keys: str, database: str = "") -> str:
        """Return a shell function that starts the sandbox on a copy of `snap` and `wal`, and saves its v2 keys."""
        return f"""{function}() {{
{sandbox.prepare(quote(self.scratch), quote(self.owner), self.version, self.loading)}
{sandbox.copy(snap, wal, quote(database) if database else "")}
{sandbox.answer("--enable-v2", tls_if=_HAS_CREDENTIALS)}
cp "$scratch/answer" "$part/{keys}"
}}"""

    @property
    def seconds(self) -> float:
        """Allow for several gigabytes on a slow disk, and two sandboxes."""
        return 900 + 2 * (sandbox.SECONDS + self.loading)
