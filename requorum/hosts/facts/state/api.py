"""What a running member reports over the v3 API: its member list, its status, and whether it has quorum."""

from __future__ import annotations

import json
from dataclasses import dataclass, field, replace

from requorum.etcd.storage.membership import quorum_of, voters_of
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

AUTH_ERRORS = ("permission denied", "user name not found", "user name is empty", "authentication failed")
"""etcd's errors (api/v3rpc/rpctypes) when authentication is enabled."""

LEARNER_REFUSAL = "not supported for learner"
"""In the error for a login with a password on a learner, which accepts none."""


@dataclass(frozen=True, slots=True)
class Member:
    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool

    @property
    def hex_id(self) -> str:
        return f"{self.id:x}"


@dataclass(frozen=True, slots=True)
class MemberList:
    cluster_id: int
    members: tuple[Member, ...]

    @property
    def voters(self) -> tuple[Member, ...]:
        return voters_of(self.members)

    @property
    def quorum(self) -> int:
        return quorum_of(len(self.voters))

    def of(self, peer_urls: tuple[str, ...]) -> Member | None:
        return next((m for m in self.members if set(m.peer_urls) & set(peer_urls)), None)


@dataclass(frozen=True, slots=True)
class Hash:
    cluster_id: int
    value: int
    compact_revision: int = field(default=0, compare=False)
    """The last compaction, on which etcd's own hash depends; 0 if there was none."""

    def __str__(self) -> str:
        return f"hash {self.value} of cluster {self.cluster_id:x}"


@dataclass(frozen=True, slots=True)
class Status:
    cluster_id: int
    member_id: int
    version: str
    leader: int
    revision: int
    raft_term: int
    raft_index: int
    db_bytes: int
    is_learner: bool
    errors: tuple[str, ...] = ()
    """Active alarms (NOSPACE, CORRUPT). They come from the status, because `alarm list` needs quorum and writes to the WAL.

    etcd 3.2 and 3.3 omit them from the status. With quorum, `alarm list` is used instead. Without it, they are only in
    the database.
    """


@dataclass(frozen=True, slots=True)
class Api:
    """A member's responses. A field is None or False if the member did not respond in time."""

    members: MemberList | None
    status: Status | None
    linear: bool
    """A linearizable read succeeded."""
    error: str
    """The last line of the error output, or the last one that denies access."""
    health: tuple[str, ...] = ()
    """The output of `endpoint health`."""

    @property
    def denied(self) -> bool:
        """Whether a request was denied because authentication is enabled."""
        return bool(denial_in(self.error))

    @property
    def is_healthy(self) -> bool:
        """Whether the member is part of a quorum and reports its member list."""
        return self.linear and self.members is not None


def denial_in(errors: str) -> str:
    """Return the last line of etcdctl's error output in which etcd denies access; empty if there is none."""
    return next((line for line in reversed(errors.splitlines()) if any(text in line for text in AUTH_ERRORS)), "")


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


def parse_hash(output: str) -> Hash:
    """Parse the output of `etcdctl endpoint hashkv -w json`. Raises ValueError if it is malformed."""
    try:
        found = json.loads(output)[0]["HashKV"]
        return Hash(
            int(found["header"]["cluster_id"]), int(found["hash"]), max(0, int(found.get("compact_revision", 0)))
        )
    except (ValueError, KeyError, TypeError, IndexError) as error:
        raise ValueError(f"expected a hash in JSON, found {output[:200]!r} ({error})") from None


def parse_list(output: str) -> MemberList:
    """Parse the output of `etcdctl member list -w json`. Raises ValueError if it is malformed."""
    try:
        fields = json.loads(output)
        members = tuple(
            Member(
                id=int(m["ID"]),
                name=str(m.get("name", "")),
                peer_urls=tuple(str(u).rstrip("/") for u in m.get("peerURLs", [])),
                client_urls=tuple(str(u).rstrip("/") for u in m.get("clientURLs", [])),
                is_learner=bool(m.get("isLearner", False)),
            )
            for m in fields["members"]
        )
        return MemberList(int(fields["header"]["cluster_id"]), members)
    except (ValueError, KeyError, TypeError) as error:
        raise ValueError(f"expected a member list in JSON, found {output[:200]!r} ({error})") from None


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


def parse_status(output: str) -> Status:
    """Parse the output of `etcdctl endpoint status -w json`. Raises ValueError if it is malformed."""
    try:
        status = json.loads(output)[0]["Status"]
        header = status["header"]
        return Status(
            cluster_id=int(header["cluster_id"]),
            member_id=int(header["member_id"]),
            version=str(status["version"]),
            leader=int(status.get("leader", 0)),
            revision=int(header.get("revision", 0)),
            raft_term=int(header.get("raft_term", 0)),
            raft_index=int(status.get("raftIndex", 0)),
            db_bytes=int(status.get("dbSize", 0)),
            is_learner=bool(status.get("isLearner", False)),
            errors=tuple(str(error) for error in status.get("errors") or ()),
        )
    except (ValueError, KeyError, TypeError, IndexError) as error:
        raise ValueError(f"expected an endpoint status in JSON, found {output[:200]!r} ({error})") from None
