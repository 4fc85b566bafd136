"""What is really on the hosts of a broken cluster. This module uses nothing from the product.

A state is one line, with a word for each host and then any options:

    current lagging:stopped forced+writes:off PURGED NOSPACE

A word gives the host's data and, after a colon, its condition, which is `running` by default. A condition may
also be one of CAUSES, which keeps etcd from starting on good data, or one of OBSTACLES, which keeps it from serving.
`+writes` means that clients have written to the new
history, provided that enough hosts have it for a quorum. Each write creates its own key.

The network is intact within one history. Two histories never mix their entries: where they could, one is stopped.
"""

from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

ORIGINAL = {
    "current": "has every entry",
    "lagging": "lacks the last entries",
    "empty": "has lost its data",
    "damaged": "has an unreadable database",
    "damaged-wal": "has an unreadable WAL",
    "no-wal": "has only its database",
    "crashing": "has readable files on which etcd panics",
    "reverted": "has a much older copy of its disk",
    "removed": "was removed by a quorum",
    "learner": "is a learner; etcd allows one, so any further host is current",
    "cloned": "has a copy of the next member's data",
    "swapped": "has the data of the next swapped member, if there is one",
    "diverged": "has skipped a write",
}
SEPARATE = {
    "forced": "was forced with every entry",
    "forced-lagging": "was forced while it lacked the last entries",
    "restored": "has a snapshot that was restored with the original members and token, and so the original IDs",
    "restored-token": "has it with the original members and another token",
    "restored-alone": "has it as a cluster of one",
    "restored-default": "has it with etcdctl's defaults, and so the same IDs as any other such host",
    "bootstrapped": "was emptied and has bootstrapped again under the original IDs",
    "bootstrapped-alone": "was emptied and has bootstrapped a cluster of one",
    "unrelated": "is another cluster's machine, which the inventory lists in place of the member's own; that one is off",
}
CONDITIONS = {
    "running": "etcd runs if it can",
    "stopped": "etcd is stopped",
    "off": "the host is powered off",
    "hidden": "SSH is unreachable, but etcd runs",
    "unlisted": "the host is off and is not in the inventory",
    "unlisted-running": "etcd runs on a host that is not in the inventory",
}
OPTIONS = {
    "PURGED": "only the end of each WAL is left",
    "BUSY": "`+writes` stands for so many writes that a purged WAL no longer shows how the history began",
    "RESUMED": "clients have written to each quorum that has elected a new leader",
    "COMPACTED": "earlier revisions cannot be read",
    "NOSPACE": "the original cluster has this alarm",
    "CORRUPT": "the original cluster has this alarm",
}
USERS = "USERS"
"""A further option: the entries that a lagging member lacks add users, and so do not raise the revision."""
CAUSES = {
    "bad-flag": "etcd is given a flag that it does not know",
    "no-memory": "etcd is killed at its memory limit",
    "slow-start": "the start takes longer than its timeout",
    "unmounted": "the data disk is not mounted",
    "bad-key": "etcd cannot read its private key",
    "wrapper": "a wrapper script exits without a word",
}
OBSTACLES = {
    "leak": "etcd runs and votes, but a client holds all of its connections",
    "firewall": "etcd runs and votes, but its advertised client URL is blocked",
    "mystery": "etcd runs, but takes part in no quorum, and nothing shows why",
}
CIRCUMSTANCES = {
    "ONCE": "the cause has ended one start, a while ago; otherwise it ends one every few seconds",
    "TRIED": "an earlier run has tried those starts, if the same command would",
    "NO-SANDBOX": "no copy of the data can be started",
    "REMOVED": "the cause has been removed, and etcd has not been started since",
}

REVERTED_AT, ELECTION_AT, SNAPSHOT_AT, REMOVALS_AT, LAGGING_AT, END = 70, 100, 120, 170, 190, 200
"""Indexes in the original cluster's log."""
LOCALHOST = -1
ELSEWHERE = 10
"""Host n has address n. An unrelated machine has n + ELSEWHERE."""


