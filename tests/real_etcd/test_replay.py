"""Replay the WAL of a real etcd in the sandbox, and compare the result with what that etcd served at the time."""

import base64
import os
import random
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Any, cast

import pytest

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import buckets_of
from requorum.etcd.storage.bolt_pages import HEAD, Bucket, newest_meta
from requorum.etcd.storage.bolt_reader import scan
from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.timeline import read_timeline
from requorum.etcd.storage.wal import sandbox_log
from requorum.etcd.storage.wal.log import Entry, LogReader
from requorum.etcd.storage.wal.segment import state_record
from requorum.etcd.versions import capabilities
from requorum.hosts.procedures.restore.salvage.sandbox import DIRECTORY, HostSandbox
from requorum.offline.backups.key_store import KeyValue
from requorum.offline.backups.snapshot_file import SnapshotError, open_store, read_file
from requorum.offline.salvage.advice import RECOVERY
from requorum.offline.salvage.sandbox import RESULT
from requorum.remote import Remote
from tests.ports import free_port
from tests.real_etcd.members import BUMP, compare, ctl, matches, put, restored, save
from tests.real_etcd.tail_cluster import Client, Cluster, Etcd, Member, b64
from tests.real_etcd.tail_host import LocalHost, facts_of
from tests.real_etcd.tail_load import Writer

FAST = ("--heartbeat-interval=10", "--election-timeout=100", "--snapshot-count=40")
SEEDS = int(os.environ.get("REQUORUM_EXAMPLES", "12"))


@dataclass(frozen=True)
class State:
    revision: int
    keys: list[KeyValue]
    leases: dict[int, int]
    """The TTL with which each lease was granted."""


class RecordingWriter(Writer):
    """Remembers the leases that it has granted."""

    def __init__(self, rng: random.Random) -> None:
        super().__init__(rng)
        self._granted: dict[str, int] = {}

    def write(self, client: Client) -> State:
        """Send some requests, and return the state at the last moment of the resulting revision."""
        for _ in range(self._rng.randrange(20, 60)):
            with suppress(ValueError):  # a request that etcd refuses is often in the WAL too
                self.one(client)
        reply = client.call("kv/range", key=b64(b"\0"), range_end=b64(b"\0"))
        revision = int(reply["header"]["revision"])
        client.call("kv/put", key=b64(b"next"))
        if self._rng.random() < 0.5:
            client.call("kv/compaction", revision=str(revision + 1))
        leases = {int(lease): self._granted[lease] for lease in self._leases}
        return State(revision, [key_value(one) for one in reply.get("kvs", [])], leases)

    def _grant(self, client: Client) -> dict[str, Any]:
        reply = client.call("lease/grant", TTL=str(self._rng.randrange(600, 9000)))
        self._leases.append(reply["ID"])
        self._granted[reply["ID"]] = int(reply["TTL"])
        return reply

    def _operation(self, depth: int) -> dict[str, Any]:
        # Before 3.7, a read at a compacted revision fails its transaction only on the member that the client asked.
        operation = super()._operation(depth)
        operation.get("request_range", {}).pop("revision", None)
        return operation


def key_value(one: dict[str, str]) -> KeyValue:
    created, changed, version, lease = (
        int(one.get(name, 0)) for name in ("create_revision", "mod_revision", "version", "lease")
    )
    return KeyValue(
        base64.b64decode(one["key"]), created, changed, version, base64.b64decode(one.get("value", "")), lease
    )


def state_of(snapshot: Snapshot) -> State:
    image = Path(snapshot.local_path).read_bytes()
    meta = newest_meta(image[:HEAD])
    bucket = buckets_of(list(scan(image, meta, Bucket(meta.root, None))))[b"lease"]
    leases = [parse(value) for _, _, value in scan(image, meta, bucket)]
    with open_store(snapshot) as store:
        return State(snapshot.revision, list(store.between()), {one.number(1): one.number(2) for one in leases})


