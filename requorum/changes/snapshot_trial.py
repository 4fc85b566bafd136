"""Shell code that restores a snapshot or a database in the sandbox, to try or to hash it. It leaves nothing behind."""

from __future__ import annotations

from requorum import progress
from requorum.changes import sandbox
from requorum.changes.base import quote
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import Db
from requorum.facts.deployment.runtime import TOOL
from requorum.facts.host import HostFacts
from requorum.facts.state.key_pages import PAGES
from requorum.procedures.restore.changes import define_restore
from requorum.remote.watch import WATCH

_PEER = "http://127.0.0.1:2380"
_SPARE = 256 << 20

_CTL = f"""
ctl() (
  words=(--endpoints="$endpoint" --dial-timeout="${{limit}}s" --command-timeout="${{limit}}s")
  if [[ $endpoint == https:* ]]; then words+=(--cacert={sandbox.CERTIFICATE} --cert={sandbox.CERTIFICATE} --key={sandbox.KEY})
  elif [ -n "$etcd_login" ]; then export ETCDCTL_USER=$etcd_login; fi
  ETCDCTL_API=3 exec "$etcdctl" "${{words[@]}}" "$@"
)"""

NOT_RESTORED = "`snapshot restore` failed:"
"""The first line of the error if the restore tool rejects the snapshot."""


_ASK = f"""
ask() {{{_CTL}
  for try in 1 2 3; do  # at the snapshot's revision, because leases may already be expiring
    ctl get '' --from-key --keys-only --limit=1 --rev="$revision" -w json && return
    ctl alarm disarm > /dev/null  # a stored CORRUPT alarm blocks reads; a restore disarms it too
  done
  return 1
}}
"""


def hashkv_query(db: Db, compact_at: int) -> str:
    """Return the query that prints `endpoint hashkv`, as a member would that has compacted its history at `compact_at`."""
    compact = f"ctl compact {compact_at} > /dev/null || return\n" if compact_at > db.compact_revision else ""
    if compact and db.alarms:  # etcd refuses a compaction under the CORRUPT alarm.
        compact = f"ctl alarm disarm > /dev/null || return\n{compact}"
    # Asked for the compacted revision, 3.4 refuses, and 3.5 repeats its hash from before the compaction.
    revision = "" if max(compact_at, db.compact_revision) == db.revision else f"--rev={db.revision} "
    return f"{compact}ctl endpoint hashkv {revision}-w json"


def checksum_query(db: Db) -> str:
    """Return the query that prints a checksum of all keys. The script reads the pages' bounds from standard input."""
    return f"{PAGES}set -o pipefail\npages {db.revision} < bounds | cksum"


def hash_script(facts: HostFacts, database: str, db: Db, scratch: str, query: str) -> str:
    """Return the script that runs a query on a copy of `database`, whose summary is `db`. The file is only read.

    The member on this host must not suffer. So the script fails if the disk or the memory is short, and the kernel would
    kill the sandbox first.
    """
    version, disk, memory = facts.machine.etcd_version, db.size * 5 // 4 + _SPARE, db.size // 4 + _SPARE
    tls_if = "type -P openssl > /dev/null" if db.auth_enabled else "false"
    return f"""#: hash a copy of the database in a sandbox, and remove it
{TOOL}{sandbox.SAME}{sandbox.STOP}{sandbox.INSIDE}
{define_restore(version)}
ask() {{{_CTL}
ctl get requorum/probe > /dev/null || return  # waits for the election
{query}
}}
hash_copy() {{
{sandbox.prepare(quote(scratch), quote(database), version, int(progress.seconds_for(db.size, base=0)))}
rm -r "$scratch/data" && cd "$scratch" && cat > bounds || return 1
[ "$(df -Pk . | awk 'END {{print $4}}')" -ge {disk >> 10} ] || {{ echo "too little disk space for a sandbox" >&2; return 1; }}
awk '$1 == "MemAvailable:" && $2 < {memory >> 10} {{exit 1}}' /proc/meminfo || {{
  echo "too little memory for a sandbox" >&2; return 1; }}
echo 1000 > /proc/self/oom_score_adj
restore {quote(database)} --skip-hash-check --data-dir "$scratch/data" --name scratch --initial-cluster scratch={_PEER} \\
  --initial-advertise-peer-urls {_PEER} > log 2>&1 || {{ tail -n 3 log >&2; return 1; }}
cd / || return 1
{sandbox.answer(tls_if=tls_if)}
cat "$scratch/answer"
}}
hash_copy"""


def trial_script(snapshot: Snapshot, path: str, scratch: str, data_dir: str, version: str, loading: int) -> str:
    """Return the script, which prints etcd's response in JSON: the first key, and the number of all keys.

    Args:
        snapshot: What the file contains.
        path: The file on the host. It is only read.
        scratch: The sandbox directory.
        data_dir: etcd runs as its owner, or as root if it does not exist.
        version: The version of the host's etcd.
        loading: Extra seconds to load the database.
    """
    skip = "" if snapshot.has_checksum else " --skip-hash-check"
    tls_if = "type -P openssl > /dev/null" if snapshot.auth_enabled else "false"
    return f"""#: restore the snapshot in a sandbox, start etcd on it, and remove it
{WATCH}
{TOOL}{sandbox.SAME}{sandbox.STOP}{sandbox.INSIDE}{_ASK}
{define_restore(version)}
export revision={snapshot.revision}
owner={quote(data_dir)}/.
[ -d "$owner" ] || owner=/
trial() {{
{sandbox.prepare(quote(scratch), '"$owner"', version, loading)}
rm -r "$scratch/data" && cd "$scratch" || return 1
rq_watch_size "Restore the snapshot in a sandbox" {snapshot.size} "$scratch/data/member/snap" \\
  restore {quote(path)}{skip} --data-dir "$scratch/data" --name scratch --initial-cluster scratch={_PEER} \\
  --initial-advertise-peer-urls {_PEER} > log 2>&1 || {{
  echo {quote(NOT_RESTORED)} >&2
  grep -E -m 3 '^(Error|panic|expected)|fatal' log >&2 || tail -n 3 log >&2
  return 1
}}
cd / || return 1
{sandbox.answer(tls_if=tls_if)}
cat "$scratch/answer"
}}
trial"""
