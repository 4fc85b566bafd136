"""Restore, find and extract backups that are encrypted or in S3."""

import io
import os
import signal
import subprocess
import sys
import tarfile
import threading
from contextlib import closing
from pathlib import Path

import pytest

from lab import wait
from requorum import cli
from requorum.common import invocation
from requorum.common.parsing.identity import parse_identity_paths
from requorum.common.parsing.location import S3Url
from requorum.common.request import Request
from requorum.hosts.changes.backup import CopyConfiguration
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.procedures.restore.configuration import write_for_host
from requorum.inventory.problem import quoted
from requorum.offline.backups import encryption, unpack
from requorum.offline.backups.encryption import parse_recipients
from requorum.remote.redact import redact
from requorum.run.snapshots import search
from requorum.run.snapshots.source import Outcome, SnapshotSource
from tests import needs
from tests.encrypted_backups import compress, encrypt, encrypt_backup, new_key
from tests.unit.local_shell import LocalShell
from tests.unit.offline.backups.stored_backups import inventory
from tests.unit.run.snapshots.snapshot_files import GOOD, TAKEN, WIDE, backup, flipped, write

STORED = "snapshot.db.zst.age"


@pytest.fixture(autouse=True)
def own_temporary_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "tmp").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "tmp"))


@pytest.fixture
def recipient(tmp_path: Path) -> str:
    return new_key(tmp_path / "key")


@pytest.fixture
def encrypted(tmp_path: Path, recipient: str) -> Path:
    return encrypt_backup(backup(tmp_path / "all/prod-20260301T020000Z"), recipient)


def read(path: Path, *keys: Path) -> Outcome:
    with closing(SnapshotSource(str(path), "prod", {}, identities=keys)) as source:
        snapshot, problems = source.result()
        assert snapshot is None or Path(snapshot.local_path).read_bytes() == GOOD
        return snapshot, problems


@pytest.mark.parametrize("name", ["", "manifest.json", STORED])
def test_a_backup_is_decrypted_with_any_key_of_a_file(encrypted: Path, tmp_path: Path, name: str) -> None:
    new_key(both := tmp_path / "both")
    both.write_text(both.read_text() + "\n" + (tmp_path / "key").read_text())
    snapshot, _ = read(encrypted / name, both)
    assert (snapshot.label, snapshot.taken_at, snapshot.notes) == (str(encrypted / STORED), TAKEN.timestamp(), ())
    assert os.listdir(tmp_path / "tmp") == []


def test_a_lone_file_is_decrypted_with_an_ssh_key(tmp_path: Path) -> None:
    needs.require_program("ssh-keygen")
    subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "", "-f", key := tmp_path / "id"], check=True)
    frames = compress(GOOD[:999]) + compress(GOOD[999:])
    for name, content in (("own.age", GOOD), ("own.age", frames), (STORED, frames)):
        file = write(tmp_path / name, encrypt(content, (tmp_path / "id.pub").read_text().strip()))
        assert read(file, key)[1] == ()
    subprocess.run(["ssh-keygen", "-qpa1", "-N", "passphrase", "-f", key], check=True)
    assert "has a passphrase" in read(file, key)[1][0].summary


def test_an_unusable_key_is_explained_and_not_quoted(encrypted: Path, recipient: str, tmp_path: Path) -> None:
    new_key(tmp_path / "other")
    for keys, reason in (
        ([], "no `--identity`"),
        ([tmp_path / "other"], "none of the given keys"),
        ([tmp_path / "absent"], "No such file"),
        ([write(tmp_path / "cut", (tmp_path / "key").read_bytes()[:-3])], "line 2"),
        ([write(tmp_path / "empty", b"")], "no key"),
    ):
        [problem] = read(encrypted, *keys)[1]
        assert (problem.code, reason in problem.summary, recipient in problem.remedy) == (
            "snapshot-encrypted",
            True,
            True,
        )
        assert "AGE-SECRET" not in str(problem)


def test_a_key_from_a_pipe_decrypts_several_files(encrypted: Path, tmp_path: Path) -> None:
    with subprocess.Popen(["cat", tmp_path / "key"], stdout=subprocess.PIPE) as cat:
        assert [read(encrypted, Path(f"/dev/fd/{cat.stdout.fileno()}"))[1] for _ in range(2)] == [(), ()]


