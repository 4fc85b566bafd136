"""Ask a host's member for its member list, its status, its health and its hash."""

from __future__ import annotations

from dataclasses import replace

from requorum.etcd.api.responses import Api, denial_in, parse_list, parse_status
from requorum.hosts.facts.machine.process import IS_RUNNING
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state.key_pages import PAGES
from requorum.hosts.launchers.facts.runtime import FIND

NOT_ACCEPTING = r"""
deaf() {  # succeeds if connections to the client port stay queued for `$1` tenths of a second and none is accepted
  # etcd accepts no connection until it has had a leader. After that it accepts at once, even if it is slow to respond.
  local url ca cert key port left
  own_access
  port=${url##*:}; printf -v port :%04X "${port%%/*}" 2>/dev/null
  for ((left = $1; left >= 0; left--)); do
    in_client_network cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | awk -v port="$port" '
      substr($2, length($2) - 4) != port {next}
      $4 == "0A" && $5 !~ /:0+$/ {waiting = 1; next}
      $4 == "0A" || $10 > 0 {takes = 1}  # a connection gets an inode when it is accepted
      END {exit !waiting || takes}' || return 1
    [ $left = 0 ] || sleep 0.1
  done
}
"""
"""Defines the shell function `deaf TENTHS`; needs `CTL`. It relies on a client or an earlier query having tried to connect.
"""

LIST_COMMAND = CTL + "ctl member list -w json"
STATUS_COMMAND = CTL + "ctl endpoint status -w json"
API_COMMAND = (
    "#: member status\n"
    + CTL
    + FIND
    + IS_RUNNING
    + NOT_ACCEPTING
    + r"""
find_runtime
if unit_reports_readiness; then
  # systemd reports etcd as active only once it has had a leader. Before that, every query would time out.
  # systemd knows nothing about an etcd that was started outside its unit.
  state=$(systemctl show "$unit" -p ActiveState)
  [ "$state" = ActiveState=active ] || { [[ $state != *=activating ]] && etcd_lives && PATIENCE=3s; } ||
    { echo "etcd is not active" >&2; exit 0; }
else
  # A container has no such signal. A member without a leader lets the first query time out and gets no other.
  # Skip even that one if it is not accepting connections, unless it has just started and may soon have a leader.
  etcd_lives || { echo "etcd is not running" >&2; exit 0; }
  ! etcd_lives 5 || ! deaf 10 || { echo "etcd accepts no connections because it has had no leader since it started" >&2; exit 0; }
  PATIENCE=3s
fi
status=$(ctl endpoint status -w json) || exit 0
[[ $status == [[n]* ]] || { echo "this host's etcdctl does not support the v3 API" >&2; exit 0; }  # 2.x prints its help
echo "status=$status"
case $status in *'"leader":'[1-9]*) ;; *) echo "the member has no leader" >&2; exit 0;; esac
# For two election timeouts after quorum is lost, a member still names its leader. Notice that before the long timeouts.
[ -z "$with_health" ] || for _ in 1 2; do
  ! PATIENCE=1s ctl get --consistency=l requorum/probe -w json > /dev/null 2>&1 || break
  again=$(ctl endpoint status -w json 2>/dev/null) && [[ $again == *'"Status"'* && $again != *'"leader":'[1-9]* ]] &&
    { echo "status=$again"; echo "the member has no leader" >&2; exit 0; }
done
[ -z "$with_health" ] || ctl endpoint health 2>&1 | sed 's/^/health=/' &
{  # A linearizable read succeeds only through a leader that has quorum.
  ctl get --consistency=l requorum/probe -w json > /dev/null && echo linear=yes || exit 0
  # The status of 3.2 and 3.3 has no alarms. List them only now: without quorum, the request would stay in the WAL.
  [[ $status == *'"raftAppliedIndex"'* ]] || { ctl alarm list || echo "unknown: etcdctl alarm list fails"; } | sed 's/^/alarm=/'
} &
list=$(ctl member list -w json) && echo "list=$list"
wait
"""
)
"""Reads status, quorum and member list in one command. It stops before any query that would time out without a leader."""
API_AND_HEALTH_COMMAND = f"with_health=yes\n{API_COMMAND}"
"""Also runs `endpoint health`. Its output is only shown to the operator, and no decision depends on it."""


def hash_command(revision: int, *, seconds: int = 60, or_current: bool = True) -> str:
    """Return the command that asks etcd for the hash of its store up to a revision, for `parse_hash`.

    Before 3.4.27 and 3.5.10, etcd refuses to hash at the last compacted revision. If that is the current one, omitting
    the revision works. `or_current` tries that after any failure.
    """
    current = " || said=$(ctl endpoint hashkv -w json)" if or_current else ""
    return f"""{CTL}PATIENCE={seconds}s
said=$(ctl endpoint hashkv --rev={revision} -w json){current} || exit 1
echo "$said"
"""


def checksum_command(revision: int) -> str:
    """Return the command that computes a checksum of all keys at a revision, for `parse_hash`: etcd 3.2 has no `hashkv`.

    It reads the pages' bounds from standard input (`key_pages.encode_bounds`).
    """
    return rf"""{CTL}{PAGES}set -o pipefail
PATIENCE=60s
status=$(ctl endpoint status -w json < /dev/null) && sum=$(pages {revision} | cksum) || exit 1
[[ $status =~ '"cluster_id":'([0-9]+) ]] || {{ echo "no cluster ID in $status" >&2; exit 1; }}
printf '[{{"HashKV":{{"header":{{"cluster_id":%s}},"hash":%s}}}}]\n' "${{BASH_REMATCH[1]}}" "${{sum%% *}}"
"""


def parse_api(output: str, error: str) -> Api:
    """Parse the output and error output of API_COMMAND or API_AND_HEALTH_COMMAND. Raises ValueError if it is malformed."""
    lines = [line.partition("=")[::2] for line in output.splitlines()]
    values = dict(lines)
    if values.keys() - {"status", "linear", "list", "health", "alarm"}:
        raise ValueError(f"expected status, list and linear, found {output[:200]!r}")
    status = parse_status(values["status"]) if values.get("status", "null") not in ("null", "[]") else None
    if status is not None:
        status = replace(status, errors=status.errors + tuple(text for key, text in lines if key == "alarm"))
    return Api(
        members=parse_list(values["list"]) if "list" in values else None,
        status=status,
        linear=values.get("linear") == "yes",
        error=denial_in(error) or error.strip().rpartition("\n")[2],
        # etcdctl logs the attempt in JSON before it prints the result.
        health=tuple(text for key, text in lines if key == "health" and text and not text.startswith("{")),
    )
