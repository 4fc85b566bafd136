"""Take a backup of a lab, lose every member, and judge the restored cluster with the lab's own client."""

import json
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from lab import Lab, checksums, wait, writer
from lab.client import KeyValue
from lab.parallel import in_parallel
from lab.spec import Host
from requorum.etcd.storage.backend import read_image
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import (
    HANGS,
    PROJECT,
    Done,
    assert_cluster_complete,
    assert_outcome,
    chance,
    environment,
    left_behind,
    run,
    written,
)

KEYS = b"/rehearsal/"
"""The prefix of the keys that are compared. On masters, the fakes of OpenShift keep writing other keys."""
LATE_KEY = b"/rehearsal/after-the-snapshot"

MOVED_ASIDE = "openshift-backup-requorum-*/*"


@dataclass(frozen=True, slots=True)
class Original:
    """A cluster as it was when the snapshot was taken."""

    keys: dict[bytes, KeyValue]
    ids: frozenset[int]
    """The IDs of the cluster and of its members."""


def keys_of(lab: Lab, host: Host) -> dict[bytes, KeyValue]:
    """Return a member's keys below KEYS."""
    return {key: value for key, value in writer.read_all(lab, host).items() if key.startswith(KEYS)}


def ids_of(lab: Lab, hosts: Sequence[Host], *login: str) -> frozenset[int]:
    """Return the cluster ID and the member IDs that these hosts report. They must be members of one cluster."""
    printed = in_parallel(lambda host: lab.etcdctl(host, *login, "endpoint", "status", "-w", "json").stdout, hosts)
    headers = [json.loads(text)[0]["Status"]["header"] for text in printed]
    assert len({header["cluster_id"] for header in headers}) == 1, headers
    return frozenset(header[name] for header in headers for name in ("cluster_id", "member_id"))


def fill(lab: Lab) -> Original:
    """Write 50 keys, overwrite one and delete one, and add a binary key. Return the result."""
    written(lab, 50)
    first = lab.hosts[0]
    lab.etcdctl(first, "del /rehearsal/000007")
    put(lab, first, KEYS + b"000003", b"overwritten")
    put(lab, first, KEYS + b"\xff\x00\n", bytes(range(256)))
    assert writer.differences(lab) == []
    original = Original(keys_of(lab, first), ids_of(lab, lab.hosts))
    assert len(original.keys) == 50
    return original


def put(lab: Lab, host: Host, key: bytes, value: bytes) -> int:
    """Write one key and return its revision."""
    client = lab.client(host)
    try:
        return client.put(key, value)
    finally:
        client.close()


def back_up(lab: Lab, to: Path, *, inventory: Path | None = None, beside: Mapping[str, str] | None = None) -> Path:
    """Run `requorum backup`, and return the directory of the new backup."""
    done = subprocess.run(
        [sys.executable, "-m", "requorum", "backup", "-i", str(inventory or lab.inventory_path), "--to", str(to)],
        cwd=PROJECT,
        env=environment() | dict(beside or {}),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        timeout=HANGS,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    [manifest] = to.glob("*/manifest.json")
    return manifest.parent


def corrupt(lab: Lab, hosts: Iterable[Host]) -> None:
    """Cut the power of all hosts. Overwrite the start of the database on `hosts`, and boot only those."""
    lab.power_off(*lab.hosts)
    damaged = list(hosts)
    for host in damaged:
        with (lab.data_directory(host) / "member/snap/db").open("r+b") as database:
            database.write(chance("database", host.short).randbytes(8 * 4096))
    lab.boot(*damaged)


def erase(lab: Lab, hosts: Sequence[Host]) -> None:
    """Stop etcd and empty its data directory on these hosts."""
    lab.break_hosts(hosts, "stopped")
    in_parallel(lambda host: lab.run(host, f"find {lab.record.spec.data_dir_of(host)} -mindepth 1 -delete"), hosts)


def data_files(lab: Lab, directory: str = ".") -> list[str]:
    """Return, for each host, the hashes of the database and the WAL in `member` below a part of the data directory.

    If `directory` is a pattern, its newest match counts, because an earlier recovery may have left another.
    """
    script = f'cd "$(ls -dt {directory}/member/.. | head -n 1)" && sha256sum member/{{snap/db,wal/*.wal}} | cut -c-64'
    found = in_parallel(
        lambda host: lab.run(host, f"cd {lab.record.spec.data_dir_of(host)} && {script}").stdout, lab.hosts
    )
    assert all(len(hashes.split()) >= 2 for hashes in found), found
    return found


def assert_databases_list_only_members(lab: Lab) -> None:
    """Assert that each database lists the cluster's members, and no others. etcd 3.6 loads them from there."""
    for host in lab.hosts:
        lab.etcdctl(host, "snapshot", "save", "/root/members.db")
        snapshot = lab.path_on(host, "/root/members.db")
        db = read_image(snapshot.read_bytes())
        snapshot.unlink()
        listed = json.loads(lab.etcdctl(host, "member", "list", "-w", "json").stdout)["members"]
        assert {member.id for member in db.members} == {member["ID"] for member in listed}, host.name
        assert db.removed == (), host.name


def kill_after(lab: Lab, change: str, *arguments: str) -> None:
    """Kill a run after the first change that matches this expression (see `At.change`)."""
    kill(lab, *arguments, after=At(change=change))


def run_unchanged(lab: Lab, *arguments: str, inventory: Path | None = None) -> Done:
    """Run the runbook, and assert that it changes no file, process or member."""
    before = lab.checksums()
    done = run(lab, *arguments, inventory=inventory, is_watched=False)
    assert checksums.changes(before, lab.checksums()) == [], done.output
    assert done.summary["changes_made"] == 0, done.output
    return done


def assert_refused(done: Done, *problems: str, verdict: str) -> None:
    """Assert that a run was refused with exit code 6, and has recorded these problem codes."""
    assert_outcome(done, exit=6, outcome="refused", verdict=verdict, problems=problems)


def assert_succeeded(done: Done) -> None:
    """Assert that a run reports a finished restore."""
    assert done.exit == 0, done.output
    assert "Traceback" not in done.output, done.output
    assert (done.summary["class"], done.summary["verdict"]) == ("recovered", "restore"), done.output


def assert_restored(lab: Lab, original: Original, hosts: Sequence[Host] | None = None) -> None:
    """Assert that the hosts form one new cluster, in which every member has exactly the snapshot's keys and revisions.

    Each member must also accept a write.
    """
    members = list(hosts or lab.hosts)
    assert_cluster_complete(lab, [], members)
    for host in members:
        assert keys_of(lab, host) == original.keys, host.name
    assert ids_of(lab, members) & original.ids == set()
    for host in members:
        put(lab, host, b"/written-through/" + host.short.encode(), b"accepted")
    wait.until(lambda: not writer.differences(lab, members), "every member has the new writes", within=15)
    if hosts is None:
        assert left_behind(lab) == []
        for host in members:
            staging = f"find {lab.record.spec.data_dir_of(host)} -maxdepth 1 -name '*-restore-*'"
            assert lab.run(host, staging).stdout == "", host.name
