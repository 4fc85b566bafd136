"""What a run fetches lies with the backups, is encrypted when the run ends, and can still be read."""

import hashlib
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum import cli
from requorum.audit.integrity.seal import seal_of, write_seal
from requorum.audit.integrity.verify import Status, verify
from requorum.audit.integrity.verify_text import describe_verification
from requorum.audit.journal.records import BackupVerified
from requorum.common.fetched import POINTER, RUNS, list_copies, locate
from requorum.common.parsing.location import S3Url
from requorum.hosts.recovery.run import Run
from requorum.inventory.model import Backup
from requorum.offline.backups.stores.directory import DirectoryStore
from requorum.offline.salvage.inputs import open_inputs
from requorum.run.copies import VARIABLE, encrypt_leftovers, settle_copies
from requorum.run.lock import take_lock
from requorum.run.snapshots.search import search_backups
from requorum.run.snapshots.source import SnapshotSource
from tests import needs
from tests.file_modes import unreadable
from tests.unit.audit.sealed_runs import write_sealed
from tests.unit.builders import inventory
from tests.unit.run.snapshots.snapshot_files import GOOD, archive

FINAL = "a-snapshot-after.tar.gz"
GOOD_HASH = hashlib.sha256(GOOD).hexdigest()


@pytest.fixture(autouse=True)
def _in_own_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv(VARIABLE)


@pytest.fixture
def recipients(tmp_path: Path) -> tuple[str, ...]:
    identity = pytest.importorskip("pyrage").x25519.Identity.generate()
    (tmp_path / "key").write_text(f"{identity}\n")
    return (str(identity.to_public()),)


def begin(name: str = "r1", **backup: object) -> Run:
    folder = Path("reports/prod", name).absolute()
    folder.mkdir(parents=True)
    run = Run("recovery", replace(inventory(), backup=Backup(**backup)), folder, name, "ada@desk", 1, ())
    run.begin()
    run.place_copies(0)
    run.create_backup_folder()
    return run


def fetch(run: Run) -> Path:
    copy = archive(run.backup_folder / FINAL, GOOD)
    digest = hashlib.sha256(copy.read_bytes()).hexdigest()
    run.journal.add(BackupVerified("", "a", "/backup/a", run.copies.name_of(copy), digest, ""))
    return copy


def finish(run: Run) -> str:
    return settle_copies(run.folder, run.inventory)


def encrypt_for(run: Run, in_use: str = "") -> str:
    return encrypt_leftovers(run.folder.parent, run.inventory, in_use=in_use)


def restore(given: Path, *identities: Path) -> str:
    """Return the hash of the snapshot that `--restore` reads, or the code of its problem."""
    source = SnapshotSource(str(given), "prod", {}, identities=identities)
    snapshot, problems = source.result()
    source.close()
    return snapshot.sha256 if snapshot else problems[0].code


def test_git_ignores_the_copies_and_the_backups(tmp_path: Path) -> None:
    needs.require_program("git")
    run = begin()
    assert fetch(run) == tmp_path / "backups" / RUNS / "prod/r1" / FINAL
    assert run.backup_folder.stat().st_mode & 0o077 == 0
    store = DirectoryStore(tmp_path / "backups", "prod")
    with store.begin() as new:
        (new.directory / "snapshot.db").write_bytes(GOOD)
        subprocess.run(["git", "init", "-q"], check=True)
        listed = subprocess.check_output(["git", "ls-files", "--others", "--exclude-standard"], text=True)
    assert listed.split() == [f"reports/prod/r1/{POINTER}", "reports/prod/r1/journal.jsonl"]
    assert store.backups() == []


