"""The S3 store against a real server."""

import errno
import os
import subprocess
import sys
import tracemalloc
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from requorum.common.parsing.backup_names import MANIFEST, SNAPSHOT
from requorum.common.parsing.location import S3Url
from requorum.offline.backups.catalog import open_backups, open_folder, prune
from requorum.offline.backups.format import Backup, Manifest, read_backup
from requorum.offline.backups.plain_copy import copy_from_backup
from requorum.offline.backups.retention import Retention
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.backups.stores import base, s3
from requorum.offline.backups.stores.base import StoreError
from requorum.offline.backups.stores.s3_client import S3Client
from requorum.remote.control_lock import LockedError
from requorum.run.snapshots.search import search_bucket
from tests.unit.hosts.procedures.backup.backup_world import World, world
from tests.unit.offline.backups.stored_backups import codes, inventory

__all__ = ["world"]

UPLOADER = """
import sys
from requorum.offline.backups.catalog import open_backups
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.run.snapshots.search import search_bucket
from requorum.offline.backups.plain_copy import copy_from_backup
from requorum.common.parsing.location import parse_location
with open_backups(parse_location(sys.argv[1]), "prod").begin() as new:
    with new.create("a-config.tar.gz") as file:
        file.write(b"a")
    with new.create("snapshot.db") as file:
        file.write(bytes(17 << 20))
        print("uploading", flush=True)
        input()
"""


def save(url: S3Url, blocks: int = 1) -> Backup:
    store = open_backups(url, "prod")
    with store.locked(), store.begin() as new:
        with new.create(SNAPSHOT) as file:
            for _ in range(blocks):
                file.write(os.urandom(1_000_000))
        manifest = Manifest("prod", "c1", new.taken_at, "a", "3.5.16", 100, 7, new.files, continues_since="first")
        return new.publish(manifest)


def uploads(url: S3Url) -> list[dict]:
    return [one for page in S3Client(url).pages("list_multipart_uploads", url) for one in page.get("Uploads", ())]


def owners(url: S3Url) -> set[S3Url]:
    """Return the entries of a prefix that have objects."""
    keys = [one["Key"] for page in S3Client(url).pages("list_objects_v2", url) for one in page.get("Contents", ())]
    return {url / key.removeprefix(url.prefix).partition("/")[0] for key in keys}


def test_a_large_file_passes_in_bounded_memory(s3_url: S3Url) -> None:
    tracemalloc.start()
    try:
        backup = save(s3_url, 300)
        assert backup.damage() == []
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 130 << 20
    assert read_backup(open_folder(backup.location)) == backup


def test_monthly_backups_outlast_their_successors(s3_url: S3Url, monkeypatch: pytest.MonkeyPatch) -> None:
    def back_up_on(month: int, day: int) -> list[str]:
        now = datetime(2021, month, day, tzinfo=UTC)
        monkeypatch.setattr(base, "datetime", SimpleNamespace(now=lambda _: now))
        store = open_backups(s3_url, "prod")
        assert prune(store, save(s3_url), Retention(monthly=2)).warnings == []
        return [f"{backup.manifest.taken_at:%m-%d}" for backup in store.backups()]

    back_up_on(1, 31)
    back_up_on(2, 1)
    assert back_up_on(2, 2) == ["02-02", "01-31"]
    assert back_up_on(3, 1) == ["03-01", "02-02"]


def test_keep_and_the_check_page_and_the_check_reads_only_manifests(
    s3_url: S3Url, monkeypatch: pytest.MonkeyPatch
) -> None:
    pages, read, opened = S3Client.pages, s3.S3Folder.open, set()
    monkeypatch.setattr(S3Client, "pages", lambda *a, **k: pages(*a, **k, PaginationConfig={"PageSize": 2}))
    monkeypatch.setattr(s3.S3Folder, "open", lambda self, name: opened.add(name) or read(self, name))
    client, foreign = S3Client(s3_url), s3_url / "prod-20990101T000000Z"
    client.call("put_object", foreign / SNAPSHOT, Body=b"not ours")
    oldest, old, new = (save(s3_url) for _ in range(3))
    assert prune(open_backups(s3_url, "prod"), new, Retention(2)).removed == [oldest.location]
    assert owners(s3_url) == {old.location, new.location, foreign}
    opened.clear()
    assert codes(inventory(to=s3_url)) == []
    client.call("put_object", new.location / SNAPSHOT, Body=b"truncated")
    assert codes(inventory(to=s3_url)) == ["backup-unusable"]
    assert opened == {MANIFEST}


