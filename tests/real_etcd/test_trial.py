"""The trial of step 41 on real etcd: it needs no copy of the database, and fails if an entry does not take effect."""

import shutil
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.expected_state import Prediction
from requorum.etcd.storage.wal.segment import state_record
from requorum.hosts.changes import sandbox
from requorum.hosts.changes.wal import VerifyOnCopy
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.operations.etcd import commit_wal
from requorum.hosts.storage import member_data as fetch
from requorum.run.change import ChangeFailedError
from tests.real_etcd.tail_cluster import Cluster, Etcd, b64, until
from tests.real_etcd.tail_host import LocalHost, facts_of, read
from tests.real_etcd.tail_images import commit_below

ODD = (b"\0", b'-a "b"\t\\\n', b"\xff\0\xfe")
LEASE = "77"


def image(etcd: Etcd, folder: Path, last: str) -> Path:
    """Return a member's data whose tail depends on keys in its database, and ends with the request `last`."""
    data, old = folder / "data", folder / "db"
    with Cluster.of(etcd, folder / "cluster", 1) as cluster:
        [member] = cluster.members
        call = member.client(30).call
        call("lease/grant", ID=LEASE, TTL="9000")
        call("kv/put", key=b64(b"leased"), lease=LEASE)
        for key in (*ODD, b"range/1", b"range/2", b"changed"):
            revision = int(call("kv/put", key=b64(key), value=b64(key))["header"]["revision"])

        def is_saved() -> bool:
            member.copy_database(old)
            return read_image(old.read_bytes()).revision == revision

        until("the database to be committed", is_saved)
        compares = [{"key": b64(key), "target": "VALUE", "value": b64(key)} for key in ODD]
        compares += [{"key": b64(key), "target": "VERSION", "version": "1"} for key in ODD]
        if not etcd.version.startswith("3.2."):  # it cannot compare leases
            compares.append({"key": b64(b"leased"), "target": "LEASE", "lease": LEASE})
        put, delete = {"request_put": {"key": b64(b"changed")}}, {"request_delete_range": {"key": b64(b"leased")}}
        assert call("kv/txn", compare=compares, success=[put], failure=[delete])["succeeded"]
        if last == "put":
            call("kv/put", key=b64(b"changed"), lease=LEASE)
        elif last == "delete":
            call("kv/deleterange", key=b64(b"range/"), range_end=b64(b"range0"))
        elif last == "revoke":
            call("kv/lease/revoke", ID=LEASE)
        elif last == "refused":
            call("maintenance/alarm", action="ACTIVATE", memberID="1", alarm="CORRUPT")
            until("the alarm to be saved", lambda: member.copy_database(old) or read_image(old.read_bytes()).alarms)
            key = {"key": b64(b"changed")}
            refused = {"put": key, "deleterange": key, "txn": {"success": [put]}, "lease/revoke": {"ID": LEASE}}
            for path, body in refused.items():
                with pytest.raises(ValueError, match="corrupt cluster"):
                    call(f"kv/{path}", **body)
        else:
            call("kv/compaction", revision=str(revision + 1))
            call("kv/put", key=b64(b"new"))
        member.wait_for_wal()
        cluster.kill()
        shutil.copytree(member.data, data, ignore=shutil.ignore_patterns("*.tmp"))
    shutil.copy(old, data / "member/snap/db")
    commit_below(data, (read_image(old.read_bytes()).consistent_index or 0) + 1)
    return data


def trials(etcd: Etcd, data: Path) -> tuple[VerifyOnCopy, VerifyOnCopy]:
    """Return the trial, and one with a wrong record, which leaves the last entry uncommitted."""
    host, facts = LocalHost(etcd), facts_of(data)
    facts = replace(facts, machine=replace(facts.machine, etcd_version=etcd.version))
    found = read(host, facts)
    assert found.log, found.error
    proof = fetch.compute_expected_state(host, facts, found, found.last_keepable_index)  # type: ignore[arg-type]
    paths = BackupPaths(PurePosixPath(f"{data}.backup"), "r1", None)
    trial = commit_wal(facts, found, paths, whole=True, proof=proof)[0]
    assert isinstance(trial, VerifyOnCopy)
    record = state_record(found.log.term, found.log.vote, found.log.last_index - 1, found.log.end.crc)
    return trial, replace(trial, append=replace(trial.append, record=record))


@pytest.mark.parametrize("last", ["revoke", "put", "delete"])
def test_a_dropped_entry_is_found_without_the_database(
    etcds: list[Etcd], last: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(fetch, "fetch_database")
    for etcd in etcds:
        right, wrong = trials(etcd, image(etcd, tmp_path / etcd.version, last))
        assert right.do(LocalHost(etcd))
        with pytest.raises(ChangeFailedError, match="keys differ from the prediction"):
            wrong.do(LocalHost(etcd))


def test_writes_under_the_corrupt_alarm_stay_refused(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in (one for one in etcds if one.supports_hash):
        trial, _ = trials(etcd, image(etcd, tmp_path / etcd.version, "refused"))
        assert trial.do(LocalHost(etcd))


def test_after_a_compaction_every_key_is_compared_in_pages(
    etcds: list[Etcd], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    one_by_one = sandbox.ALL_KEYS.replace(f"--limit={sandbox.PAGE}", "--limit=1")
    monkeypatch.setattr(sandbox, "ALL_KEYS", one_by_one)
    for etcd in etcds:
        right, wrong = trials(etcd, image(etcd, tmp_path / etcd.version, "compact"))
        assert isinstance(right.prediction, Prediction)
        assert right.do(LocalHost(etcd))
        with pytest.raises(ChangeFailedError, match="keys differ from the prediction"):
            wrong.do(LocalHost(etcd))