def stop_and_read_wal(member: Member) -> list[Entry]:
    assert member.process
    member.process.terminate()
    member.process.wait(60)
    segments = [(path.name, path.read_bytes()) for path in member.data.glob("member/wal/*.wal")]
    return list(LogReader(0).read(segments)[1])


def replayed(
    etcd: Etcd,
    folder: Path,
    base: Snapshot | None,
    entries: list[Entry],
    revision: int,
    error: int = 0,
    wrote: str = "",
) -> Snapshot:
    """Replay up to a revision. `error` is added to the predicted number of keys."""
    timeline = read_timeline(Path(base.local_path).read_bytes() if base else None, entries, etcd.version)
    wanted = [one for one in entries if one.index <= timeline.index_at(revision)]
    facts, utility = facts_of(folder), etcd.version if (etcd.folder / "etcdutl").exists() else ""
    facts = replace(facts, machine=replace(facts.machine, etcd_version=etcd.version, etcdutl_version=utility))
    host, backups = cast(Remote, LocalHost(etcd)), folder / "new parent/backups"
    existed = backups.exists()
    try:
        keys = timeline.keys_at(revision) + error
        sandbox = HostSandbox(host, facts, PurePosixPath(backups), RECOVERY, wrote)
        return sandbox.replay(base, wanted, revision, folder, keys)
    finally:
        assert not any(backups.iterdir()) if existed else not backups.parent.exists()


@pytest.fixture
def folder() -> Iterator[Path]:
    """A directory that is removed at once, because each etcd allocates 128 MB."""
    with tempfile.TemporaryDirectory() as name:
        yield Path(name)


@pytest.mark.parametrize("number", range(SEEDS))
def test_random_writes_are_replayed_to_each_revision(etcds: list[Etcd], seed: str, number: int, folder: Path) -> None:
    etcd, rng = etcds[number % len(etcds)], random.Random(f"{seed}-{number}")
    with Cluster.of(etcd, folder / "source", 1, *FAST) as cluster:
        [member] = cluster.members
        writer, client = RecordingWriter(rng), member.client(30)
        writer.write(client)
        snapshot = save(member, folder / "snapshot.db")
        states = [writer.write(client)]
        member.copy_database(folder / "db")
        states += [writer.write(client), writer.write(client)]
        entries = stop_and_read_wal(member)
    bases = [*rng.sample([None, snapshot], 2)]
    bases.insert(rng.choice((1, 2)), read_file(folder / "db", "db"))
    for base, state in zip(bases, states, strict=True):
        result = replayed(etcd, folder, base, entries, state.revision)
        assert state_of(result) == state, f"etcd {etcd.version}, base {base and base.label}"
        assert result.member_ids == snapshot.member_ids
    bump = rng.choice((0, BUMP)) if capabilities(etcd.version).bumps_revision else 0
    with restored(etcd, result, folder / "restored", bump) as member:
        assert compare(result, member, bump)[0] == matches(result)


def test_a_host_with_an_older_etcd_does_not_replay(etcds: list[Etcd], folder: Path) -> None:
    with pytest.raises(SnapshotError) as raised:
        replayed(etcds[0], folder, None, [Entry(1, 1, 0, b"\x22\x03\x0a\x01k")], 2, wrote="3.99")
    assert raised.value.problem.code == "snapshot-too-new"
    assert "etcd 3.99" in raised.value.problem.remedy


