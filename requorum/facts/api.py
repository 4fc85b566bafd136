"""What a running member answers over its API: the member list, its status, and whether a quorum stands behind it."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace

from requorum.facts.process import IS_RUNNING
from requorum.facts.runtime import FIND
from requorum.facts.shell import CTL

DEAF = r"""
deaf() {  # for `$1` tenths of a second connections to this member's client port wait, and it has taken none
  # Before etcd has had a leader it takes none; afterwards it does so at once, however slow its answers are.
  local url ca cert key port left
  own_access
  port=${url##*:}; printf -v port :%04X "${port%%/*}" 2>/dev/null
  for ((left = $1; left >= 0; left--)); do
    cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | awk -v port="$port" '
      substr($2, length($2) - 4) != port {next}
      $4 == "0A" && $5 !~ /:0+$/ {waiting = 1; next}
      $4 == "0A" || $10 > 0 {takes = 1}  # a connection has an inode once it is taken
      END {exit !waiting || takes}' || return 1
    [ $left = 0 ] || sleep 0.1
  done
}
"""
"""Shell: `deaf TENTHS`; after `CTL`. Connections are waiting wherever an API server, or a question before this one, has tried."""

LIST_COMMAND = CTL + "ctl member list -w json"
STATUS_COMMAND = CTL + "ctl endpoint status -w json"
API_COMMAND = (
    "#: what the member answers\n"
    + CTL
    + FIND
    + IS_RUNNING
    + DEAF
    + r"""
find_runtime
if [ $kind = service ]; then
  # systemd calls etcd active only once it has had a leader; before that, every question would time out. Of one that was
  # started by hand, outside of its unit, it knows nothing.
  state=$(systemctl show "$unit" -p ActiveState)
  [ "$state" = ActiveState=active ] || { [[ $state != *=activating ]] && etcd_lives && PATIENCE=3s; } ||
    { echo "etcd is not active" >&2; exit 0; }
else
  # Of a container nobody knows that. A member without a leader lets the first question time out, and is asked no other;
  # none where it is seen to be deaf. One that has just begun may be about to have a leader.
  etcd_lives || { echo "no etcd lives" >&2; exit 0; }
  ! etcd_lives 5 || ! deaf 10 || { echo "it takes no connection: it has had no leader since it began" >&2; exit 0; }
  PATIENCE=3s
fi
status=$(ctl endpoint status -w json) || exit 0
[[ $status == [[n]* ]] || { echo "the etcdctl here does not speak the v3 API" >&2; exit 0; }  # 2.x prints its help
echo "status=$status"
case $status in *'"leader":'[1-9]*) ;; *) echo "it knows no leader" >&2; exit 0;; esac
[ -z "$with_health" ] || ctl endpoint health 2>&1 | sed 's/^/health=/' &
{  # A linearizable read: only a member that reaches a leader with quorum answers it.
  ctl get --consistency=l requorum/probe -w json > /dev/null && echo linear=yes || exit 0
  # The status of 3.2 and 3.3 has no alarms. Asked for only now: without a quorum the question would stay in the log.
  [[ $status == *'"raftAppliedIndex"'* ]] || { ctl alarm list || echo "unknown: etcdctl alarm list fails"; } | sed 's/^/alarm=/'
} &
list=$(ctl member list -w json) && echo "list=$list"
wait
"""
)
"""All of it in one, without a question that a member without a leader would let time out."""
API_AND_HEALTH_COMMAND = f"with_health=yes\n{API_COMMAND}"
"""And what `endpoint health` says, as the chapter asks, for a reader; nothing is taken from it."""

_PAGE = 1000
"""So many keys are read at once."""

_WHO_ARE_YOU = ("permission denied", "user name not found", "user name is empty", "authentication failed")
"""What etcd answers (api/v3rpc/rpctypes) where its users and roles are switched on."""


@dataclass(frozen=True, slots=True)
class Member:
    """One line of a member list."""

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool

    @property
    def hex_id(self) -> str:
        """The ID as etcdctl writes it."""
        return f"{self.id:x}"


@dataclass(frozen=True, slots=True)
class MemberList:
    """The members as one member sees them."""

    cluster_id: int
    members: tuple[Member, ...]

    @property
    def voters(self) -> tuple[Member, ...]:
        """The members that count for the quorum."""
        return tuple(member for member in self.members if not member.is_learner)

    @property
    def quorum(self) -> int:
        """How many voters make a majority."""
        return len(self.voters) // 2 + 1

    def of(self, peer_urls: tuple[str, ...]) -> Member | None:
        """The member with one of these peer URLs."""
        return next((m for m in self.members if set(m.peer_urls) & set(peer_urls)), None)


@dataclass(frozen=True, slots=True)
class Hash:
    """The hash of everything that a member holds up to a revision."""

    cluster_id: int
    value: int

    def __str__(self) -> str:
        return f"hash {self.value} of cluster {self.cluster_id:x}"


@dataclass(frozen=True, slots=True)
class Status:
    """What one member says of itself."""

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
    """Alarms (NOSPACE, CORRUPT). Read here, because `alarm list` is a Raft proposal: it needs quorum, and is logged.

    etcd 3.2 and 3.3 tell none here; with a quorum they are asked for them, without one only the database has them.
    """


@dataclass(frozen=True, slots=True)
class Api:
    """A member's answers; None and False where it did not answer in time. `health`: lines of `endpoint health`."""

    members: MemberList | None
    status: Status | None
    linear: bool
    error: str
    health: tuple[str, ...] = ()

    @property
    def denied(self) -> bool:
        """It asks who we are: its users and roles are switched on."""
        return any(words in self.error for words in _WHO_ARE_YOU)

    @property
    def is_healthy(self) -> bool:
        """The member stands in a quorum and says so."""
        return self.linear and self.members is not None


