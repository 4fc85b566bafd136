"""Fake hosts that show a `World` to the product.

Only the reads from a host are replaced. The real survey decides what to read, and the real comparisons judge it.
Any other command, and any read that a real host could not answer, fails the test.
"""

import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, replace
from urllib.parse import urlsplit
from zlib import crc32

import pytest

from requorum.common.problems import Problem
from requorum.common.trial import forbid_in_trial
from requorum.etcd.api.responses import Api, Hash, Member, MemberList, Status
from requorum.etcd.storage.auth_store import AuthStore
from requorum.etcd.storage.backend import Alarm, Db
from requorum.etcd.storage.bootstrap import EVERY
from requorum.etcd.storage.data_dir import Crash, DataDir, Trial, unreadable
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.key_digests import KeyDigests
from requorum.etcd.storage.keyless import Keyless
from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.etcd.storage.raft_snapshot import ConfState
from requorum.etcd.storage.uncommitted import Tail
from requorum.etcd.storage.wal import log as wal
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.storage.wal.log import Log, LogEnd
from requorum.hosts.clients.patroni import fixture as patroni
from requorum.hosts.diagnosis.addresses import is_stalled, with_move
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.activity import Activity
from requorum.hosts.facts.machine.running import FailedUrl, RunningEtcd
from requorum.hosts.facts.marker import Marker
from requorum.hosts.facts.network.peers import Outcome
from requorum.hosts.facts.state import ending, last_start
from requorum.hosts.procedures.quota import facts as usage
from requorum.hosts.procedures.quota import procedure as quota
from requorum.hosts.procedures.restore.salvage.replayer import Replayer
from requorum.hosts.procedures.start import trial
from requorum.hosts.recovery import locks
from requorum.hosts.survey import forks, histories, surveyor
from requorum.hosts.survey.comparisons import histories as compared_histories
from requorum.hosts.survey.comparisons import members
from requorum.hosts.survey.comparisons.histories import HistoryComparison
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import Inventory
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.remote import Remote
from requorum.remote.probes import ports
from requorum.remote.result import Result
from requorum.run.snapshots import search
from requorum.run.unknown import UnreachableHost
from tests.unit import builders
from tests.unit.hosts.diagnosis.generated import journals
from tests.unit.hosts.diagnosis.generated.model import LOCALHOST, Disk, Entry, Host, Peer, World

KEPT_ENTRIES = 60
"""The length of a purged WAL. It overlaps with that of a lagging member, but not with that of a reverted one."""
DB_BYTES = 20480
SEGMENT_BYTES = 64_000_000


def name_of(host: Host) -> str:
    return builders.name(host.number)


def inventory_of(world: World) -> Inventory:
    whole = builders.inventory(len(world.hosts))
    hosts = tuple(
        replace(entry, address=urlsplit(builders.peer(host.address)).hostname)
        for entry, host in zip(whole.etcd.hosts, world.hosts, strict=True)
        if host.is_listed
    )
    return replace(whole, etcd=replace(whole.etcd, hosts=hosts))