def test_an_advised_command_does_not_name_a_pipe() -> None:
    typed = ["requorum", "recover", "--identity", "/dev/fd/63", "--identity=/proc/self/fd/11", "--identity", "key"]
    assert invocation.repeated(typed) == "requorum recover --identity KEY_FILE --identity=KEY_FILE --identity key"
    with invocation.remembering(Request(identities=("/dev/fd/63",), typed=tuple(typed))):
        assert "--identity KEY_FILE" in invocation.command("plan")


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("# replaces AGE-PLUGIN-YUBIKEY-1QQQQQQ", "no key"),
        ("AGE-PLUGIN-YUBIKEY-1QQQQQQ", "age plugin"),
        ("AGE-SECRET-KEY-PQ-1QQQQQQ", "post-quantum"),
    ],
)
def test_an_unsupported_key_matters_only_if_no_other_fits(
    encrypted: Path, tmp_path: Path, line: str, reason: str
) -> None:
    assert reason in read(encrypted, write(tmp_path / "alone", line.encode()))[1][0].summary
    assert read(encrypted, write(tmp_path / "both", f"{line}\n{(tmp_path / 'key').read_text()}".encode()))[1] == ()


@pytest.mark.parametrize(
    "prefix", ["AGE-SECRET-KEY-1", "AGE-SECRET-KEY-PQ-1", "age-secret-key-pq-1", "AGE-PLUGIN-SE-1"]
)
def test_no_private_key_of_age_is_recorded(prefix: str) -> None:
    key = prefix + "Q7" * 29
    with pytest.raises(ValueError, match="needs the path"):
        parse_identity_paths([key])
    assert "Q7" not in redact(f"found {key}") + quoted(key)
    assert parse_identity_paths(["age-secret-key-prod.txt", "age-plugin-yubikey-1.txt"])


def test_an_unsupported_recipient_is_named() -> None:
    with pytest.raises(encryption.IdentityError, match="post-quantum"):
        parse_recipients(["age1pq1" + "q" * 1952])