class Peer(NamedTuple):
    id: int
    address: int
    is_learner: bool = False


class Entry(NamedTuple):
    term: int
    kind: str
    """`write`, `user`, `elect`, `announce`, `add`, `remove` or `force-out`."""
    key: str = ""
    peer: Peer | None = None
    started: int = 0
    """When the etcd process that made the request started."""


@dataclass(frozen=True)
class Disk:
    cluster: int
    member: Peer
    log: tuple[Entry, ...] = ()
    uncommitted: int = 0
    snapshot: tuple[str, ...] = ()
    """The writes that a restore put into the database."""
    skipped: str = ""
    alarms: tuple[str, ...] = ()

    @property
    def last(self) -> tuple[int, int]:
        return self.log[-1].term, len(self.log)

    @property
    def commit(self) -> int:
        return len(self.log) - self.uncommitted

    @cached_property
    def writes(self) -> tuple[str, ...]:
        """All writes in order, committed or not. The first has revision 2."""
        return (*self.snapshot, *(one.key for one in self.log if one.kind == "write" and one.key != self.skipped))

    @cached_property
    def committed(self) -> tuple[str, ...]:
        return self.until(self.commit).writes

    @cached_property
    def users(self) -> tuple[str, ...]:
        """The users that committed entries have added."""
        return tuple(entry.key for entry in self.log[: self.commit] if entry.kind == "user")

    @cached_property
    def removed(self) -> list[Peer]:
        return [one.peer for one in self.log if one.kind in ("remove", "force-out")]

    @cached_property
    def peers(self) -> list[Peer]:
        return [one.peer for one in self.log if one.kind == "add" and one.peer not in self.removed]

    @property
    def voters(self) -> set[Peer]:
        return {peer for peer in self.peers if not peer.is_learner}

    def is_majority(self, peers) -> bool:
        return len(self.voters & set(peers)) > len(self.voters) // 2

    def can_follow(self, leader: Disk) -> bool:
        """Return whether this is a member of the leader's cluster, and the leader has everything that it has committed."""
        is_prefix = self.snapshot == leader.snapshot and self.log[: self.commit] == leader.log[: self.commit]
        return self.cluster == leader.cluster and self.member in leader.peers and is_prefix

    def until(self, index: int) -> Disk:
        return replace(self, log=self.log[:index], uncommitted=0)

    def appended(self, entries) -> Disk:
        return replace(self, log=(*self.log, *entries), uncommitted=0)

    def changed(self, kind: str, peers, started: int = 0) -> Disk:
        return self.appended(Entry(self.last[0] if self.log else 1, kind, "", peer, started) for peer in peers)

    def elected(self, peers, started: int) -> Disk:
        return self.appended([Entry(self.last[0] + 1, "elect")]).changed("announce", peers, started)

    def written(self, prefix: str, up_to: int, started: int) -> Disk:
        indexes = range(len(self.log) + 1, up_to + 1)
        return self.appended(Entry(self.last[0], "write", f"{prefix}/{index}", None, started) for index in indexes)


@dataclass(eq=False)
class Host:
    number: int
    kind: str
    has_later_writes: bool
    condition: str
    cause: str = ""
    """The one of CAUSES for which it is stopped."""
    obstacle: str = ""
    """The one of OBSTACLES for which it does not serve."""
    disk: Disk | None = None
    is_running: bool = False
    leader: Host | None = None
    """Set if it is part of a working quorum."""
    blank_vote_term: int = 0
    """The term in which it has elected a member with older data of the cluster, after it had lost its own."""

    @property
    def address(self) -> int:
        return self.number + ELSEWHERE * (self.kind == "unrelated")

    @property
    def is_listed(self) -> bool:
        return not self.condition.startswith("unlisted")

    @property
    def is_reached(self) -> bool:
        return self.condition in ("running", "stopped")

    @property
    def is_readable(self) -> bool:
        return self.kind not in ("damaged", "damaged-wal", "no-wal")

    @property
    def can_start(self) -> bool:
        return self.disk is not None and self.is_readable and self.kind != "crashing"

    @property
    def has_usable_data(self) -> bool:
        return self.is_reached and self.can_start and bool(self.disk.writes)

    @property
    def has_own_member(self) -> bool:
        return self.disk is not None and self.disk.member.address in (self.address, LOCALHOST)


