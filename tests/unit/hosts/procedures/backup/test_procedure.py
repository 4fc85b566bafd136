"""`requorum backup` with fake hosts: local shells whose fake etcdctl saves a recorded snapshot."""

import os
import subprocess
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path, PurePosixPath
from types import SimpleNamespace

import pytest

from requorum import cli
from requorum.common.parsing.backup_names import WORKSPACE_PREFIX
from requorum.etcd.snapshot import Snapshot
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.backup import control_plane
from requorum.hosts.procedures.backup.hosts import holder_script
from requorum.hosts.procedures.backup.verification import check_can_spare_member, check_room
from requorum.offline.backups.encryption import encrypted_blocks
from requorum.offline.backups.plain_copy import copy_from_backup
from requorum.offline.backups.stores.directory import DirectoryStore
from requorum.remote.lock import HostLock
from tests.encrypted_backups import new_key
from tests.unit.builders import DEAF, healthy, machine, members, name, stopped
from tests.unit.hosts.facts.samples import VERSIONS, Sample
from tests.unit.hosts.procedures.backup.backup_world import COMPACTED_STORE, SAMPLE, FakeRemote, World
from tests.unit.hosts.procedures.backup.backup_world import world as world
from tests.unit.local_shell import stand_in

pytestmark = pytest.mark.always


@pytest.mark.parametrize("version", VERSIONS)
def test_a_follower_writes_the_snapshot(world: World, capsys: pytest.CaptureFixture[str], version: str) -> None:
    sample = Sample(version)
    world.add(healthy(1), sample.snapshot())
    assert world.back_up() == 0
    [backup], revision = world.backups, sample.said["snapshot"]["revision"]
    manifest = backup.manifest
    assert (manifest.host, manifest.revision, manifest.keys) == (name(1), revision, len(sample.keys()[revision]))
    assert backup.snapshot.read_bytes() == sample.snapshot()
    assert backup.damage() == []
    assert {path.stat().st_mode & 0o077 for path in (backup.directory, *backup.directory.iterdir())} == {0}
    out, err = capsys.readouterr()
    assert (out.splitlines()[0].split(), err) == (["SAVED", str(backup.directory)], "")