def test_a_missing_extra_is_named(encrypted: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pyrage", None)
    assert read(encrypted, tmp_path / "key")[1][0].remedy.endswith("pip install pyrage")


def test_damage_leaves_no_decrypted_data(encrypted: Path, recipient: str, tmp_path: Path) -> None:
    whole = (encrypted / STORED).read_bytes()
    for content in (whole[:-1], whole[:50], flipped(whole, len(whole) - 30), encrypt(compress(GOOD)[:-9], recipient)):
        for directory in (encrypted, tmp_path):
            source = SnapshotSource(str(write(directory / STORED, content)), "prod", {}, identities=[tmp_path / "key"])
            assert [problem.code for problem in source.result()[1]] == ["snapshot-damaged"]
            assert os.listdir(tmp_path / "tmp") == []


def test_the_decrypted_size_is_limited(recipient: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unpack, "MAX_BYTES", 2 << 20)
    file = write(tmp_path / STORED, encrypt(compress(bytes(4 << 20)), recipient))
    assert "larger than the limit" in read(file, tmp_path / "key")[1][0].summary


def test_a_key_file_from_windows_decrypts_or_names_its_fault(recipient: str, tmp_path: Path) -> None:
    key = tmp_path / "key"
    text = f"# Zürich\n{key.read_text()}"
    key.write_text(text, encoding="utf-16", newline="\r\n")
    plain = io.BytesIO()
    encryption.decrypt(
        io.BytesIO(encrypt(b"short", recipient)), plain.write, encryption.load_identities([key]), is_compressed=False
    )
    assert plain.getvalue() == b"short"
    key.write_text(text, encoding="latin-1")
    with pytest.raises(encryption.IdentityError, match="line 1 has a byte that is not UTF-8; save the file as UTF-8"):
        encryption.load_identities([key])


def test_a_full_disk_is_not_reported_as_damage(recipient: str, tmp_path: Path) -> None:
    identities = encryption.load_identities([tmp_path / "key"])
    with open("/dev/full", "wb", buffering=0) as full, pytest.raises(OSError, match="No space"):
        encryption.decrypt(io.BytesIO(encrypt(b"short", recipient)), full.write, identities, is_compressed=False)


def test_a_killed_process_group_leaves_no_temporary_data(tmp_path: Path) -> None:
    code = (
        "import os; from requorum.remote import temp_directory\n"
        "with temp_directory() as path: (path / 'plain').touch(); os.killpg(0, 9)"
    )
    variables = os.environ | {"TMPDIR": str(tmp_path / "tmp")}
    done = subprocess.run([sys.executable, "-c", code], env=variables, start_new_session=True, check=False)
    assert done.returncode == -signal.SIGKILL
    wait.until(lambda: not os.listdir(tmp_path / "tmp"), "the directory is removed", within=10)


def test_an_encrypted_backup_is_listed_without_its_key(encrypted: Path) -> None:
    assert f"encrypted)\nName one of them, such as:\n--restore {encrypted}" in read(encrypted.parent)[1][0].remedy


def test_a_store_that_hangs_is_waited_for_once(monkeypatch: pytest.MonkeyPatch) -> None:
    ended, given = threading.Event(), inventory(to=S3Url("hanging"))
    monkeypatch.setattr(search, "open_backups", lambda *_, quick: ended.wait(60))
    monkeypatch.setattr(search, "BUCKET_SECONDS", 0.05)
    found, failure = search.search_bucket(given)
    ended.set()
    assert (found, "no response within" in failure) == ([], True)
    assert search.search_bucket(given) == (found, failure)


def test_extract_writes_only_a_verified_file(encrypted: Path, tmp_path: Path, capfdbinary) -> None:
    options = ["--file", "snapshot.db", "--identity", str(tmp_path / "key")]
    assert cli.main(["extract", str(encrypted), *options]) == 0
    assert capfdbinary.readouterr().out == GOOD
    altered = write(backup(tmp_path / "plain", WIDE) / "snapshot.db", flipped(WIDE, 9000)).parent
    assert cli.main(["extract", str(altered), *options]) == 1
    assert cli.main(["extract", str(encrypted), "--config", "unknown"]) == 1
    assert capfdbinary.readouterr().out == b""


@pytest.mark.parametrize("name", ["copies/a.db", "copies", "missing"])
def test_extract_calls_anything_but_a_backup_wrong_input(tmp_path: Path, capsys, name: str) -> None:
    write(tmp_path / "copies/a.db", GOOD)
    with pytest.raises(SystemExit, match="4"):
        cli.main(["extract", str(tmp_path / name), "--file", "snapshot.db"])
    assert "disk" not in capsys.readouterr().err


def test_a_configuration_returns_to_its_paths_and_starts_no_pod(tmp_path: Path) -> None:
    for name in ("SHA256SUMS", "ca/ca.key", "other-files/etc/default/etcd", f"other-files{KUBEADM.manifest}"):
        write(tmp_path / "copy" / name, b"content").chmod(0o640)
    for directory in (tmp_path / "copy").glob("**/"):
        directory.chmod(0o755)
    subprocess.run(["tar", "-C", tmp_path / "copy", "-czf", tmp_path / "a.tar.gz", "."], check=True)
    write_for_host(tmp_path / "a.tar.gz", output := io.BytesIO())
    with tarfile.open(fileobj=io.BytesIO(output.getvalue())) as tar:
        assert set(tar.getnames()) == {"etc/etcd/ca", "etc/etcd/ca/ca.key", "etc/default/etcd", KUBEADM.aside[1:]}
        assert {(one.mode, tar.extractfile(one).read()) for one in tar if one.isfile()} == {(0o640, b"content")}


def test_a_directory_that_protects_keys_keeps_its_mode(tmp_path: Path) -> None:
    """Both keys are readable by all. Only their directories keep other users out."""
    modes = {"etcd": 0o750, "pki": 0o710, "pki/etcd": 0o755}
    write(tmp_path / "etcd/peer.key", b"key").chmod(0o644)
    key = write(tmp_path / "pki/etcd/server.key", b"key")
    key.chmod(0o644)
    for name, mode in modes.items():
        (tmp_path / name).chmod(mode)
    copy = CopyConfiguration("h", str(tmp_path / "etcd"), str(tmp_path / "copy"), optional=(str(key),))
    LocalShell().run(f"umask 022\n{copy.script()}")
    subprocess.run(["tar", "-C", tmp_path / "copy", "-czf", tmp_path / "a.tar.gz", "."], check=True)
    write_for_host(tmp_path / "a.tar.gz", output := io.BytesIO())

    (tmp_path / "root").mkdir()
    subprocess.run(["tar", "-C", tmp_path / "root", "-xpf", "-"], input=output.getvalue(), umask=0o022, check=True)
    unpacked = tmp_path / "root" / tmp_path.relative_to("/")
    assert {name: (unpacked / name).stat().st_mode & 0o7777 for name in modes} == modes
    assert (unpacked / "pki/etcd/server.key").read_bytes() == b"key"
