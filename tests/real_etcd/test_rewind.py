"""The history inside a database. Real etcd says what each revision had."""

import random
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum import cli
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.timeline import read_timeline
from requorum.offline.backups.snapshot_file import read_file
from requorum.offline.salvage.rewind import LEASE_SECONDS, NOT_REWOUND
from requorum.plugin.output.history import describe_history
from tests.real_etcd.copies import stop_and_copy
from tests.real_etcd.members import ctl, everything, put, restored, save
from tests.real_etcd.tail_cluster import Cluster, Etcd, b64
from tests.real_etcd.tail_load import Writer
from tests.unit.builders import DEAF
from tests.unit.hosts.procedures.restore.fake_hosts import FakeHosts

ENDED = 7
"""The lease of the keys below /session/."""


@dataclass
class Recorded:
    etcd: Etcd
    folder: Path
    """Has the member's files in `m0`."""
    snapshot: Snapshot
    keys: dict[int, list[dict]]
    """What etcd served at each revision that is not compacted."""
    revoked: int
    deleted: int
    """The revisions that removed /session/ and /app/."""


@pytest.fixture(scope="module")
def recorded(etcds: list[Etcd], seed: str, tmp_path_factory: pytest.TempPathFactory) -> list[Recorded]:
    found = []
    for etcd in etcds:
        folder = tmp_path_factory.mktemp("rewind")
        with Cluster.of(etcd, folder / "cluster", 1) as cluster:
            [member] = cluster.members
            writer, client = Writer(random.Random(seed)), member.client(30)
            writer._compact = writer._grant
            for count in range(200):
                with suppress(ValueError):
                    writer.one(client)
                if count == 60:  # A compaction at a deletion leaves no record of that revision.
                    first = put(member, {b"gone": b"x"}) + 1
                    ctl(member, "del", "gone")
                    ctl(member, "compact", "--physical", str(first))
            client.call("lease/grant", TTL="3600", ID=str(ENDED))
            put(member, {b"/session/a": b"x", b"/session/b": b"x"}, lease=str(ENDED))
            revoked = put(member, {b"/app/a": b"x", b"/app/b": b"x"}) + 1
            client.call("kv/lease/revoke", ID=str(ENDED))
            ctl(member, "del", "--prefix", "/app/")
            last = put(member, {b"later": b"x"})
            keys = {revision: everything(member, revision).get("kvs", []) for revision in range(first, last + 1)}
            found.append(Recorded(etcd, folder, save(member, folder / "lone.db"), keys, revoked, revoked + 1))
            stop_and_copy(member, folder / "m0")
    return found


def hosts_of(recorded: list[Recorded], folder: Path) -> Iterator[tuple[Recorded, FakeHosts]]:
    for one in recorded:
        shutil.copytree(one.folder / "m0", folder / one.etcd.version / "m0")
        yield one, FakeHosts(folder / one.etcd.version, version=one.etcd.version)


def test_the_timeline_has_what_etcd_served(recorded: list[Recorded]) -> None:
    for one in recorded:
        timeline = read_timeline(Path(one.snapshot.local_path).read_bytes(), (), with_past=True)
        assert (timeline.first_revision, timeline.last_revision) == (min(one.keys), max(one.keys))
        deletions = {found.revision: found for found in timeline.deletions}
        for revision, keys in one.keys.items():
            assert timeline.keys_at(revision) == len(keys)
            before, after = ({kv["key"] for kv in some} for some in (one.keys.get(revision - 1, ()), keys))
            listed = set(map(b64, deletions[revision].keys)) if revision in deletions else set()
            assert listed & before - after == before - after
            assert all(kv["mod_revision"] == str(revision) for kv in keys if kv["key"] in listed)
        assert (deletions[one.revoked].by_lease, deletions[one.deleted].by_lease) == (True, False)


def test_a_lone_snapshot_is_salvaged_at_any_revision(
    recorded: list[Recorded], seed: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", "")  # No etcd is needed.
    for one in recorded:
        assert cli.main(["history", one.snapshot.local_path, "--prefix", "/session/"]) == 0
        text = capfd.readouterr().out
        assert f"at revision {one.revoked}, probably when a lease ended" in text
        [printed] = re.findall(r"requorum (salvage .*)", text)
        assert f"--to-revision {one.revoked - 1} " in printed
        for revision in (min(one.keys), random.Random(seed).choice(list(one.keys)[1:-5]), one.revoked - 1):
            assert cli.main(shlex.split(re.sub(r"(?<=--to-revision )\d+", str(revision), printed))) == 0
            assert f"revisions {revision + 1} to {max(one.keys)} are discarded" in capfd.readouterr().out
            result = read_file(Path("salvaged.db").rename(f"{one.etcd.version}-{revision}.db"), "result")
            with restored(one.etcd, result, Path(f"{result.local_path}.restored")) as member:
                served = everything(member)
                assert (int(served["header"]["revision"]), served.get("kvs", [])) == (revision, one.keys[revision])
                if revision == one.revoked - 1:
                    lease = member.client(30).call("kv/lease/timetolive", ID=str(ENDED), keys=True)
                    assert (int(lease["grantedTTL"]), len(lease["keys"])) == (LEASE_SECONDS, 2)
                assert put(member, {b"new": b"x"}) == revision + 1
        assert cli.main(["salvage", one.snapshot.local_path, "-o", "x", "--to-revision", str(min(one.keys) - 1)]) == 6
        assert f"Revisions {min(one.keys)} to {max(one.keys)} can be reached" in capfd.readouterr().err


def test_a_cluster_uses_the_past_only_if_no_wal_leads_there(recorded: list[Recorded], tmp_path: Path) -> None:
    for one, hosts in hosts_of(recorded[-1:], tmp_path):
        target = one.deleted - 1
        assert hosts.choose(target).base is None
        shutil.rmtree(hosts.root / "m0/member/wal")
        for given in (None, one.snapshot):
            with hosts.sources(given) as sources:
                assert f"--to-revision {target} " in describe_history(sources.reachable(), b"/app/", 10)
                chosen = sources.write_base(sources.choose(target))
                assert (chosen.base.revision, chosen.base.key_count) == (target, len(one.keys[target]))
                assert NOT_REWOUND in chosen.notes
                assert chosen.base.consistent_index == 0  # Otherwise a WAL might seem to continue it.
            assert hosts.refusal(min(one.keys) - 1, given).code == "revision-unreachable"


def test_a_serving_member_sends_its_past(
    recorded: list[Recorded], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for one in recorded:
        target, root = one.deleted - 1, tmp_path / one.etcd.version
        hosts = FakeHosts(root, version=one.etcd.version, api=replace(DEAF, linear=True))
        monkeypatch.setenv("PATH", one.etcd.path)
        with restored(one.etcd, one.snapshot, root / "restored") as member:  # Its WAL lacks all of these revisions.
            (root / "m0").symlink_to(member.data)
            monkeypatch.setenv("etcd_client_urls", f"http://127.0.0.1:{member.client_port}")
            with hosts.sources() as sources:
                assert f"--undelete /app/ --from-revision {target}" in describe_history(sources.reachable(), b"", 99)
                chosen = sources.write_base(sources.choose(target))
                assert (chosen.base.revision, chosen.base.key_count) == (target, len(one.keys[target]))
                assert "still accepts writes" in str(chosen.losses)
            with monkeypatch.context() as broken:
                broken.setenv("etcdctl_path", "false")
                assert "did not send a complete snapshot" in hosts.refusal(target).summary