@contextmanager
def fake_hosts(world: World, markers: Mapping[str, Marker] | None = None) -> Iterator[None]:
    """Within the block, the product's reads go to the hosts of this world."""
    fake = FakeHosts(world, markers or {})
    reads = (
        (Remote, "run", lambda remote, command, **_: fake.run(remote.name, command)),
        (Remote, "batch", _unexpected),
        (Remote, "fetch", _unexpected),
        (Surveyor, "read_or_unreachable", lambda _, name, known=None: fake.facts(name)),
        (Surveyor, "again", lambda _, facts, *names: fake.facts(facts.name)),
        (Surveyor, "data", lambda _, facts: fake.data(facts.name)),
        (Surveyor, "crash", lambda _, facts: fake.crash(facts.name)),
        (surveyor, "observe", lambda _, facts: Activity(facts.processes[0]) if facts.processes else None),
        (
            surveyor,
            "probe_members",
            lambda _, reached: {facts.name: fake.ask(facts) for facts in reached},
        ),  # The network is intact.
        (surveyor, "locate_member", _locate),
        (trial, "_try_copy", lambda _, facts: fake.try_copy(facts.name)),
        (locks, "lock_all_hosts", lambda _: None),
        (Surveyor, "contact", lambda _, facts: ()),
        (
            histories,
            "have_common_record",
            lambda one, at, other: fake.have_common_record(one[0].name, at, other[0].name),
        ),
        (forks, "readable_wal", lambda remote, directory: nullcontext(fake.readable_wal(remote.name))),
        (HistoryComparison, "_read_keys", lambda _, facts, revision: fake.keys(facts, revision)),
        (histories, "find_keyless", lambda remote, snap: fake.keyless(remote.name)),
        (compared_histories, "find_keyless", lambda remote, snap: fake.keyless(remote.name)),
        (HistoryComparison, "_users", lambda _, facts: None),
        (members._Members, "revision", lambda _, name: len(fake.served(name)) + 1),
        (members._Members, "_hashes", lambda _, names, at: {name: fake.hash(name, at) for name in names}),
        (members._Members, "_differing_pages", lambda _, two, at: ({n: fake.records(n, at[n]) for n in two}, True)),
        (surveyor, "read_database", lambda remote, snap, reader: fake.database(remote.name)),
        (usage, "read_busy_database", lambda remote, snap: fake.data(remote.name).db),
        (quota, "has_started_since_edit", lambda remote, facts: False),
        (patroni, "_read_clusters", lambda remote, facts: ()),
        (search, "search_backups", lambda *_: []),
        (Replayer, "choose", _nothing_to_replay),
    )
    with pytest.MonkeyPatch.context() as patch:
        for owner, attribute, read in reads:
            patch.setattr(owner, attribute, read)
        yield


@dataclass(frozen=True)
class FakeStretch:
    """What `find_fork` uses of a `Stretch`."""

    entries: tuple[wal.Entry, ...]
    commit: int

    def __iter__(self):
        return iter(self.entries)

    @property
    def first(self) -> int:
        return self.entries[0].index

    @property
    def last(self) -> int:
        return self.entries[-1].index

    def between(self, first: int, last: int) -> FakeStretch:
        return replace(self, entries=tuple(entry for entry in self.entries if first <= entry.index <= last))

    def term_at(self, index: int) -> int:
        return self.entries[index - self.first].term


def _entry(index: int, entry: Entry) -> wal.Entry:
    if entry.kind == "write":
        return wal.Entry(index, entry.term, 0, encode_field(4, encode(entry.key.encode(), b"value")))
    if entry.kind == "user":
        return wal.Entry(index, entry.term, 0, encode_field(1100, encode(entry.key.encode())))
    if entry.kind == "elect":
        return wal.Entry(index, entry.term, 0, b"")
    return wal.Entry(index, entry.term, 1, repr(entry).encode())


