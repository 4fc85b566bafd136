"""Shell code that restores a snapshot or a database in the sandbox, for example to hash it. It leaves nothing behind."""

from requorum.common import progress
from requorum.common.shell import quote, sh
from requorum.etcd.storage.backend import Db
from requorum.etcd.versions import capabilities
from requorum.hosts.changes import sandbox
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.key_pages import PAGES
from requorum.hosts.launchers.facts.runtime import TOOL

_PEER = "http://127.0.0.1:2380"
_ALONE = f"--name scratch --initial-cluster scratch={_PEER} --initial-advertise-peer-urls {_PEER}"

_CTL = f"""
ctl() (
  words=(--endpoints="$endpoint" --dial-timeout="${{limit}}s" --command-timeout="${{limit}}s")
  if [[ $endpoint == https:* ]]; then words+=(--cacert={sandbox.CERTIFICATE} --cert={sandbox.CERTIFICATE} --key={sandbox.KEY})
  elif [ -n "$etcd_login" ]; then export ETCDCTL_USER=$etcd_login; fi
  ETCDCTL_API=3 exec "$etcdctl" "${{words[@]}}" "$@"
)"""

NOT_RESTORED = "`snapshot restore` failed:"
"""The first line of the error if the restore tool rejects the snapshot."""


def define_restore(etcd_version: str) -> str:
    """Return the shell function `restore ARGUMENTS...`, which runs `snapshot restore`. It needs the function `tool`.

    etcdutl is used only for a version that comes with it: a newer one on the host may write what this etcd cannot read.
    """
    can = capabilities(etcd_version)
    programs = ["etcdutl"] * can.has_etcdutl + ["etcdctl"] * (not can.needs_etcdutl)
    return f"""restore() {{
  local program
  program=$({" || ".join(f"tool {name}" for name in programs)}) || {{
    echo "expected {" or ".join(programs)} on this host; found none" >&2; return 127; }}
  ETCDCTL_API=3 "$program" snapshot restore "$@"
}}"""


def define_functions(etcd_version: str) -> str:
    """Return the shell functions that `restore` and the sandbox need."""
    return f"{TOOL}{sandbox.SAME}{sandbox.STOP}{sandbox.INSIDE}\n{define_restore(etcd_version)}"


def restore(path: str, *, checks_hash: bool = False, identity: str = _ALONE, title: str = "", size: int = 0) -> str:
    """Return shell code that restores a file as the data of the prepared sandbox.

    `identity` is the options that name the member and its cluster. With a `title`, progress is shown, which needs `WATCH`.
    """
    watch = f'rq_watch_size "{title}" {size} "$scratch/data/member/snap" ' if title else ""
    skip = "" if checks_hash else " --skip-hash-check"
    return sh(t"""rm -r "$scratch/data" && cd "$scratch" || return 1
{watch:raw}restore {path}{skip:raw} --data-dir "$scratch/data" {identity:raw} > log 2>&1 || {{
  echo {NOT_RESTORED} >&2
  grep -E -m 3 '^(Error|panic|expected)|fatal' log >&2 || tail -n 3 log >&2
  return 1
}}
cd / || return 1""")


def answer(query: str, *, auth_enabled: bool) -> str:
    """Return shell code that starts etcd on the restored data, and prints the output of `query`, which can call `ctl`."""
    return f"""ask() {{{_CTL}
{query}
}}
{sandbox.answer(tls_if="type -P openssl > /dev/null" if auth_enabled else "false", syncs=False)}
cat "$scratch/answer\""""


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
    """Return the script that runs a query on a copy of `database`, whose summary is `db`. The file is only read."""
    version = facts.machine.etcd_version
    query = f"ctl get requorum/probe > /dev/null || return  # waits for the election\n{query}"
    return f"""#: hash a copy of the database in a sandbox, and remove it
{define_functions(version)}
hash_copy() {{
{sandbox.prepare(quote(scratch), quote(database), version, int(progress.seconds_for(db.size, base=0)))}
cat > "$scratch/bounds" || return 1
{sandbox.require_room(str(db.size * 5 // 4), db.size)}
{restore(database)}
{answer(query, auth_enabled=db.auth_enabled)}
}}
hash_copy"""
