"""Shell code that hashes a copy of a database with etcd itself, in the sandbox. It leaves nothing behind."""

from __future__ import annotations

from requorum import progress
from requorum.changes import sandbox
from requorum.changes.base import quote
from requorum.changes.restore_tool import define_restore
from requorum.etcd.storage.backend import Db
from requorum.facts.host import HostFacts
from requorum.facts.key_pages import PAGES
from requorum.facts.runtime import TOOL

_PEER = "http://127.0.0.1:2380"
_SPARE = 256 << 20

_CTL = f"""
ctl() (
  words=(--endpoints="$endpoint" --dial-timeout="${{limit}}s" --command-timeout="${{limit}}s")
  if [[ $endpoint == https:* ]]; then words+=(--cacert={sandbox.CERTIFICATE} --cert={sandbox.CERTIFICATE} --key={sandbox.KEY})
  elif [ -n "$etcd_login" ]; then export ETCDCTL_USER=$etcd_login; fi
  ETCDCTL_API=3 exec "$etcdctl" "${{words[@]}}" "$@"
)"""


def hashkv_query(db: Db, compact_at: int) -> str:
    """Return the query that prints `endpoint hashkv`, as a member would that has compacted its history at `compact_at`."""
    compact = f"ctl compact {compact_at} > /dev/null || return\n" if compact_at > db.compact_revision else ""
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
