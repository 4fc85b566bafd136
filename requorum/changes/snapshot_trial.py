"""Shell code that restores a snapshot in the sandbox, starts etcd on it, and asks for its keys. It leaves nothing behind."""

from __future__ import annotations

from requorum.changes import sandbox
from requorum.changes.base import quote
from requorum.changes.restore_tool import define_restore
from requorum.etcd.snapshot import Snapshot
from requorum.facts.runtime import TOOL
from requorum.remote.watch import WATCH

NOT_RESTORED = "`snapshot restore` failed:"
"""The first line of the error if the restore tool rejects the snapshot."""

_PEER = "http://127.0.0.1:2380"

_ASK = f"""
ask() {{
  local words=(--endpoints="$endpoint" --dial-timeout="${{limit}}s" --command-timeout="${{limit}}s") login=$etcd_login try
  [[ $endpoint != https:* ]] ||
    {{ login=; words+=(--cacert={sandbox.CERTIFICATE} --cert={sandbox.CERTIFICATE} --key={sandbox.KEY}); }}
  request() ( export ETCDCTL_API=3; [ -z "$login" ] || export ETCDCTL_USER=$login; exec "$etcdctl" "${{words[@]}}" "$@" )
  for try in 1 2 3; do  # at the snapshot's revision, because leases may already be expiring
    request get '' --from-key --keys-only --limit=1 --rev="$revision" -w json && return
    request alarm disarm > /dev/null  # a stored CORRUPT alarm blocks reads; a restore disarms it too
  done
  return 1
}}
"""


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