def test_the_configuration_is_saved_during_the_snapshot(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    all_have_begun = threading.Barrier(len(world.hosts) + 1, timeout=60)
    fetch = FakeRemote.fetch
    find_files = control_plane.find_files

    def after_the_others(function: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object, **options: object) -> object:
            if function is find_files or "snapshot.db" in str(arguments[1]):
                all_have_begun.wait()
            return function(*arguments, **options)

        return call

    monkeypatch.setattr(FakeRemote, "fetch", after_the_others(fetch))
    monkeypatch.setattr(control_plane, "find_files", after_the_others(find_files))
    assert world.back_up() == 0
    [backup] = world.backups
    assert sum(name.endswith("-config.tar.gz") for name in backup.manifest.files) == len(world.hosts)


def flipped(image: bytes) -> bytes:
    return image[:-40] + bytes([image[-40] ^ 1]) + image[-39:]


FAULTS: dict[str, Callable[[World, int], None]] = {
    "does not match the checksum": lambda world, n: world.add(healthy(n), flipped(SAMPLE.snapshot())),
    "does not end with etcd's checksum": lambda world, n: world.add(healthy(n), SAMPLE.snapshot()[:-32]),
    "the SHA-256 that the host computed": lambda world, n: world.damaging.add(name(n)),
    "had reported 99999": lambda world, n: world.add(healthy(n), revision=99999),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_bad_snapshot_never_replaces_a_backup(world: World, capsys: pytest.CaptureFixture[str], fault: str) -> None:
    FAULTS[fault](world, 1)
    assert world.back_up() == 0
    [first] = world.backups
    assert first.manifest.host == name(2)
    assert fault in " ".join(capsys.readouterr().err.split())
    FAULTS[fault](world, 0)
    FAULTS[fault](world, 2)
    assert (world.back_up("--keep", "1"), world.backups) == (1, [first])
    printed = capsys.readouterr().err
    assert "No backup was made" in printed
    assert printed.count("[backup-failed]") == 3


def test_members_that_are_down_are_reported(world: World, capsys: pytest.CaptureFixture[str]) -> None:
    del world.hosts[name(1)]
    world.add(stopped(2))
    assert world.back_up() == 1
    [backup] = world.backups
    assert backup.manifest.doubt == "Fewer than 2 of the 3 voters could be compared."
    assert backup.manifest.missing == {name(1): "no route"}
    assert f"{name(2)}-config.tar.gz" in backup.manifest.files
    err = " ".join(capsys.readouterr().err.split())
    assert f"{name(1)} could not be surveyed" in err
    assert f"etcd on {name(2)} is not healthy" in err


def test_the_snapshot_is_taken_from_the_majority(world: World, capsys: pytest.CaptureFixture[str]) -> None:
    world.add(healthy(1), digest=2)  # Otherwise, this member is the first choice.
    assert world.back_up() == 0
    [backup] = world.backups
    assert (backup.manifest.host, backup.manifest.doubt) == (name(2), "")
    assert f"{name(1)} has other data than the majority" in " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_a_backup_without_a_majority_is_saved_in_doubt(
    world: World, capsys: pytest.CaptureFixture[str], is_encrypted: bool
) -> None:
    options = ["--encrypt-to", new_key(world.root / "key")] if is_encrypted else []
    assert world.back_up(*options) == 0
    [good] = world.backups
    for number in range(3):
        world.add(healthy(number), digest=number)
    capsys.readouterr()
    assert world.back_up("--keep", "1", *options) == 1
    doubted, kept = world.backups
    assert kept == good
    assert "no majority of the 3 voters agreed" in doubted.manifest.doubt
    assert "verified" not in capsys.readouterr().out
    assert [cli.main(["verify", str(backup.directory)]) for backup in (good, doubted)] == [0, 4]
    assert doubted.manifest.doubt in " ".join(capsys.readouterr().out.split())


def test_lost_v2_data_fails_the_backup_and_removes_nothing(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    assert world.back_up() == 0
    monkeypatch.setattr(HostFacts, "enables_v2", True)  # the fake hosts cannot start a sandbox
    assert world.back_up("--keep", "1") == 1
    new, _ = world.backups
    assert new.manifest.v2_error
    assert not new.manifest.has_v2


LOCK = HostLock("token 1 2 now run-1 ops@desk", alive=True, busy=False)


@pytest.mark.parametrize(
    ("code", "hosts"),
    [
        ("backup-no-quorum", [stopped(n) for n in range(3)]),
        ("backup-two-clusters", [healthy(2, cluster=7)]),
        ("backup-two-clusters", [healthy(2, members(2), leader=2)]),
        ("backup-during-recovery", [replace(healthy(0), lock=LOCK)]),
        ("backup-no-space", [replace(healthy(n), machine=machine(n, backup_free=50 << 20)) for n in range(3)]),
    ],
)
def test_refusals(world: World, capsys: pytest.CaptureFixture[str], code: str, hosts: list[HostFacts]) -> None:
    for facts in hosts:
        world.add(facts)
    assert (world.back_up(), world.backups) == (6, [])
    assert f"[{code}]" in capsys.readouterr().err


def test_a_full_control_node_is_refused(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shutil.disk_usage", lambda path: SimpleNamespace(free=1000))
    assert (world.back_up(), world.backups) == (6, [])


def test_an_overlapping_backup_is_refused(world: World, capsys: pytest.CaptureFixture[str]) -> None:
    store = DirectoryStore(world.root / "to", "prod")
    with store.locked(), store.begin() as new:
        assert world.back_up() == 6
        assert new.directory.is_dir()
    assert "Another run is in progress" in capsys.readouterr().err


def test_a_destination_that_is_a_file_is_an_error(world: World, capsys: pytest.CaptureFixture[str]) -> None:
    (world.root / "to").touch()
    assert world.back_up() == 1
    assert "cannot be written" in " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize("keep", ["0", "-1", "all"])
def test_keep_must_be_a_positive_number(world: World, keep: str) -> None:
    with pytest.raises(SystemExit, match="4"):
        world.back_up(f"--keep={keep}")


def test_each_recipient_can_read_an_encrypted_backup(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    age, ssh, temporary = world.root / "age", world.root / "ssh", world.root / "tmp"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "my comment", "-f", ssh], check=True)
    temporary.mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(temporary))
    world.add(healthy(1), flipped(SAMPLE.snapshot()))  # It is tried first, and stored while it is verified.
    del world.hosts[name(0)]
    assert world.back_up("--encrypt-to", new_key(age), "--encrypt-to", ssh.with_suffix(".pub").read_text()) == 0
    [backup] = world.backups
    assert (backup.damage(), list(temporary.iterdir())) == ([], [])
    readable = [path.name for path in backup.directory.iterdir() if not path.read_bytes().startswith(b"age-encryption")]
    assert sorted(readable) == [".gitignore", "manifest.json"]
    assert list(backup.manifest.missing) == [name(0)]
    assert [text for text in ("no route", "my comment") if text in backup.manifest.text()] == []
    for key in (age, ssh):
        copy_from_backup(backup, "snapshot.db", key.with_suffix(".db"), [key])
        assert key.with_suffix(".db").read_bytes() == SAMPLE.snapshot()


def test_verify_tells_a_wrong_key_from_damage(world: World, capsys: pytest.CaptureFixture[str]) -> None:
    key, other = world.root / "key", world.root / "other"
    new_key(other)
    assert world.back_up("--encrypt-to", new_key(key)) == 0
    [backup] = world.backups
    forms = [[], ["--identity", str(key)], ["--identity", str(other)]]
    assert [cli.main(["verify", str(backup.directory), *form]) for form in forms] == [0, 0, 4]
    assert "none of the given keys decrypts it" in " ".join(capsys.readouterr().out.split())
    stored = backup.directory / "snapshot.db.zst.age"
    stored.write_bytes(flipped(stored.read_bytes()))
    assert [cli.main(["verify", str(backup.directory), *form]) for form in forms[:2]] == [1, 1]


def test_a_restore_test_needs_memory_and_space(tmp_path: Path) -> None:
    remote, snapshot = FakeRemote("host", tmp_path, damages=False), Snapshot("snapshot.db", 1 << 50, "0" * 64, 1, 1)
    memory, space = check_room(remote, snapshot, PurePosixPath(tmp_path))
    assert "of memory available" in memory.summary
    assert str(tmp_path) in space.summary
    assert str(tmp_path) in check_room(remote, replace(snapshot, size=1), PurePosixPath(tmp_path), 1)[-1].summary


@pytest.mark.parametrize(("running", "is_refused"), [(3, False), (2, True), (0, False)])
def test_a_restore_test_spares_a_bare_quorum(running: int, is_refused: bool) -> None:
    assert bool(check_can_spare_member([(healthy if n < running else stopped)(n) for n in range(3)])) == is_refused


def test_a_private_key_is_no_recipient_and_is_not_printed(world: World, capsys: pytest.CaptureFixture[str]) -> None:
    new_key(world.root / "key")
    secret = (world.root / "key").read_text().split()[-1]
    assert (world.back_up("--encrypt-to", secret), world.backups) == (4, [])
    printed = capsys.readouterr().err
    assert "age-keygen -y" in printed
    assert secret[16:30] not in printed


def test_a_failed_encryption_is_an_error() -> None:
    with pytest.raises(OSError, match=r"the encryption of .* failed"):
        list(encrypted_blocks(Path(__file__), ["age1wrong"]))


def test_only_abandoned_workspaces_are_swept(tmp_path: Path) -> None:
    remote, script = FakeRemote("host", tmp_path, damages=False), holder_script(PurePosixPath(tmp_path))
    in_use = Path(remote.hold(script).removeprefix("ready "))
    abandoned, other = tmp_path / f"{WORKSPACE_PREFIX}abcdef", tmp_path / "nightly"
    for path in (abandoned, other, in_use):
        path.mkdir(exist_ok=True)
        os.utime(path, (0, 0))
    remote.hold(script)
    assert (in_use.exists(), abandoned.exists()) == (True, False)
    remote.close()
    assert list(tmp_path.iterdir()) == [other]


@pytest.mark.parametrize("denied", ["the survey", "the snapshot"])
def test_a_backup_without_credentials_names_authentication_as_the_cause(
    world: World, capsys: pytest.CaptureFixture[str], denied: str
) -> None:
    error = "Error: etcdserver: user name is empty"
    for number in range(3):
        if denied == "the survey":
            world.add(replace(healthy(number), api=replace(DEAF, error=error)))
        else:
            stand_in(world.root / name(number), "etcdctl", f"digest=1\n{COMPACTED_STORE}\necho '{error}' >&2; exit 1")
    assert world.back_up() != 0
    assert world.backups == []
    assert "[auth-enabled]" in capsys.readouterr().err