class FakeHosts:
    def __init__(self, world: World, markers: Mapping[str, Marker]) -> None:
        self._world, self._markers = world, markers
        self._hosts = {name_of(host): host for host in world.hosts if host.is_listed}

    def run(self, name: str, command: str) -> Result:
        host = self._hosts[name]
        assert host.is_reached, f"a command was sent to {name}, which is unreachable"
        if command.startswith("ls ") and command.endswith("/wal"):
            first = 1 if host.blank_vote_term else self._first_index(host.disk)  # It began a new WAL when it rejoined.
            return Result(command, 0, f"{int(first > 1):016x}-{first - 1:016x}.wal\n", "", 0)
        if command.startswith(last_start.TITLE):
            return Result(command, 0, "", "", 0)
        if command == ending.COMMAND:
            return Result(command, 0, journals.show_ending(self._world, host, builders.machine(0).clock), "", 0)
        if command.startswith(ports.NAMES):
            running = [one.address for one in self._world.hosts if one.is_running]
            urls = [url(address) for address in running for url in (builders.peer, builders.client)]
            return Result(command, 0, "\n".join(url for url in urls if f"echo {shlex.quote(url)};" in command), "", 0)
        raise AssertionError(f"The fake of {name} does not know this command: {command[-200:]}")

    def facts(self, name: str) -> HostFacts | UnreachableHost:
        host = self._hosts[name]
        if not host.is_reached:
            return builders.unreachable(host.number)
        api, is_alone = _api(host), host.kind in ("unrelated", "bootstrapped-alone")
        if host.is_running:
            unit = builders.unit() if api.status else builders.unit(builders.STARTING)
        else:
            unit = builders.unit(builders.CRASHED if host.cause or host.condition != "stopped" else builders.STOPPED)
        if self._cause_on(host) == "bad-flag":
            unit = replace(unit, exec_start=f"{unit.exec_start} --{journals.FLAG}")
        is_unmounted = self._cause_on(host) == "unmounted"
        founders = [one.number for one in self._world.hosts if one.kind != "learner" or one is host]
        listening = frozenset({2379, 2380} if host.is_running else ())
        return builders.facts(
            host.number,
            api=api,
            unit=unit,
            marker=self._markers.get(name),
            conf=builders.conf(host.address, [host.address] if is_alone else founders),
            machine=builders.machine(
                host.number,
                has_wal=host.disk is not None and not is_unmounted and host.kind != "no-wal",
                has_database=host.kind == "no-wal",
                unmounted=("/var/lib/etcd",) * is_unmounted,
                ports=listening,
                addresses=(urlsplit(builders.peer(host.address)).hostname,),
            ),
        )

    def ask(self, facts: HostFacts) -> HostFacts:
        host = self._hosts[facts.name]
        if not (host.is_running and host.obstacle):
            return facts
        connections = 874 if host.obstacle == "leak" else 3
        running = RunningEtcd(
            serving_urls=("https://127.0.0.1:2379",) if host.leader else (),
            failed_urls=(FailedUrl(builders.client(host.address), Outcome.SILENT),),
            open_files=connections + 20,
            file_limit=1024,
            clients={"192.0.2.99": connections},
        )
        return replace(facts, running=running)

    def _cause_on(self, host: Host) -> str:
        return "" if "REMOVED" in self._world.options else host.cause

    def try_copy(self, name: str) -> Trial:
        if "NO-SANDBOX" in self._world.options:
            return Trial(obstacle="unshare: Operation not permitted")
        return Trial(has_started=True) if self._hosts[name].can_start else Trial(crash=self.crash(name))

    def crash(self, name: str) -> Crash | None:
        return (
            Crash("panic: freepages: failed to get all reachable pages")
            if self._hosts[name].kind == "crashing"
            else None
        )

    def data(self, name: str) -> DataDir:
        host = self._hosts[name]
        assert host.is_reached, f"{name} is unreachable"
        if self._cause_on(host) == "unmounted":
            return unreadable(self.facts(name).machine.data_hidden)
        disk, first = host.disk, self._first_index(host.disk)
        if host.kind == "damaged-wal":
            return DataDir(None, self._db(host), "the write-ahead log cannot be read: wrong checksum")
        entries = dict(enumerate(disk.log[first - 1 :], first))
        sampled = {index: one for index, one in entries.items() if index <= EVERY or index % EVERY == 0}
        starts = [one.started for one in sampled.values() if one.started] or [0]
        from_wal = DataDir(
            replace(_log(disk, entries), blank_vote_term=host.blank_vote_term),
            None,
            "the database cannot be read: no valid meta page",
            samples={index: (one.term, crc32(repr(one[1:]).encode())) for index, one in sampled.items()},
            first_start=starts[0],
            last_start=max(starts),
            announced=frozenset(one.peer.id for one in entries.values() if one.kind == "announce"),
            user_keys=disk.writes[len(disk.snapshot) :][:5] if first == 1 else (),
        )
        if host.kind == "damaged":
            return from_wal
        then, tail = disk.until(first), disk.writes[len(disk.committed) :]
        voters = frozenset(peer.id for peer in then.voters)
        return replace(
            from_wal,
            db=self._db(host),
            error="",
            unwritten=not disk.writes,
            tail=Tail(disk.commit + 1, len(disk.log), (("put", len(tail)),) if tail else (), tail),
            unapplied_writes=len(tail),
            raft=ConfState(first, voters, frozenset(peer.id for peer in then.peers) - voters) if first > 1 else None,
        )

    def database(self, name: str) -> Db | None:
        host = self._hosts[name]
        return self._db(host) if host.kind == "no-wal" else self.data(name).db

    def keyless(self, name: str) -> Keyless | None:
        host = self._hosts[name]
        if host.disk is None or host.kind == "damaged" or self._cause_on(host) == "unmounted":
            return None
        db = self._db(host)
        member_ids = frozenset(member.id for member in db.members).union(db.removed)
        return Keyless(
            AuthStore(db.auth_revision, {}, {}), False, frozenset(), host.disk.commit, member_ids, db.revision
        )

    def readable_wal(self, name: str) -> list[FakeStretch]:
        host = self._hosts[name]
        if host.kind == "damaged-wal":
            return []
        first = self._first_index(host.disk)
        entries = tuple(_entry(index, entry) for index, entry in enumerate(host.disk.log[first - 1 :], first))
        return [FakeStretch(entries, host.disk.commit)]

    def disk(self, name: str) -> Disk:
        """Return the data of a host whose database can be read."""
        host = self._hosts[name]
        assert host.is_reached, f"{name} is unreachable"
        if host.disk is None or host.kind == "damaged" or self._cause_on(host) == "unmounted":
            raise DataError(f"on {name}, there is no readable data")
        return host.disk

    def have_common_record(self, copy: str, revision: int, other: str) -> bool | None:
        theirs = self.disk(other).committed[: revision - 1]
        return self.disk(copy).committed[len(theirs) - 1 : len(theirs)] == theirs[-1:] if theirs else None

    def keys(self, facts: HostFacts, revision: int) -> KeyDigests | None:
        if not facts.api.is_healthy and facts.data is None and not facts.db_only_revision:
            raise DataError(f"on {facts.name}, there is no data")
        disk = self.disk(facts.name)
        if 0 < revision < self._db(self._hosts[facts.name]).compact_revision:
            return None
        writes = disk.writes if self._hosts[facts.name].is_readable else disk.committed
        if facts.api.is_healthy:
            writes = self.served(facts.name)
        writes = writes[: revision - 1] if revision else writes
        return KeyDigests(len(writes) + 1, {key.encode(): b"value" for key in writes})

    def served(self, name: str) -> tuple[str, ...]:
        assert self._hosts[name].leader, f"{name} was queried, but has no quorum"
        return self.disk(name).writes

    def hash(self, name: str, revision: int) -> Hash:
        return Hash(self.disk(name).cluster, crc32(" ".join(self.served(name)[: revision - 1]).encode()))

    def records(self, name: str, revision: int) -> dict[bytes, members._Record]:
        writes = self.served(name)[: revision - 1]
        return {key.encode(): members._Record(at, 1, "value", 0) for at, key in enumerate(writes, 2)}

    def _first_index(self, disk: Disk) -> int:
        return max(1, len(disk.log) - KEPT_ENTRIES) if "PURGED" in self._world.options else 1

    def _db(self, host: Host) -> Db:
        disk = host.disk
        revision = len(disk.committed) + 1
        return Db(
            page_size=4096, txid=9, consistent_index=disk.commit, term=None, revision=revision,
            compact_revision=revision - 1 if "COMPACTED" in self._world.options else 0,
            members=tuple(map(builders.db_member, _members(disk, host.address))), removed=tuple(peer.id for peer in disk.removed),
            learners=None, auth_enabled=False, alarms=tuple(Alarm(0xA0, kind) for kind in disk.alarms), size=DB_BYTES,
            auth_revision=len(disk.users) + 1,
        )  # fmt: skip


