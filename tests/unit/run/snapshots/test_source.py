"""The value of `--restore`: files, backups and earlier runs on the control node, and every kind of bad input."""

import gzip
import hashlib
import lzma
import os
import pickle
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from requorum.common.parsing.backup_names import MANIFEST, SNAPSHOT
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.bolt_pages import HEAD, newest_meta
from requorum.offline.backups import unpack as snapshot_unpack
from tests.stored_keys import keys_at
from tests.unit.hosts.facts.samples import VERSIONS, Sample
from tests.unit.offline.salvage.history_files import write as write_puts
from tests.unit.run.snapshots.snapshot_files import (
    GOOD,
    HOST,
    PACKERS,
    TAKEN,
    WIDE,
    accepted,
    archive,
    backup,
    flipped,
    refused,
    tarred,
    write,
    zipped,
)

pytestmark = pytest.mark.slow

LOW, HIGH = sorted((GOOD, WIDE), key=lambda content: read_image(content).revision)


@pytest.fixture(autouse=True)
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "tmp").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "tmp"))
    return tmp_path / "tmp"


def without_root_page(content: bytes) -> bytes:
    meta = newest_meta(content[:HEAD])
    return flipped(content, meta.root * meta.page_size)


@pytest.mark.parametrize("name", PACKERS)
def test_a_packed_snapshot_is_unpacked(name: str, tmp_path: Path, temporary: Path) -> None:
    path = write(tmp_path / "saved" / name, packed := PACKERS[name](GOOD))
    write(tmp_path / "saved/resources.tar.gz", gzip.compress(tarred(a=b"a")))
    for found in map(accepted, (path, path.parent)):
        assert (found.label, found.sha256) == (str(path), hashlib.sha256(GOOD).hexdigest())
        assert (found.taken_at, found.modified_at) == (None, path.stat().st_mtime)
    assert refused(write(path, packed[: len(packed) // 2])).code == "snapshot-damaged"
    assert not list(temporary.iterdir())


@pytest.mark.parametrize("name", PACKERS)
def test_unpacking_stops_at_the_size_limit(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_unpack, "MAX_BYTES", 2 * len(GOOD))
    assert "larger than the limit" in refused(write(tmp_path / name, PACKERS[name](GOOD * 3))).summary


def test_no_snapshot_is_chosen_among_several_even_if_only_one_is_intact(tmp_path: Path) -> None:
    intact = write(tmp_path / "all/monday", GOOD)
    cut = write(tmp_path / "all/tuesday", GOOD[:-5])
    remedy = refused(tmp_path / "all").remedy
    assert f"{cut} (file modified" in remedy
    assert remedy.endswith(f"--restore {intact}")


@pytest.mark.parametrize("version", VERSIONS)
def test_a_snapshot_is_described_as_etcd_reported_it(version: str, tmp_path: Path) -> None:
    sample = Sample(version)
    path = write(tmp_path / "nightly.db", sample.snapshot())
    os.utime(path, (0, TAKEN.timestamp()))
    found, revision = accepted(path), sample.said["snapshot"]["revision"]
    assert (found.revision, found.key_count) == (revision, len(sample.keys()[revision]))
    assert (found.size, found.sha256) == (path.stat().st_size, hashlib.sha256(sample.snapshot()).hexdigest())
    assert (found.etcd_version, found.taken_at, found.modified_at) == (version[:3], None, TAKEN.timestamp())
    assert (found.has_checksum, found.auth_enabled, found.notes) == (True, False, ())
    assert pickle.loads(pickle.dumps(found)) == found
    assert path.read_bytes() == sample.snapshot()


def test_kubernetes_is_recognised_by_its_keys(tmp_path: Path) -> None:
    plain = GOOD[:-32].replace(b"/registry/", b"/whatever/").replace(b"/kubernetes.io/", b"/applications./")
    assert not accepted(write(tmp_path / "db", plain)).is_kubernetes
    key = max(keys_at(plain), key=len)
    assert len(key) >= 10
    assert accepted(write(tmp_path / "db", plain.replace(key, b"/registry/" + key[10:]))).is_kubernetes


def test_a_copy_of_the_database_gets_a_warning(tmp_path: Path) -> None:
    write(tmp_path / "etcd/member/snap/db", Sample("3.4.23").db("m0"))
    found = accepted(tmp_path / "etcd")
    assert not found.has_checksum
    assert "has no checksum" in found.notes[0]


@pytest.mark.parametrize(
    ("make", "code", "text"),
    [
        (lambda: b"", "snapshot-damaged", "empty"),
        (lambda: GOOD[: 3 * 4096], "snapshot-damaged", "truncated"),
        (lambda: GOOD[:-5], "snapshot-damaged", "end of the file is missing"),
        (lambda: GOOD + b"Snapshot saved at /dev/stdout\n", "snapshot-damaged", "appended"),
        (lambda: flipped(GOOD, len(GOOD) - 1), "snapshot-damaged", "checksum"),
        (lambda: without_root_page(GOOD), "snapshot-damaged", "checksum"),
        (lambda: without_root_page(GOOD[:-32]), "snapshot-damaged", "expected page"),
        (lambda: GOOD[:-32].replace(b"key", b"kex"), "snapshot-damaged", "lacks etcd's buckets"),
        (lambda: b"cluster: prod\n" * 500, "snapshot-not-a-database", "not an etcd"),
        (lambda: gzip.compress(flipped(GOOD, len(GOOD) - 1)), "snapshot-damaged", "checksum"),
        (lambda: flipped(gzip.compress(tarred(db=GOOD[:-32])), -6), "snapshot-damaged", "CRC"),
        (lambda: gzip.compress(bytes(1 << 20)), "snapshot-not-a-database", "contains no etcd"),
        (lambda: zipped(a=LOW, b=HIGH), "snapshot-compressed", "such as a and b"),
        (lambda: flipped(one := zipped(a=GOOD), one.rindex(b"PK\1\2") + 8), "snapshot-compressed", "encrypted"),
    ],
)
def test_a_bad_file_is_refused(make: Callable[[], bytes], code: str, text: str, tmp_path: Path) -> None:
    problem = refused(write(tmp_path / "nightly.db", make()))
    assert problem.code == code
    assert text in problem.summary
    assert "nightly.db" in problem.summary


def test_a_pipe_is_refused_without_being_opened(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    assert "not a regular file" in refused(tmp_path / "pipe").summary


def test_a_wrong_name_is_refused(tmp_path: Path) -> None:
    assert refused(tmp_path / "none.db").code == "snapshot-not-found"
    assert refused("root@etcd-0:/backup/a.db").remedy.endswith(f"\n--restore {HOST}:/backup/a.db")
    assert "not absolute" in refused(f"{HOST}:a.db").summary
    assert refused(tmp_path / ("x" * 300)).code == "snapshot-unreadable"
    assert accepted(write(tmp_path / "02:00.db", GOOD)).has_checksum


def test_a_directory_that_is_no_backup_lists_those_in_it(tmp_path: Path) -> None:
    (tmp_path / "all").mkdir()
    assert refused(tmp_path / "all").code == "snapshot-not-found"
    inner = backup(tmp_path / "all/prod-20260301T020000Z")
    assert refused(tmp_path / "all").remedy.endswith(f"\n--restore {inner}")


def test_a_backup_is_verified_against_its_manifest(tmp_path: Path) -> None:
    directory = backup(tmp_path / "b")
    found = accepted(directory)
    assert (found.taken_at, found.v2_keys, found.notes) == (TAKEN.timestamp(), 4, ())
    assert accepted(directory / SNAPSHOT) == accepted(directory / MANIFEST) == found

    write(directory / "a.tar.gz", b"b")
    assert "a.tar.gz does not have the SHA-256" in accepted(directory).notes[0]
    body = GOOD[:-33] + b"x"
    write(directory / SNAPSHOT, body + hashlib.sha256(body).digest())
    assert f"SHA-256 that {MANIFEST} lists" in refused(directory).summary
    (directory / SNAPSHOT).unlink()
    assert refused(directory).code == "snapshot-damaged"
    write(directory / MANIFEST, b"{")
    assert refused(directory).code == "snapshot-damaged"


def test_a_backup_of_another_cluster_gets_a_warning(tmp_path: Path) -> None:
    assert "backup of the cluster staging" in accepted(backup(tmp_path / "b", cluster="staging")).notes[0]


def test_the_newest_data_of_a_run_is_chosen(tmp_path: Path, temporary: Path) -> None:
    directory = tmp_path / "run/backup"
    for name, keys in (("a", "xy"), ("b", "xyz")):
        write_puts(tmp_path / name / "db", keys)
        archive(directory / f"{name}-data.tar.gz", (tmp_path / name / "db").read_bytes())
    archive(directory / "c-data.tar.gz", without_root_page(HIGH[:-32]))
    found = accepted(tmp_path / "run")
    assert (found.revision, found.taken_at) == (4, TAKEN.timestamp())
    assert "is b-data.tar.gz" in found.notes[0]
    assert "c-data.tar.gz is damaged" in found.notes[1]
    assert "has no checksum" in found.notes[2]

    final = archive(directory / "a-snapshot-after.tar.gz", LOW)
    assert accepted(directory).label == accepted(final).label == str(final)
    assert not list(temporary.iterdir())


def test_two_histories_in_a_run_need_a_choice(tmp_path: Path) -> None:
    archive(tmp_path / "backup/a-data.tar.gz", LOW[:-32])
    archive(tmp_path / "backup/b-data.tar.gz", HIGH[:-32])
    assert refused(tmp_path / "backup").code == "histories-differ"


def test_older_data_does_not_replace_a_damaged_snapshot(tmp_path: Path, temporary: Path) -> None:
    older = archive(tmp_path / "backup/a-data.tar.gz", LOW[:-32])
    final = archive(tmp_path / "backup/a-snapshot-after.tar.gz", HIGH, listed=LOW)
    problem = refused(tmp_path / "backup")
    assert "SHA256SUMS" in problem.summary
    assert problem.remedy.endswith(f"\n--restore {older}")
    write(final, final.read_bytes()[:500])
    assert "the archive cannot be read" in refused(tmp_path / "backup").summary
    assert not list(temporary.iterdir())


@pytest.mark.parametrize(
    ("name", "content"),
    [("tue.db", b"damaged"), ("wed.db.gz", b""), ("thu.db.gz", gzip.compress(b"")), ("locked", b"")],
    ids=["damaged", "empty", "packed", "unreadable"],
)
def test_a_skipped_snapshot_prevents_the_choice(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, content: bytes
) -> None:
    monkeypatch.setattr(os, "access", lambda path, _: Path(path).name != "locked")  # a fake, as root can read any file
    good = write(tmp_path / "all/mon.db", GOOD)
    write(good.with_name("mon.db.sha256"), b"0")
    good.with_name("latest.db").symlink_to(good)
    accepted(good.parent)
    bad = write(good.with_name(name), content)
    assert refused(good.parent).summary.endswith(f": {bad}.")


def test_optional_decompressors_are_not_needed_to_start() -> None:
    blocked = ["lzma", "bz2", "_lzma", "_bz2", "_zstd"]
    modules = "requorum.api, requorum.run.snapshots.source"
    code = f"import sys; sys.modules.update(dict.fromkeys({blocked})); import {modules}"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_a_missing_decompressor_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "lzma", None)
    assert "lacks the module lzma" in refused(write(tmp_path / "a.xz", lzma.compress(GOOD))).summary
    accepted(write(tmp_path / "a.gz", gzip.compress(GOOD)))