class World:
    """The hosts of a state, after the running members have elected their leaders and caught up."""

    def __init__(self, state: str) -> None:
        self.state = state
        self.options = {word for word in state.split() if word in (*OPTIONS, *CIRCUMSTANCES, USERS)}
        self.hosts = [_parse_host(n, word) for n, word in enumerate(w for w in state.split() if w not in self.options)]
        self.reached = [host for host in self.hosts if host.is_reached]
        for host in self._of_kind("learner")[1:]:
            host.kind = "current"
        if self._of_kind("learner", "removed") == self.hosts:  # A cluster cannot give up its last voter.
            self.hosts[0].kind = "current"
        self._peers = [Peer(0xA0 + host.number, host.number, host.kind == "learner") for host in self.hosts]
        self._original = self._make_original()
        for host in self.hosts:
            host.disk = self._original_disk(host) if host.kind in ORIGINAL else self._separate_disk(host)
            host.is_running = host.can_start and host.condition in ("running", "hidden", "unlisted-running")
            host.cause = host.cause if host.can_start else ""
        self._stop_rejected()
        self._elect()

    @property
    def acknowledged(self) -> set[str]:
        """The writes that the original cluster has committed, whether or not a host still has them."""
        return set(self._original.committed)

    def _of_kind(self, *kinds: str) -> list[Host]:
        return [host for host in self.hosts if host.kind in kinds]

    def _peers_of(self, *kinds: str) -> list[Peer]:
        return [self._peers[host.number] for host in self._of_kind(*kinds)]

    def _make_original(self) -> Disk:
        founders, learners = [peer for peer in self._peers if not peer.is_learner], self._peers_of("learner")
        disk = Disk(0xC1, founders[0]).changed("add", founders).elected(founders, 1000)
        disk = disk.changed("add", learners).changed("announce", learners, 1000).written("old", ELECTION_AT, 1000)
        disk = disk.elected((), 1000).written("old", REMOVALS_AT, 1000)
        disk = disk.changed("remove", self._peers_of("removed")).written("old", END, 1000)
        if USERS in self.options:
            users = (entry._replace(kind="user") for entry in disk.log[LAGGING_AT:])
            disk = disk.until(LAGGING_AT).appended(users)
        is_committed = disk.is_majority(disk.voters - set(self._peers_of("lagging", "forced-lagging")))
        alarms = tuple(sorted(self.options & {"NOSPACE", "CORRUPT"}))
        return replace(disk, uncommitted=0 if is_committed else END - LAGGING_AT, alarms=alarms)

    def _original_disk(self, host: Host) -> Disk | None:
        disk = replace(self._original, member=self._peers[host.number])
        match host.kind:
            case "empty":
                return None
            case "lagging" | "forced-lagging":
                return disk.until(LAGGING_AT)
            case "reverted" | "removed":
                return replace(disk.until(REVERTED_AT if host.kind == "reverted" else REMOVALS_AT), alarms=())
            case "cloned" | "swapped":
                ring = disk.peers if host.kind == "cloned" else self._peers_of("swapped")
                return replace(disk, member=ring[(ring.index(disk.member) + 1) % len(ring)])
            case "diverged":
                return replace(disk, skipped=f"old/{LAGGING_AT - 1 - host.number}")
        return disk

    def _separate_disk(self, host: Host) -> Disk:
        if host.kind.startswith("forced"):
            disk = self._original_disk(host)
            disk = disk.until(disk.commit).changed("force-out", [peer for peer in disk.peers if peer != disk.member])
            disk = disk.elected([disk.member], 2000 + host.number)
        else:
            cluster, own, founders = self._new_identity(host)
            snapshot = self._original.until(SNAPSHOT_AT).writes if host.kind.startswith("restored") else ()
            disk = Disk(cluster, own, snapshot=snapshot).changed("add", founders)
        together = [host] if len(disk.peers) == 1 else self._of_kind(host.kind)
        addresses = {one.address for one in together if one.has_later_writes}
        writers = [peer for peer in disk.peers if peer.address in (*addresses, LOCALHOST)]
        if not (host.has_later_writes and disk.is_majority(writers)):
            return disk
        first, count = together[0].number, 250 if "BUSY" in self.options else 5
        disk = disk.elected(writers, 2000 + first)
        return disk.written(f"{host.kind}-{first}", len(disk.log) + count, 2000 + first)

    def _new_identity(self, host: Host) -> tuple[int, Peer, list[Peer]]:
        """Return the cluster ID, the host's member and all founders. As in etcd, IDs follow from addresses and token."""
        if host.kind in ("restored", "restored-token", "bootstrapped"):
            token = 0x100 * (host.kind == "restored-token")
            peers = [peer._replace(id=peer.id + token) for peer in self._peers]
            return 0xC1 + token, peers[host.number], [peer for peer in peers if not peer.is_learner]
        address = LOCALHOST if host.kind == "restored-default" else host.address
        own = Peer(0xA0 + address + 0x200 * (host.kind != "bootstrapped-alone"), address)
        is_as_before = [own] == [peer for peer in self._peers if not peer.is_learner]
        return 0xC1 if is_as_before else 0xC000 + own.id, own, [own]

    def _running(self) -> list[Host]:
        """Return the running hosts, with the newest log first."""
        return sorted((host for host in self.hosts if host.is_running), key=lambda host: host.disk.last, reverse=True)

    def _stop_rejected(self) -> None:
        """Stop the members that a peer tells of their removal, and those that would be sent another history."""
        for host in self._running():
            for other in self._running() if host.is_running else ():
                own, theirs = host.disk, other.disk
                if theirs.cluster != own.cluster or own.member not in theirs.peers or own.member == theirs.member:
                    continue
                is_removed = other.kind == "removed" and theirs.member in own.removed
                if is_removed or (
                    theirs.member in own.peers and theirs.last <= own.last and not theirs.can_follow(own)
                ):
                    other.is_running = False

    def _elect(self) -> None:
        for leader in self._running():
            disk = leader.disk
            free = [host for host in self._running() if host.leader is None and host.has_own_member]
            group = [host for host in free if host.disk.can_follow(disk)]
            group = [leader] if len(disk.peers) == 1 else group
            group = [host for host in group if host.obstacle != "mystery"]
            members = [host.disk.member for host in group]
            if leader not in group or disk.member.is_learner or not disk.is_majority(members):
                continue
            if disk.log != self._original.log or not disk.is_majority(
                h.disk.member for h in group if h.disk.commit == END
            ):
                disk = disk.elected(members, 3000 + leader.number)
                if "RESUMED" in self.options:
                    disk = disk.written(f"resumed-{leader.number}", len(disk.log) + 15, 3000 + leader.number)
            for host in group:
                if host.disk.last[0] == 1 < leader.disk.last[0] < disk.last[0] and leader.kind in ORIGINAL:
                    host.blank_vote_term = disk.last[0]
            for host in group:
                host.leader = leader
                host.disk = replace(disk, member=host.disk.member, skipped=host.disk.skipped)


def _parse_host(number: int, word: str) -> Host:
    data, _, condition = word.partition(":")
    kind, condition = data.removesuffix("+writes"), condition or "running"
    cause, condition = (condition, "stopped") if condition in CAUSES else ("", condition)
    obstacle, condition = (condition, "running") if condition in OBSTACLES else ("", condition)
    if (data not in ORIGINAL and kind not in SEPARATE) or condition not in CONDITIONS:
        raise ValueError(f"{word!r} describes no host")
    return Host(number, kind, kind != data, condition, cause, obstacle)