def _locate(remote: Remote, facts: HostFacts, reached) -> HostFacts:
    return with_move(facts, remote.host.address, {"localhost": ["127.0.0.1"]}, stalled=is_stalled(reached))


def _api(host: Host) -> Api:
    """Return a member's responses. It gives none unless it has had a leader since it started."""
    disk, leader = host.disk, host.leader
    if host.obstacle:
        return builders.DEAF
    if not host.is_running or not (leader or host.kind in ("current", "lagging", "learner", "diverged")):
        return builders.DEAF
    alarms = tuple(f"memberID:160 alarm:{kind} " for kind in disk.alarms)
    status = Status(
        disk.cluster, disk.member.id, "3.4.23", leader.disk.member.id if leader else 0, len(disk.committed) + 1,
        disk.last[0], disk.commit, DB_BYTES, disk.member.is_learner, alarms,
    )  # fmt: skip
    if leader is None or disk.member.is_learner:
        error = "etcdserver: rpc not supported for learner" if leader else "the member has no leader"
        return Api(None, status, linear=False, error=error)
    return Api(MemberList(disk.cluster, _members(disk, host.address)), status, linear=True, error="")


def _member(peer: Peer) -> Member:
    if peer.address == LOCALHOST:
        return Member(peer.id, "default", ("http://localhost:2380",), (), is_learner=False)
    return replace(builders.member(peer.address, learner=peer.is_learner), id=peer.id)


