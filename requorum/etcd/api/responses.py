"""What a running member reports over the v3 API: its member list, its status, and whether it has quorum."""

import json
from dataclasses import dataclass, field

from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.membership import quorum_of, voters_of

AUTH_ERRORS = ("permission denied", "user name not found", "user name is empty", "authentication failed")
"""etcd's errors (api/v3rpc/rpctypes) when authentication is enabled."""

LEARNER_REFUSAL = "not supported for learner"
"""In the error for a login with a password on a learner, which accepts none."""


@dataclass(frozen=True, slots=True)
class Member(DbMember):
    """A member as the API lists it."""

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
    bytes_in_use: int = 0
    """The part of `db_bytes` that a defragmentation keeps; 0 before etcd 3.4."""
    applied_index: int = 0
    """The last Raft entry that the member has applied; 0 before etcd 3.4."""

    @property
    def is_leader(self) -> bool:
        return self.leader == self.member_id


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


def parse_hash(output: str) -> Hash:
    """Parse the output of `etcdctl endpoint hashkv -w json`. Raises ValueError if it is malformed."""
    try:
        fields = json.loads(output)[0]["HashKV"]
        return Hash(
            int(fields["header"]["cluster_id"]), int(fields["hash"]), max(0, int(fields.get("compact_revision", 0)))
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
            bytes_in_use=int(status.get("dbSizeInUse", 0)),
            applied_index=int(status.get("raftAppliedIndex", 0)),
        )
    except (ValueError, KeyError, TypeError, IndexError) as error:
        raise ValueError(f"expected an endpoint status in JSON, found {output[:200]!r} ({error})") from None
