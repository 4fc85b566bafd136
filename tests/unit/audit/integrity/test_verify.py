"""`requorum verify` finds every change, and `requorum report` destroys nothing."""

import fcntl
import json
import os
import random
import re
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from requorum import cli
from requorum.audit.integrity import seal as seals
from requorum.audit.integrity.verify import Status, verify
from requorum.audit.journal.file import Journal, JournalError
from requorum.audit.journal.records import BackupVerified, Noted
from requorum.audit.report.render import write_all
from requorum.offline.backups.format import Manifest, SavedFile
from requorum.offline.backups.snapshot_file import read_saved_snapshot
from tests.unit.audit.journals import interrupted
from tests.unit.audit.sealed_runs import BACKUP, allow, contents, make_key, rechain, signer_of, write_run, write_sealed
from tests.unit.hosts.facts.samples import Sample

pytestmark = pytest.mark.always

Command = Callable[..., tuple[int, str]]


@pytest.fixture
def requorum(capsys: pytest.CaptureFixture[str]) -> Command:
    def call(*arguments: object) -> tuple[int, str]:
        code = cli.main([str(argument) for argument in arguments])
        return code, " ".join("".join(capsys.readouterr()).split())

    return call


@pytest.fixture(scope="module")
def key(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_key(tmp_path_factory.mktemp("keys") / "ops")


@pytest.fixture(scope="module")
def originals(tmp_path_factory: pytest.TempPathFactory, key: Path) -> Path:
    parent = tmp_path_factory.mktemp("runs")
    write_sealed(parent / "signed", signer_of(key))
    write_sealed(parent / "unsigned")
    write_all(write_run(parent / "old"))
    return parent


@pytest.fixture
def signed(originals: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(originals / "signed", tmp_path / "signed"))


@pytest.fixture
def unsigned(originals: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(originals / "unsigned", tmp_path / "unsigned"))


@pytest.fixture
def old(originals: Path, tmp_path: Path) -> Path:
    """A finished run of a version without seals."""
    return Path(shutil.copytree(originals / "old", tmp_path / "old"))


def digest(directory: Path) -> str:
    return seals.digest_of((directory / "seal.json").read_bytes())


def cut(directory: Path) -> None:
    journal = directory / "journal.jsonl"
    journal.write_bytes(b"".join(journal.read_bytes().splitlines(keepends=True)[:52]))


def forge(directory: Path) -> None:
    rechain(directory / "journal.jsonl", lambda _, text: text.replace('"pid":4711', '"pid":4712'))


def test_an_intact_run_says_what_is_proven_and_is_not_written_to(
    requorum: Command, signed: Path, unsigned: Path, key: Path
) -> None:
    before = {path: path.stat().st_mtime_ns for path in signed.parent.rglob("*")}
    for arguments, expected in [
        ([unsigned], "Anyone who can write here can replace them together with an unsigned seal."),
        ([unsigned, "--digest", digest(unsigned)], "since the given digest was recorded. but not Who wrote the files."),
        ([signed], "but not Whose key that is."),
        ([signed, "--allowed-signers", allow(key)], "The key of ops@example.com signed exactly these files."),
    ]:
        code, output = requorum("verify", *arguments)
        assert (code, expected in output, "INTACT" in output) == (0, True, True), output
    assert {path: path.stat().st_mtime_ns for path in signed.parent.rglob("*")} == before


def test_plain_openssh_checks_the_signature(signed: Path, key: Path) -> None:
    command = ["ssh-keygen", "-Y", "verify", "-f", allow(key), "-I", "ops@example.com", "-n", "requorum"]
    command += ["-s", signed / "seal.json.sig"]
    seal = (signed / "seal.json").read_bytes()
    assert subprocess.run(command, input=seal, capture_output=True).returncode == 0
    assert subprocess.run(command, input=seal + b" ", capture_output=True).returncode != 0


def mutate(path: Path, how: str, chance: random.Random) -> Path:
    """Apply one mutation, and return the path that verification must name."""
    data = path.read_bytes()
    at = chance.randrange(len(data))
    match how:
        case "flip":
            path.write_bytes(data[:at] + bytes([data[at] ^ 1 << chance.randrange(8)]) + data[at + 1 :])
        case "cut":
            path.write_bytes(data[:at])
        case "insert":
            path.write_bytes(data[:at] + b" " + data[at:])
        case "append":
            path.write_bytes(data + b"\n")
        case "add":
            path = path.with_name(f".{path.name}")
            path.write_bytes(data)
        case "remove" | "link" | "pipe":
            path.unlink()
            if how == "link":
                (same := next(p for p in path.parents if p.name.endswith("signed")).with_name("same")).write_bytes(data)
                path.symlink_to(same)
            elif how == "pipe":
                os.mkfifo(path)
    return path


def test_each_of_200_mutations_is_found(signed: Path, unsigned: Path) -> None:
    chance = random.Random(32)
    kinds = ("flip", "flip", "flip", "cut", "insert", "append", "add", "remove", "link", "pipe")
    for number in range(200):
        directory = (signed, unsigned)[number % 2]
        path = chance.choice(sorted(directory.iterdir()))
        path = chance.choice(sorted(path.iterdir())) if path.is_dir() else path
        how, original = chance.choice(kinds), path.read_bytes()
        mutated = mutate(path, how, chance)
        found = verify(directory)
        assert found.status is not Status.INTACT, (number, how, path)
        if path.name != "seal.json":  # an edited entry of an unsigned seal is reported as a change of its file
            assert str(mutated.relative_to(directory)) in {finding.path for finding in found.findings}, (how, path)
        mutated.unlink(missing_ok=True)
        path.write_bytes(original)
    assert verify(signed).status is verify(unsigned).status is Status.INTACT


def test_every_difference_is_named(requorum: Command, unsigned: Path) -> None:
    (unsigned / BACKUP).unlink()
    (unsigned / "report.html").write_text("RECOVERED")
    (unsigned / "empty").mkdir()
    (unsigned / "loop").symlink_to(unsigned)
    (unsigned / "two\nINTACT").touch()
    code, output = requorum("verify", unsigned)
    assert code == 1
    for line in (f"removed {BACKUP}", "changed report.html", "added empty", "added loop", "added two⟨U+000A⟩INTACT"):
        assert line in output


def test_a_signature_cannot_be_removed_or_replaced(signed: Path, key: Path, tmp_path: Path) -> None:
    other = signer_of(make_key(tmp_path / "other"))
    data = (signed / "seal.json").read_bytes()
    (signed / "seal.json.sig").write_bytes(other.sign(data))
    assert "it was made by" in verify(signed).findings[0].detail
    seals.write_seal(signed, replace(seals.parse_seal(data), signer=other.fingerprint), other)
    assert "the journal says that it is signed by" in verify(signed).findings[0].detail
    (signed / "seal.json.sig").unlink()
    seals.write_seal(signed, replace(seals.parse_seal(data), signer=""), None)
    assert "but it names no key" in verify(signed).findings[0].detail


def test_a_complete_forgery_fails_against_the_digest_or_the_signers(signed: Path, key: Path, tmp_path: Path) -> None:
    for name, signer in (("forged", None), ("resigned", signer_of(make_key(tmp_path / "other")))):
        write_sealed(tmp_path / name, signer)
        assert verify(tmp_path / name).status is Status.INTACT
        assert verify(tmp_path / name, digest=digest(signed)).status is Status.DAMAGED
        assert verify(tmp_path / name, allowed_signers=allow(key)).status is Status.DAMAGED
    assert verify(signed, allowed_signers=allow(key, 'namespaces="git"')).status is Status.DAMAGED


@pytest.mark.parametrize(("is_edited", "word"), [(False, "MISMATCH"), (True, "DAMAGED")])
def test_intact_files_under_another_seal_are_not_called_damaged(
    signed: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], is_edited: bool, word: str
) -> None:
    if is_edited:
        (signed / "report.html").write_text("edited", encoding="utf-8")
    for option in ("--digest=" + "0" * 64, f"--allowed-signers={allow(make_key(tmp_path / word))}"):
        assert cli.main(["verify", str(signed), option]) == 1
        assert re.findall(r"(?m)^[A-Z]+", capsys.readouterr().out) == [word]