def _members(disk: Disk, address: int) -> tuple[Member, ...]:
    """Return the member list of the host at this address. A member has client URLs once it has announced them."""
    announced = {
        one.peer: address if one.peer.address == LOCALHOST else one.peer.address
        for one in disk.log
        if one.kind == "announce"
    }
    return tuple(
        replace(_member(peer), name=f"m{announced[peer]}", client_urls=(builders.client(announced[peer]),))
        if peer in announced
        else replace(_member(peer), client_urls=())
        for peer in disk.peers
    )


def _log(disk: Disk, entries: dict[int, Entry]) -> Log:
    first, (term, last) = min(entries), disk.last
    is_restored = bool(disk.snapshot) and first == 1
    snapshot = (first, entries[first].term) if first > 1 else (len(disk.peers), 1) if is_restored else (0, 0)
    changes = tuple(_change(at, one) for at, one in entries.items() if one.kind in ("add", "remove", "force-out"))
    return Log(
        node_id=disk.member.id, cluster_id=disk.cluster, term=term, vote=0, commit=disk.commit,
        commit_term=entries[disk.commit].term, first_index=first, last_index=last, last_term=term, torn=False,
        stale=False, snapshot_index=snapshot[0], snapshot_term=snapshot[1], conf_changes=changes, needs_more=False,
        end=LogEnd("", 0, 0, SEGMENT_BYTES), is_restored=is_restored, snapshots=frozenset({snapshot}),
        read_from=first if first > 1 else 0,
    )  # fmt: skip


def _change(index: int, entry: Entry) -> ConfChange:
    member = _member(entry.peer)
    if entry.kind != "add":
        return ConfChange(index, "remove", member.id, "", (), entry.term, forced=entry.kind == "force-out")
    return ConfChange(
        index, "add-learner" if member.is_learner else "add", member.id, member.name, member.peer_urls, entry.term
    )


def _unexpected(remote: Remote, what: object, *args: object, **options: object) -> None:
    raise AssertionError(f"The fake of {remote.name} does not know this read: {str(what)[-200:]}")


def _nothing_to_replay(*_: object) -> None:
    forbid_in_trial()
    raise SnapshotError(Problem("nothing-to-replay", "", "The fake hosts have no files to salvage."))