def test_writes_that_an_alarm_or_a_permission_refused_stay_refused(etcds: list[Etcd], folder: Path) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, folder / "source", 1, *FAST) as cluster:
            [member] = cluster.members
            member.client(30).call("maintenance/alarm", action="ACTIVATE", memberID="7", alarm="NOSPACE")
            with_alarm = save(member, folder / "alarm.db")
            with pytest.raises(ValueError, match="space exceeded"):
                put(member, {b"no space": b"x"})
            for words in (
                "alarm disarm", "user add root:secret", "role add root", "user grant-role root root", "user add app:secret",
                "role add app", "role grant-permission app readwrite allowed", "user grant-role app app", "auth enable",
                f"--user=root:secret snapshot save {folder}/auth.db",
            ):  # fmt: skip
                ctl(member, *words.split())
            with pytest.raises(subprocess.CalledProcessError):
                ctl(member, "--user=app:secret", "put", "denied", "x")
            ctl(member, "--user=app:secret", "put", "allowed", "x")
            ctl(member, "--user=root:secret", "member", "add", "second", f"--peer-urls=http://127.0.0.1:{free_port()}")
            entries = stop_and_read_wal(member)
        for base in (None, with_alarm, read_file(folder / "auth.db", "auth.db")):
            result = replayed(etcd, folder, base, entries, 2)
            assert (result.auth_enabled, [one.key for one in state_of(result).keys]) == (True, [b"allowed"])


def test_a_wal_that_ends_under_the_corrupt_alarm_is_replayed(etcds: list[Etcd], folder: Path) -> None:
    for etcd in (one for one in etcds if one.supports_hash):
        with Cluster.of(etcd, folder / "source", 1, *FAST) as cluster:
            [member] = cluster.members
            put(member, {b"kept": b"x"})
            member.client(30).call("maintenance/alarm", action="ACTIVATE", memberID="7", alarm="CORRUPT")
            with pytest.raises(ValueError, match="corrupt cluster"):
                put(member, {b"refused": b"x"})
            entries = stop_and_read_wal(member)
        assert [one.key for one in state_of(replayed(etcd, folder, None, entries, 2)).keys] == [b"kept"]


def short_lease(etcd: Etcd, folder: Path) -> tuple[Snapshot, list[Entry]]:
    """Return a base with a key whose lease has a TTL of one second, and the WAL from which it was replayed."""
    with Cluster.of(etcd, folder / "source", 1, *FAST) as cluster:
        [member] = cluster.members
        member.client(30).call("lease/grant", TTL="127", ID="7")
        put(member, {b"leased": b"x"}, lease="7")
        put(member, {b"later": b"x"})
        # The TTL is shortened in the WAL, so that the lease cannot expire in the source.
        entries = [
            replace(one, data=one.data.replace(b"\x08\x7f\x10\x07", b"\x08\x01\x10\x07"))
            for one in stop_and_read_wal(member)
        ]
    base = replayed(etcd, folder, None, entries, 2)
    return replace(base, local_path=str(shutil.move(base.local_path, folder / "base.db"))), entries


def test_a_replay_that_stalls_expires_no_lease_and_is_refused(
    etcds: list[Etcd], folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    etcd = etcds[0]  # before 3.5, the base still lists the sandbox that made it
    base, _ = short_lease(etcd, folder)
    assert state_of(base).leases == {7: 1}
    # The entry that stops etcd is left uncommitted, and etcd is killed long after the TTL.
    monkeypatch.setattr(
        sandbox_log, "state_record", lambda term, vote, commit, crc: state_record(term, vote, commit - 1, crc)
    )
    programs = folder / "programs"
    programs.mkdir()
    for path in etcd.folder.glob("etcd?tl"):
        (programs / path.name).symlink_to(path)
    (programs / "etcd").write_text(f'#!/bin/sh\ntimeout -s KILL 6 {etcd.folder}/etcd "$@"\nexit 0\n', encoding="utf-8")
    (programs / "etcd").chmod(0o755)
    with pytest.raises(SnapshotError, match="etcd stopped before the last entry"):
        replayed(Etcd(programs), folder, base, [], 2)
    assert state_of(read_file(folder / RESULT, RESULT)) == state_of(base)


def test_a_wrong_prediction_is_refused_and_leftovers_are_removed(etcds: list[Etcd], folder: Path) -> None:
    _, entries = short_lease(etcds[-1], folder)
    (folder / "new parent/backups" / DIRECTORY / "sandbox/data").mkdir(parents=True)
    with pytest.raises(SnapshotError, match="with 2 keys, but Requorum had predicted revision 3 with 3 keys"):
        replayed(etcds[-1], folder, None, entries, 3, error=1)