def hash_command(revision: int, *, of_keys: bool) -> str:
    """The command that `parse_hash` reads; a large store takes its time.

    `of_keys`: etcd 3.2 tells no hash, so one is made of every key at the revision, and equals no other kind. They are read
    a page at a time: one answer with all of them would hold up the member's writes.
    """
    if not of_keys:
        # Until 3.4 etcd tells no hash at the revision that was compacted last, which may be the present one: of that it does.
        return f"""{CTL}PATIENCE=60s
said=$(ctl endpoint hashkv --rev={revision} -w json) || said=$(ctl endpoint hashkv -w json) || exit 1
echo "$said"
"""
    return (
        CTL
        + rf"""set -o pipefail
PATIENCE=60s
pages() {{  # to the standard output, each without its header, which names the member
  local from= key last
  while last=$(ctl get "$from" --from-key --limit={_PAGE} --rev={revision} -w json | tee /dev/fd/3 |
      LC_ALL=C grep -oE '^.|"key":"[^"]*"|"more":true' | tail -n 2); do
    [[ $last == *'"more":true' ]] || return 0
    key=${{last%%$'\n'*}}; key=${{key:7:-1}}; from=$(printf %s "$key" | base64 -d 2>/dev/null; echo .); from=${{from%.}}
    [ "$(printf %s "$from" | base64 -w 0)" = "$key" ] || {{ echo "the key $key (base64) cannot be asked for" >&2; return 1; }}
  done
  return 1
}} 3> >(sed 's/^{{"header":{{[^}}]*}}//')
status=$(ctl endpoint status -w json) && sum=$(pages | cksum) || exit 1
[[ $status =~ '"cluster_id":'([0-9]+) ]] || {{ echo "no cluster ID in $status" >&2; exit 1; }}
printf '[{{"HashKV":{{"header":{{"cluster_id":%s}},"hash":%s}}}}]\n' "${{BASH_REMATCH[1]}}" "${{sum%% *}}"
"""
    )


def parse_hash(output: str) -> Hash:
    """The hash from ``etcdctl endpoint hashkv -w json``. Raises ValueError for anything else."""
    try:
        found = json.loads(output)[0]["HashKV"]
        return Hash(int(found["header"]["cluster_id"]), int(found["hash"]))
    except (ValueError, KeyError, TypeError, IndexError) as error:
        raise ValueError(f"expected a hash in JSON, found {output[:200]!r} ({error})") from None


def parse_list(output: str) -> MemberList:
    """The member list from ``etcdctl member list -w json``. Raises ValueError for anything else."""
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
    """The answers from API_COMMAND, with or without health, whose error output is `error`.

    Raises ValueError for anything else.
    """
    lines = [line.partition("=")[::2] for line in output.splitlines()]
    said = dict(lines)
    if said.keys() - {"status", "linear", "list", "health", "alarm"}:
        raise ValueError(f"expected status, list and linear, found {output[:200]!r}")
    status = parse_status(said["status"]) if said.get("status", "null") not in ("null", "[]") else None
    if status is not None:
        status = replace(status, errors=status.errors + tuple(words for key, words in lines if key == "alarm"))
    return Api(
        members=parse_list(said["list"]) if "list" in said else None,
        status=status,
        linear=said.get("linear") == "yes",
        error=error.strip().rpartition("\n")[2],
        # etcd's own log of the attempt, in JSON, stands before the answer.
        health=tuple(words for key, words in lines if key == "health" and words and not words.startswith("{")),
    )


def parse_status(output: str) -> Status:
    """The status from ``etcdctl endpoint status -w json``. Raises ValueError for anything else."""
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