def test_a_signature_that_cannot_be_checked_is_no_success(signed: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(signed))
    assert verify(signed).status is Status.UNUSABLE


def test_a_missing_seal_is_never_success(requorum: Command, unsigned: Path, old: Path, tmp_path: Path) -> None:
    anchor = digest(unsigned)
    (unsigned / "seal.json").unlink()
    killed = write_run(tmp_path / "killed", interrupted)
    for directory, why in ((unsigned, "should have one"), (old, "wrote no seals"), (killed, "was killed")):
        code, output = requorum("verify", directory)
        assert (code, "UNSEALED" in output, why in output) == (3, True, True), output
    assert requorum("verify", unsigned, "--digest", anchor)[0] == 1


def test_unusable_input(requorum: Command, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for path in (tmp_path, tmp_path / "file", tmp_path / "nowhere"):
        assert (requorum("verify", path)[0], requorum("report", path)[0]) == (4, 2)
    for option in ("--digest", "--allowed-signers"):
        with pytest.raises(SystemExit, match="4"):
            requorum("verify", tmp_path, option, "")


@pytest.mark.parametrize("kind", ["signed", "old"])
@pytest.mark.parametrize("damage", [cut, forge])
@pytest.mark.parametrize("removed", ["", "report.html", "summary.json"])
def test_nothing_is_rendered_from_a_cut_or_rewritten_journal(
    requorum: Command, request: pytest.FixtureRequest, kind: str, damage: Callable[[Path], None], removed: str
) -> None:
    directory = request.getfixturevalue(kind)
    damage(directory)
    if removed:
        (directory / removed).unlink()
    before = contents(directory)
    code, output = requorum("report", directory)
    assert (code, "Nothing was written." in output, "is intact" in output) == (1, True, False)
    assert requorum("verify", directory)[0] == 1
    assert contents(directory) == before


def test_a_deleted_backup_is_found_without_a_seal(requorum: Command, old: Path) -> None:
    (old / BACKUP).unlink()
    assert (requorum("verify", old)[0], requorum("report", old)[0]) == (1, 1)


def test_removed_reports_are_restored_and_edited_ones_are_kept(requorum: Command, signed: Path) -> None:
    before = contents(signed)
    (signed / "report.html").unlink()
    next(signed.glob("allure-results/*-result.json")).unlink()
    assert requorum("report", signed)[0] == 0
    assert contents(signed) == before
    (signed / "report.html").write_text("edited")
    assert requorum("report", signed)[0] == 1
    assert (signed / "report.html").read_text() == "edited"


def test_a_report_that_would_differ_from_the_sealed_one_is_not_written(requorum: Command, tmp_path: Path) -> None:
    write_all(write_run(tmp_path))
    (tmp_path / "report.html").write_text("the page of another version")
    seals.write_seal(tmp_path, seals.seal_of(tmp_path, ""), None)
    (tmp_path / "report.html").unlink()
    assert requorum("report", tmp_path)[0] == 1
    assert not (tmp_path / "report.html").exists()


def test_a_killed_run_is_rendered_but_not_sealed(requorum: Command, tmp_path: Path) -> None:
    write_run(tmp_path, interrupted)
    running = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(running, fcntl.LOCK_SH)
    assert "still in progress" in requorum("report", tmp_path)[1]
    os.close(running)
    assert requorum("report", tmp_path)[0] == 0
    assert "INTERRUPTED" in (tmp_path / "report.html").read_text()
    assert requorum("verify", tmp_path)[0] == 3


def test_a_later_allure_page_is_not_covered(requorum: Command, signed: Path) -> None:
    (signed / "allure.html").write_text("later")
    code, output = requorum("verify", signed)
    assert (code, "allure.html is not covered" in output) == (0, True)


def test_a_sealed_journal_takes_no_record(unsigned: Path) -> None:
    with pytest.raises(JournalError, match="is sealed"):
        Journal(unsigned / "journal.jsonl").add(Noted("", "", "late"))
    assert verify(unsigned).status is Status.INTACT


def test_sealing_takes_a_backups_hash_from_the_journal(tmp_path: Path) -> None:
    recorded = seals.describe(write_run(tmp_path) / BACKUP)
    (tmp_path / BACKUP).write_bytes(b"changed after it was verified")
    assert seals.seal_of(tmp_path, "").files[BACKUP] == recorded


def test_sealing_takes_a_volumes_hashes_from_its_unchanged_checksum_file(tmp_path: Path) -> None:
    volume = write_run(tmp_path) / "backup/etcd-0"
    volume.mkdir()
    (volume / "db").write_bytes(b"as it was fetched")
    recorded = seals.describe(volume / "db")
    (volume / "SHA256SUMS").write_text(f"{recorded}  db\n")
    digest = seals.describe(volume / "SHA256SUMS")
    Journal(tmp_path / "journal.jsonl").add(
        BackupVerified("", "etcd-0", "/data", "backup/etcd-0/SHA256SUMS", digest, "")
    )
    (volume / "db").write_bytes(b"changed after it was verified")
    assert seals.seal_of(tmp_path, "").files["backup/etcd-0/db"] == recorded
    (volume / "SHA256SUMS").write_text(f"{'0' * 64}  db\n")
    assert seals.seal_of(tmp_path, "").files["backup/etcd-0/db"] == seals.describe(volume / "db")


def first_record(pattern: str, value: str) -> Callable[[Path], None]:
    return lambda path: rechain(path, lambda n, text: re.sub(pattern, value, text, count=1) if n == 1 else text)


JOURNALS: dict[str, tuple[Callable[[Path], object], str]] = {
    "huge line": (lambda path: os.truncate(path, 100 << 20), "longer than 32 MiB"),
    "foreign": (lambda path: path.write_text(json.dumps({"level": "info"}) + "\n"), "not a record of a Requorum"),
    "no newline": (lambda path: path.write_bytes(b"\x1f\x8b\x08"), "not a record of a Requorum"),
    "deep value": (first_record('"cluster":"prod"', '"cluster":' + "[" * 200_000 + "]" * 200_000), "nested too deeply"),
    "number for text": (first_record('"cluster":"prod"', '"cluster":7'), "'cluster' has an invalid value"),
    "unknown mode": (first_record('"mode":"recovery"', '"mode":"x"'), "'mode' has an invalid value"),
    "list item": (first_record(r'"argv":\[', '"argv":[null,'), "'argv' has an invalid value"),
    "time": (first_record('"at":"[^"]*"', '"at":"yesterday"'), "not a UTC time"),
}


@pytest.mark.parametrize("name", JOURNALS)
def test_a_bad_journal_gets_a_finding(requorum: Command, tmp_path: Path, name: str) -> None:
    damage, expected = JOURNALS[name]
    damage(write_run(tmp_path) / "journal.jsonl")
    for command in ("verify", "report"):
        code, output = requorum(command, tmp_path)
        assert (code, expected in output) == (1, True), output


def test_a_key_is_accepted_on_any_of_its_lines(signed: Path, key: Path) -> None:
    other = allow(key, 'namespaces="git"').read_text().replace("ops@", "git@")
    signers = allow(key, 'namespaces="requorum"')
    own = signers.read_text()
    signers.write_text(other + own)
    assert verify(signed, allowed_signers=signers).principal == "ops@example.com"
    signers.write_text(f"{other}# {own}")
    assert verify(signed, allowed_signers=signers).status is Status.DAMAGED


def test_allowed_signers_from_windows_are_read_or_name_their_fault(requorum: Command, signed: Path, key: Path) -> None:
    signers = allow(key)
    text = f"{signers.read_text()}\n# Zürich\n"
    for codec in ("utf-8-sig", "utf-16"):
        signers.write_text(text, encoding=codec, newline="\r\n")
        assert verify(signed, allowed_signers=signers).principal == "ops@example.com"
    signers.write_text(text, encoding="latin-1")
    code, output = requorum("verify", signed, "--allowed-signers", signers)
    assert code != 0
    assert "save the file as UTF-8" in " ".join(output.split())


@pytest.mark.parametrize(
    ("option", "expected"),
    [('valid-before="20210101"', 0), ('valid-before="20200101"', 1), ('valid-after="20990101"', 1)],
)
def test_an_expired_key_counts_for_the_runs_of_its_time(
    requorum: Command, key: Path, tmp_path: Path, option: str, expected: int
) -> None:
    signer = signer_of(key)
    run = write_run(tmp_path / "run", signer=signer.fingerprint)
    rechain(run / "journal.jsonl", lambda _, text: text.replace('"at":"2026', '"at":"2020'))
    seals.write_seal(run, seals.seal_of(run, signer.fingerprint), signer)
    code, output = requorum("verify", run, "--allowed-signers", allow(key, option))
    assert (code, "no longer valid. It was valid at 2020" in output) == (expected, not expected), output


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    (tmp_path / "snapshot.db").write_bytes(Sample("3.4.23").snapshot())
    (tmp_path / "a-config.tar.gz").write_text("settings")
    Journal(tmp_path / "journal.jsonl").add(Noted("backup", "a", "saved"))
    files = {path.name: SavedFile.of(path) for path in tmp_path.iterdir()}
    saved = read_saved_snapshot(tmp_path / "snapshot.db")
    revision, keys = saved.revision, saved.key_count
    manifest = Manifest("prod", "c1", datetime.now(UTC), "a", "3.4.23", revision, keys, files, {"b": "down"})
    (tmp_path / "manifest.json").write_text(manifest.text())
    return tmp_path


def test_a_good_backup_is_intact_and_is_not_taken_for_a_run(requorum: Command, backup: Path) -> None:
    before = contents(backup)
    code, output = requorum("verify", backup)
    assert (code, "INTACT" in output, "configuration of b was not saved" in output) == (0, True, True), output
    assert "is a backup" in requorum("report", backup)[1]
    assert contents(backup) == before


@pytest.mark.parametrize("name", ["snapshot.db", "a-config.tar.gz", "journal.jsonl", "manifest.json"])
def test_a_changed_or_missing_file_of_a_backup_is_named(requorum: Command, backup: Path, name: str) -> None:
    path = backup / name
    for damage in (lambda: path.write_bytes(path.read_bytes()[::-1]), path.unlink):
        damage()
        code, output = requorum("verify", backup)
        assert (code, f"mismatch {path}" in output) == (1, True), output


@pytest.mark.parametrize(("field", "code"), [("revision", 1), ("format", 4)])
def test_a_wrong_manifest_differs_from_a_newer_one(requorum: Command, backup: Path, field: str, code: int) -> None:
    path = backup / "manifest.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {field: 99999}))
    assert requorum("verify", backup)[0] == code


def test_a_report_alone_leads_to_its_directory(requorum: Command, tmp_path: Path) -> None:
    write_sealed(tmp_path)
    code, output = requorum("verify", tmp_path / "report.html")
    assert code == Status.UNUSABLE
    assert output.strip().endswith(f"verify {tmp_path}")
    assert "snapshot" not in output