def test_an_unusable_destination_is_passed_over_and_the_result_says_so(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for name, to, reason in (("r1", tmp_path / "file/x", "could not be stored"), ("r2", S3Url("b", ""), "S3")):
        run = begin(name, to=to)
        fetch(run)
        assert f"are in {tmp_path}/backups/{RUNS}/prod/{name}." in finish(run)
        assert reason in finish(run)


def test_a_run_that_fetches_nothing_leaves_no_trace() -> None:
    run = begin()
    assert finish(run) == ""
    assert not run.backup_folder.exists()
    assert not (run.folder / POINTER).exists()


def test_a_run_encrypts_its_own_copies_and_those_of_a_killed_one(tmp_path: Path, recipients: tuple[str, ...]) -> None:
    to = tmp_path / "nas"
    killed = begin("r1", to=to, encrypt_to=recipients)
    fetch(killed).with_name(".b-data.tar.gz.part").write_text("secret")
    assert restore(killed.folder) == GOOD_HASH
    assert not to.exists()

    last = begin("r2", to=to, encrypt_to=recipients)
    assert (
        encrypt_for(last)
        == f"Run r1 left unencrypted copies. The fetched copies are encrypted, in {to}/{RUNS}/prod/r1."
    )
    assert encrypt_for(last) == ""
    fetch(last)
    assert finish(last) == f"The fetched copies are encrypted, in {to}/{RUNS}/prod/r2."
    assert list(last.backup_folder.parent.iterdir()) == []
    for run in (killed, last):
        assert sorted(list_copies([run.copies.final])) == [f"backup/{FINAL}.zst.age", "backup/newest.json"]
        assert restore(run.folder) == "snapshot-encrypted"
    for given in (killed.folder, last.folder / "backup", last.copies.final, last.copies.final / f"{FINAL}.zst.age"):
        assert restore(given, tmp_path / "key") == GOOD_HASH

    shutil.rmtree(killed.folder)
    snapshots = search_backups(last.inventory, (), last.folder.parent)
    assert [snapshot.source for snapshot in snapshots] == [str(last.copies.final), str(killed.copies.final)]
    assert all(snapshot.is_encrypted and snapshot.revision for snapshot in snapshots)


def test_an_encrypted_volume_can_be_read(tmp_path: Path, recipients: tuple[str, ...]) -> None:
    run = begin(encrypt_to=recipients)
    volume = run.backup_folder / "etcd-0"
    (volume / "member/snap").mkdir(parents=True)
    (volume / "member/snap/db").write_bytes(GOOD[:-32])
    (run.backup_folder / "snapshot.db").write_bytes(GOOD)
    finish(run)
    with open_inputs([run.folder / run.copies.name_of(volume)], [tmp_path / "key"]) as [member]:
        assert member.database.read_bytes() == GOOD[:-32]
    assert restore(run.folder) == "snapshot-encrypted"
    assert restore(run.folder, tmp_path / "key") == GOOD_HASH


def test_a_file_stays_readable_while_a_later_run_needs_it(recipients: tuple[str, ...]) -> None:
    run = begin(encrypt_to=recipients)
    original = run.backup_folder / "hosts.ini"
    original.write_text("[etcd]")
    record = run.folder.with_name("ansible-inventory.json")
    record.write_text(f'"{original}"')
    assert "a later run needs it" in finish(run)
    assert encrypt_for(run) == ""
    assert original.read_text() == "[etcd]"
    record.unlink()
    encrypt_for(run)
    assert not original.exists()
    assert [path.name for path in run.copies.final.iterdir()] == ["hosts.ini.zst.age"]


@pytest.mark.parametrize("to", [None, "backups", "link", "."])
def test_no_working_copy_is_among_the_backups(
    tmp_path: Path, recipients: tuple[str, ...], to: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A timer's working directory is often the parent of `backup.to`, so that `./backups` is that directory."""
    (service := tmp_path / "service").mkdir()
    monkeypatch.chdir(service)
    (service / "backups").mkdir()
    (service / "link").symlink_to("backups")
    run = begin(to=service / to if to else None, encrypt_to=recipients)
    assert fetch(run).is_relative_to(tmp_path / "home/.local/state/requorum")
    assert run.copies.final.is_relative_to(service)


def test_the_copies_of_a_run_in_progress_are_left_alone(recipients: tuple[str, ...]) -> None:
    run = begin(encrypt_to=recipients)
    take_lock(run, seconds=0)
    copy = fetch(run)
    assert encrypt_for(run) == ""
    assert copy.exists()
    run.lock.close()
    assert "are encrypted" in encrypt_for(run)
    assert not copy.exists()


@pytest.mark.parametrize("words", [["backup"], ["verify"]])
def test_a_scheduled_command_encrypts_what_a_killed_run_has_left(
    recipients: tuple[str, ...], monkeypatch: pytest.MonkeyPatch, words: list[str]
) -> None:
    killed = begin(encrypt_to=recipients)
    copy = fetch(killed)
    monkeypatch.setattr("requorum.cli.cluster.load", lambda path: killed.inventory)
    monkeypatch.setattr("requorum.cli.cluster.prepare_logins", lambda hosts: None)
    monkeypatch.setattr("requorum.cli.backup._run_one", lambda args, inventory: 0)
    monkeypatch.setattr("requorum.cli.verify._test_one", lambda args, inventory: 0)
    assert cli.main([*words, "-i", "prod.yaml"]) == 0
    assert not copy.exists()
    assert (killed.copies.final / f"{FINAL}.zst.age").exists()


def test_the_copies_that_a_restore_names_stay_readable_for_it(recipients: tuple[str, ...]) -> None:
    killed = begin(encrypt_to=recipients)
    copy = fetch(killed)
    for given in (killed.folder, copy):
        assert encrypt_for(killed, in_use=str(given)) == ""
    assert "are encrypted" in encrypt_for(killed, in_use="other.db")


@pytest.mark.parametrize("part", ["copies", "their parent", "a volume", "pointer"])
def test_unreadable_copies_are_not_taken_for_none(recipients: tuple[str, ...], part: str) -> None:
    run = begin(encrypt_to=recipients)
    (volume := run.backup_folder / "etcd-0").mkdir()
    (volume / "db").write_bytes(GOOD)
    paths = {
        "copies": run.backup_folder,
        "their parent": run.backup_folder.parent,
        "a volume": volume,
        "pointer": run.folder / POINTER,
    }
    with unreadable(paths[part]):
        for notice in (finish(run), encrypt_for(run)):
            assert "may NOT be encrypted" in notice
            assert "Permission denied" in notice
    assert "are encrypted" in encrypt_for(run)
    assert not volume.exists()


def test_unreadable_copies_are_neither_absent_nor_verified() -> None:
    run = begin()
    fetch(run)
    digest = write_seal(run.folder, seal_of(run.folder, ""), None)
    with unreadable(run.backup_folder):
        assert f"backup/{FINAL}" in seal_of(run.folder, "").files
        verification = verify(run.folder, digest=digest)
        assert restore(run.folder) == "snapshot-unreadable"
        snapshots = search_backups(run.inventory, (), run.folder.parent)
    assert verification.absent_copies == []
    assert "Permission denied" in verification.unchecked[0]
    assert [(snapshot.source, snapshot.fault) for snapshot in snapshots] == [
        (str(run.backup_folder), "Permission denied")
    ]


def test_a_failed_encryption_keeps_the_copies_and_says_so() -> None:
    run = begin(encrypt_to=("age1wrong",))
    fetch(run)
    assert "are NOT encrypted" in finish(run)
    assert restore(run.folder) == GOOD_HASH


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_copies_are_verified_where_they_are(tmp_path: Path, request: pytest.FixtureRequest, is_encrypted: bool) -> None:
    run = begin(encrypt_to=request.getfixturevalue("recipients") if is_encrypted else ())
    copy = fetch(run)
    fetched_hash = hashlib.sha256(copy.read_bytes()).hexdigest()
    finish(run)
    seal = seal_of(run.folder, "")
    assert seal.files[f"backup/{FINAL}"] == fetched_hash
    digest = write_seal(run.folder, seal, None)
    verification = verify(run.folder, digest=digest)
    assert (verification.status, verification.absent_copies) == (Status.INTACT, [])

    locate(run.folder / "backup" / FINAL).write_text("other")
    assert verify(run.folder, digest=digest).status is Status.DAMAGED

    shutil.rmtree(tmp_path / "backups")
    verification = verify(run.folder, digest=digest)
    assert verification.status is Status.INTACT
    assert "Fetched files were not checked" in describe_verification(run.folder, verification)


def test_a_copy_is_verified_by_the_name_that_the_run_gives_it(capfd: pytest.CaptureFixture[str]) -> None:
    run = begin()
    snapshot = run.backup_folder / "snapshot.db"
    snapshot.write_bytes(GOOD)
    assert cli.main(["verify", str(run.folder / "backup/snapshot.db")]) == Status.INTACT
    assert str(snapshot) in capfd.readouterr().out


def test_an_earlier_release_may_lack_its_backup_directory_but_nothing_else(tmp_path: Path) -> None:
    digest = write_sealed(tmp_path)
    shutil.rmtree(tmp_path / "backup")
    verification = verify(tmp_path, digest=digest)
    assert (verification.status, verification.absent_copies) == (Status.INTACT, ["backup/snap.db"])
    (tmp_path / "report.html").unlink()
    assert verify(tmp_path, digest=digest).status is Status.DAMAGED