@pytest.mark.parametrize("is_elsewhere", [False, True])
def test_only_a_killed_upload_is_removed(s3_url: S3Url, monkeypatch: pytest.MonkeyPatch, is_elsewhere: bool) -> None:
    complete = [save(s3_url)]
    command = [sys.executable, "-c", UPLOADER, str(s3_url)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"uploading\n"
        if is_elsewhere:
            monkeypatch.setattr(s3, "_process_scope", lambda: "another machine")
            complete.insert(0, save(s3_url))
            monkeypatch.setattr(s3, "ABANDONED_AFTER", timedelta(0))
        else:
            with pytest.raises(LockedError, match=str(process.pid)):
                save(s3_url)
        process.kill()
    assert (open_backups(s3_url, "prod").backups(), len(uploads(s3_url))) == (complete, 1)
    complete.append(save(s3_url))
    assert (owners(s3_url), uploads(s3_url)) == ({one.location for one in complete}, [])


def test_an_interrupted_backup_leaves_nothing(s3_url: S3Url) -> None:
    def interrupt() -> None:
        with open_backups(s3_url, "prod").begin() as new, new.create(SNAPSHOT) as file:
            file.write(bytes(17 << 20))
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        interrupt()
    assert (owners(s3_url), uploads(s3_url)) == (set(), [])


def test_backups_need_no_right_to_delete(s3_url: S3Url, monkeypatch: pytest.MonkeyPatch) -> None:
    call = S3Client.call

    def fake_denial(self: S3Client, operation: str, *args: object, **kwargs: object) -> object:
        if operation == "delete_object":
            raise StoreError(s3_url, "denied", "", errno.EACCES)
        return call(self, operation, *args, **kwargs)

    monkeypatch.setattr(s3, "_process_scope", lambda: "")
    monkeypatch.setattr(s3, "ABANDONED_AFTER", timedelta(0))
    monkeypatch.setattr(S3Client, "call", fake_denial)
    old, new = save(s3_url), save(s3_url)
    with pytest.raises(StoreError, match="denied"):
        prune(open_backups(s3_url, "prod"), new, Retention(1))
    monkeypatch.setattr(S3Client, "call", call)
    last = save(s3_url)
    assert open_folder(s3_url).names() == [one.location.name for one in (old, new, last)]
    assert old.damage() == []


@pytest.mark.parametrize(("number", "count"), [(errno.EACCES, 1), (None, 3)])
def test_an_unreadable_manifest_stops_no_backup(
    s3_url: S3Url, world: World, monkeypatch: pytest.MonkeyPatch, capsys, number: int | None, count: int
) -> None:
    """The backups before it stay, and `--keep` still removes those after it."""
    for _ in range(count):
        assert world.back_up("--to", str(s3_url)) == 0
    kept, call = open_folder(s3_url).names()[:2], S3Client.call
    manifest = s3_url / kept[-1] / MANIFEST

    def fake_failure(self: S3Client, operation: str, url: S3Url, *args: object, **kwargs: object) -> object:
        if (operation, url) == ("get_object", manifest):
            raise StoreError(url, "its key is disabled", "", number)
        return call(self, operation, url, *args, **kwargs)

    monkeypatch.setattr(S3Client, "call", fake_failure)
    assert world.back_up("--to", str(s3_url), "--keep", "1") == 0
    assert f"{manifest} cannot be read: its key is disabled" in " ".join(capsys.readouterr().err.split())
    newest = open_backups(s3_url, "prod").backups()[0]
    assert owners(s3_url) == {*(s3_url / name for name in kept), newest.location}
    assert newest.manifest.uncompared == (tuple(kept) if count == 1 else ())


def test_a_backup_with_other_content_of_the_same_size_does_not_count(s3_url: S3Url) -> None:
    oldest, intact, changed, new = (save(s3_url) for _ in range(4))
    S3Client(s3_url).call("put_object", changed.location / SNAPSHOT, Body=b"?" * changed.manifest.files[SNAPSHOT].size)
    store = open_backups(s3_url, "prod")
    assert prune(store, new, Retention(2)).removed == [oldest.location]
    assert store.backups() == [new, changed, intact]


def test_only_damage_is_reported_as_damage(s3_url: S3Url, monkeypatch: pytest.MonkeyPatch, tmp_path) -> None:
    whole, truncated = save(s3_url), save(s3_url)
    S3Client(s3_url).call("put_object", truncated.location / SNAPSHOT, Body=b"short")
    assert [one.source for one in search_bucket(inventory(to=s3_url))[0]] == [str(whole.location)]
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    with pytest.raises(SnapshotError) as raised:
        copy_from_backup(Backup(open_folder(whole.location), whole.manifest), SNAPSHOT, tmp_path / "copy", ())
    assert raised.value.problem.code == "snapshot-unreadable"


def test_a_wrong_bucket_or_key_is_named(s3_url: S3Url, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(StoreError, match="the bucket does not exist"):
        save(S3Url("no-such-bucket", "etcd"))
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    with pytest.raises(StoreError, match="rejected the credentials"):
        save(s3_url)
