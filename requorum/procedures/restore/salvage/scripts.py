"""Shell code that replays a WAL in the sandbox. Everything is written below one working directory."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import PurePosixPath

from requorum.changes import sandbox
from requorum.changes.base import quote
from requorum.changes.snapshot_trial import NOT_RESTORED
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.wal.sandbox_log import NAME, PEERS, SEGMENT, SandboxLog
from requorum.facts.deployment.runtime import TOOL
from requorum.facts.host import HostFacts
from requorum.procedures.restore.changes import define_restore
from requorum.remote.watch import WATCH

DIRECTORY = "etcd-scratch-replay"
"""The working directory in the backup directory. It has one name, so that a later run removes a killed run's."""
RESULT = "replayed.db"

FLAGS = "--quota-backend-bytes=-1 --heartbeat-interval 100 --election-timeout 600"
"""etcd raises a lease's TTL to 1.5 election timeouts. That is less than a second here, so no TTL changes."""


def cleanup_script(work: PurePosixPath, parents: Sequence[PurePosixPath] = ()) -> str:
    """Return the script that stops the sandbox, and removes the working directory and those `parents` that are empty."""
    empty = "".join(f"\nrmdir {quote(str(one))} 2>/dev/null || :" for one in parents)
    return f"""#: remove the sandbox of a replay
{sandbox.STOP}
scratch=$(readlink -m {quote(str(work))})/sandbox
clean && rm -rf --one-file-system -- {quote(str(work))} || exit 1{empty}"""


def capacity_script(work: PurePosixPath) -> str:
    """Return the script that removes what a killed replay has left, and prints three numbers.

    They are the number of missing parent directories, and the free disk space and memory in KiB. Unknown memory is -1.
    """
    return f"""#: measure the free space and memory for a replay
{cleanup_script(work)}
set -o pipefail
directory={quote(str(work.parent))} missing=0
while [ ! -d "$directory" ]; do directory=$(dirname "$directory") missing=$((missing + 1)); done
disk=$(df -Pk "$directory" | awk 'NR == 2 {{print $(NF - 2)}}') || exit 1
memory=$(awk '$1 == "MemAvailable:" {{print $2}}' /proc/meminfo)
echo $missing "$disk" "${{memory:--1}}\""""


def replay_script(facts: HostFacts, work: PurePosixPath, base: Snapshot | None, log: SandboxLog, seconds: int) -> str:
    """Return the script that replays the WAL on its standard input, and leaves the database as RESULT in `work`.

    It consumes the copy of the base in `work`. etcd gets `seconds` more than a sandbox usually does. If memory runs out,
    the kernel kills the sandbox before the host's member.

    Only the database shows whether the replay is complete, because newer versions exit with an error even then.
    """
    version = facts.machine.etcd_version
    return f"""#: replay the WAL in a sandbox
{WATCH}
{TOOL}{sandbox.SAME}{sandbox.STOP}{sandbox.INSIDE}
{define_restore(version)}
work=$(readlink -m {quote(str(work))}) owner={quote(facts.conf.data_dir)}/.
[ -d "$owner" ] || owner=/
run_etcd() {{
{sandbox.run_to_end(FLAGS)}
}}
replay() {{
{sandbox.prepare('"$work/sandbox"', '"$owner"', version, seconds)}
echo 1000 > /proc/self/oom_score_adj
rq_watch_size "Upload the WAL" {log.size} "$scratch/wal" cat > "$scratch/wal" || return 1
[ "$(stat -c %s "$scratch/wal")" = {log.size} ] || {{ echo "only a part of the WAL arrived" >&2; return 1; }}
{_restore(base, work, log.token) if base else ""}
mv -f "$scratch/wal" "$scratch/data/member/wal/{SEGMENT}" || return 1
rq_watch_size "Write the replayed database" 0 "$scratch/data/member/snap/db" run_etcd || {{
  case $? in
    124) echo "the sandbox etcd did not finish within $limit s"; return 1;;
    137) echo "the sandbox etcd was killed, for lack of memory or after $limit s"; return 1;;
  esac >&2
  [ -f "$scratch/log" ] || return 1
  grep -E -m 5 'panic|fatal|C \\|' "$scratch/log" >&2 || tail -n 3 "$scratch/log" >&2
}}
mv "$scratch/data/member/snap/db" "$work/{RESULT}" && stat -c %s "$work/{RESULT}"
}}
replay"""


def _restore(base: Snapshot, work: PurePosixPath, token: str) -> str:
    """Return shell code that restores the base in the sandbox. The upload has already verified its checksum."""
    path, cluster = quote(str(base.path_in(work))), ",".join(f"{name}={url}" for name, url in PEERS.items())
    return f"""rm -r "$scratch/data" && cd "$scratch" || return 1
rq_watch_size "Restore the base in a sandbox" {base.size} "$scratch/data/member/snap" \\
  restore {path} --skip-hash-check --data-dir "$scratch/data" --name {NAME} --initial-cluster {cluster} \\
  --initial-cluster-token {token} --initial-advertise-peer-urls {PEERS[NAME]} > log 2>&1 || {{
  echo {quote(NOT_RESTORED)} >&2
  grep -E -m 3 '^(Error|panic|expected)|fatal' log >&2 || tail -n 3 log >&2
  return 1
}}
rm log {path} && cd / || return 1"""
