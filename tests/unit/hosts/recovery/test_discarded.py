"""A run lists the keys that it has discarded, with a command that reads them, and no fault of that list fails it."""

import shlex
import subprocess
import sys
import tarfile
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.audit.journal.records import BackupVerified, KeysDiscarded, Noted
from requorum.audit.report.render import write_all
from requorum.etcd.restore import Restore
from requorum.etcd.snapshot import Replayed, Snapshot
from requorum.hosts.diagnosis.assessment.capabilities import HISTORIES, REPLACE
from requorum.hosts.diagnosis.assessment.hosts import CRASHES, Assessment, DataStatus
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.operations.etcd import move_member_aside
from requorum.hosts.recovery.discarded.hosts import HostData
from requorum.hosts.recovery.discarded.rules import find_discarding_hosts
from requorum.hosts.recovery.run import Run
from requorum.inventory.model import Backup
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.backups.snapshot_file import read_file
from requorum.offline.salvage.compaction import write_compacted
from requorum.offline.salvage.reading.sides import measure_loss
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.remote.probes.disk import Room
from requorum.run import discarded as listing
from requorum.run.choices import describe_choice
from requorum.run.copies import settle_copies
from requorum.run.diagnosis import RepairWork
from requorum.run.discarded import KEYS_IN_REPORT, list_discarded
from requorum.run.snapshots.search import search_runs
from requorum.run.verdict import Verdict
from tests.unit.builders import conf, inventory, stopped
from tests.unit.etcd.wal_writer import FIRST, Writer, field, number
from tests.unit.hosts.facts.samples import Sample
from tests.unit.local_shell import LocalShell
from tests.unit.safeguards.situation import Data

KEPT = {b"/same": b"1", b"/changed": b"1", b"/kept": b"1"}
OLD = {b"/same": b"1", b"/changed": b"hunter2", b"/only<b>\n\xff": b"hunter3", b"/only2": b""}


def text_field(tag: int, value: bytes) -> bytes:
    return number(tag << 3 | 2) + number(len(value)) + value


def database(path: Path, keys: dict[bytes, bytes]) -> Path:
    """Write a database with these keys, which has applied entry 1."""
    records = []
    for revision, (key, value) in enumerate(keys.items(), 2):
        record = text_field(1, key) + field(2, revision) + field(3, revision) + field(4, 1) + text_field(5, value)
        records.append((revision.to_bytes(8, "big") + b"_" + bytes(8), record))
    buckets = SnapshotStore(Sample("3.4.23").snapshot()).contents()
    meta = [(b"consistent_index", (1).to_bytes(8, "big"))]
    path.parent.mkdir(parents=True, exist_ok=True)
    write_database(path, buckets | {b"key": records, b"meta": meta}, checksum=False)
    return path


@dataclass
class FakeData:
    directory: Path
    old: dict[str, dict[bytes, bytes] | None]
    """None stands for a file that is not a database."""

    def kept(self) -> Path:
        return database(self.directory / "kept.db", KEPT)

    def copies(self, member: str) -> list[Path]:
        path = database(self.directory / member, self.old[member] or {})
        if self.old[member] is None:
            path.write_text("torn")
        return [path]


@pytest.fixture
def run(tmp_path: Path) -> Run:
    folder = tmp_path / "my run"
    folder.mkdir()
    begun = Run("recovery", inventory(accept_loss=True), folder, "r1", "ada@desk", 1, ())
    begun.begin()
    begun.create_backup_folder()
    return begun


def recorded(run: Run, kind: type) -> list:
    return [entry.record for entry in run.journal.entries() if isinstance(entry.record, kind)]


def discard(run: Run, **old: dict[bytes, bytes] | None) -> list[KeysDiscarded]:
    list_discarded(run, list(old), FakeData(run.backup_folder, old))
    return recorded(run, KeysDiscarded)


def paste(command: str) -> bytes:
    return subprocess.check_output([sys.executable, "-m", *shlex.split(command)], timeout=60)


def test_the_file_and_the_report_have_the_names_and_only_the_command_shows_values(run: Run) -> None:
    [record] = discard(run, a=OLD)
    listed = (run.folder / record.file).read_text()
    assert listed.splitlines()[:3] == ["~ /changed", "- /only2", r"- /only<b>\n\xff"]
    assert record.command in listed
    page = write_all(run.folder).read_text()
    assert "/only&lt;b&gt;" in page
    assert "hunter" not in listed + page + run.journal.path.read_text()
    assert b"/changed\nhunter2\n" in paste(record.command)


def test_the_command_works_before_the_encryption_after_its_failure_and_after_it(tmp_path: Path) -> None:
    identity = pytest.importorskip("pyrage").x25519.Identity.generate()
    key = tmp_path / "key"
    key.write_text(f"{identity}\n")
    backup = Backup(to=tmp_path / "nas", encrypt_to=(str(identity.to_public()),))
    folder = tmp_path / "reports/r1"
    folder.mkdir(parents=True)
    run = Run("recovery", replace(inventory(accept_loss=True), backup=backup), folder, "r1", "ada@desk", 1, ())
    run.begin()
    run.place_copies(0)
    run.create_backup_folder()
    [record] = discard(run, a=OLD)
    command = record.command.replace("KEY_FILE", shlex.quote(str(key)))
    assert b"/changed\nhunter2\n" in paste(command)

    mistyped = replace(run.inventory, backup=replace(backup, encrypt_to=("age1wrong",)))
    assert "are NOT encrypted" in settle_copies(folder, mistyped)
    assert b"/changed\nhunter2\n" in paste(command)

    assert "are encrypted" in settle_copies(folder, run.inventory)
    assert b"/changed\nhunter2\n" in paste(command)


@pytest.mark.parametrize("moment", ["unwritten", "current"])
def test_the_kept_data_is_read_only_if_the_old_data_has_writes(run: Run, tmp_path: Path, moment: str) -> None:
    for name, content in Data(moment).files("etcd-0").items():
        file = tmp_path / "old/member" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
    record = compare_files(run, tmp_path / "missing", tmp_path / "old")
    assert not record.has_loss
    assert ("missing does not exist" in record.doubt) == (moment == "current")
    assert bool(record.file) == (moment == "unwritten")
    assert "Keys in the kept data" not in write_all(run.folder).read_text()


def test_only_the_file_has_all_of_a_long_list(run: Run) -> None:
    [record] = discard(run, a={b"/k%d" % n: b"" for n in range(1000)})
    assert (record.only_count, len(record.only)) == (1000, KEYS_IN_REPORT)
    assert (run.folder / record.file).read_text().count("- /k") == 1000


def test_equal_lists_are_one_task_and_unreadable_data_stops_nothing(run: Run) -> None:
    discard(run, a=None, b=OLD, c=OLD, d=KEPT)
    notes = recorded(run, Noted)
    assert [note.topic for note in notes] == ["", "manual-task", ""]
    assert "could not be compared" in notes[0].text
    assert "of b, c has 2 keys that the kept data lacks, and 1 with" in notes[1].text


def test_a_list_leaves_the_last_room_to_the_journal(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listing, "measure_locally", lambda _: Room(1 << 20))
    [record] = discard(run, a=OLD)
    assert "has less than" in record.doubt
    assert list(run.folder.glob("discarded/*")) == []


def test_the_last_write_in_a_separate_wal_is_listed_and_can_be_read(run: Run, tmp_path: Path) -> None:
    wal = Writer()
    wal.snapshot(0, 0)
    wal.entry(1, 2)
    wal.entry(2, 2, text_field(4, text_field(1, b"/last") + text_field(2, b"hunter4")) + text_field(100, field(1, 7)))
    wal.state(2, commit=1)
    (tmp_path / FIRST).write_bytes(wal.content + bytes(4096))
    for label, file, name in (
        ("a-wal", tmp_path / FIRST, FIRST),
        ("a-data", database(tmp_path / "old", {}), "member/snap/db"),
        ("b-snapshot-after", database(tmp_path / "kept", KEPT), "snapshot.db"),
    ):
        with tarfile.open(run.backup_folder / f"{label}.tar.gz", "w:gz") as archive:
            archive.add(file, name)
        run.journal.add(BackupVerified("", label[0], "", f"backup/{label}.tar.gz", "", ""))
    run.diagnosis = HostDiagnosis(Verdict.DEGRADED, (), survivor="b")
    list_discarded(run, ["a"], HostData(run))
    [record] = recorded(run, KeysDiscarded)
    assert (record.only, record.doubt) == (("/last",), "")
    assert b"/last\nhunter4\n" in paste(record.command)


def write_member(directory: Path, wal_directory: Path, term: int, last_key: bytes) -> None:
    """Write a member's empty database, and a WAL with one write."""
    database(directory / "snap/db", {})
    wal = Writer()
    wal.snapshot(0, 0)
    wal.entry(1, term)
    wal.entry(2, term, text_field(4, text_field(1, last_key) + text_field(2, b"v")) + text_field(100, field(1, 7)))
    wal.state(term, commit=2)
    wal_directory.mkdir(parents=True, exist_ok=True)
    (wal_directory / FIRST).write_bytes(wal.content + bytes(4096))


def save_directories(run: Run, directory: Path) -> None:
    """Save each subdirectory, such as `a-data`, as a run saves a host's data."""
    for saved in directory.iterdir():
        with tarfile.open(run.backup_folder / f"{saved.name}.tar.gz", "w:gz") as archive:
            archive.add(saved, ".")
        run.journal.add(BackupVerified("", saved.name[0], "", f"backup/{saved.name}.tar.gz", "", ""))
    run.diagnosis = HostDiagnosis(Verdict.LOST, (), survivor="b")


@pytest.mark.parametrize("wal", ["data/member/wal", "data/wal", "wal"])
@pytest.mark.parametrize("old", ["member.bak", "old/member"])
def test_old_data_inside_a_data_directory_is_not_compared(run: Run, tmp_path: Path, wal: str, old: str) -> None:
    hosts = tmp_path / "hosts"
    write_member(hosts / "a-data/member", hosts / f"a-{wal}", 2, b"/lone-last")
    write_member(hosts / "b-data/member", hosts / f"b-{wal}", 3, b"/kept-last")
    for copy in (hosts / "a-data" / old, hosts / "b-data" / old):
        write_member(copy, copy / "wal", 9, b"/old-last")
    save_directories(run, hosts)
    list_discarded(run, ["a"], HostData(run))
    [record] = recorded(run, KeysDiscarded)
    assert (record.only, record.doubt) == (("/lone-last",), "")
    assert paste(record.command) == b"/lone-last\nv\n"


def test_no_wal_is_guessed_among_several_histories(run: Run, tmp_path: Path) -> None:
    hosts = tmp_path / "hosts"
    write_member(hosts / "a-data/one", hosts / "a-data/one/wal", 2, b"/last")
    write_member(hosts / "a-data/two", hosts / "a-data/two/wal", 9, b"/same")
    write_member(hosts / "b-data/member", hosts / "b-data/member/wal", 9, b"/same")
    save_directories(run, hosts)
    list_discarded(run, ["a"], HostData(run))
    [note] = recorded(run, Noted)
    assert "has no list of discarded keys" in note.text
    assert "different clusters or histories" in note.text


def test_the_writes_of_a_wal_without_its_database_are_listed(run: Run, tmp_path: Path) -> None:
    wal = Writer()
    puts = ((b"/same", b"1"), (b"/changed", b"2"), (b"/deleted", b"3"), (b"/last", b"4"))
    for index, (key, value) in enumerate(puts, 500):
        wal.entry(index, 2, text_field(4, text_field(1, key) + text_field(2, value)))
    wal.entry(504, 2, text_field(5, text_field(1, b"/deleted")))
    wal.state(2, commit=504)
    segment = tmp_path / "old/member/wal" / f"{3:016x}-{500:016x}.wal"
    segment.parent.mkdir(parents=True)
    segment.write_bytes(wal.content + bytes(4096))
    data = FakeData(tmp_path, {})
    data.copies = lambda member: [tmp_path / "old"]
    list_discarded(run, ["a"], data)
    [record] = recorded(run, KeysDiscarded)
    assert (record.only, record.changed, record.command) == (("/last",), ("/changed",), "")
    [note] = recorded(run, Noted)
    assert "has 1 key that the kept data lacks" in note.text


def test_a_comparison_counts_the_keys_of_both_sides(tmp_path: Path) -> None:
    kept = database(tmp_path / "kept.db", KEPT)
    old = database(tmp_path / "old.db", OLD)
    loss = measure_loss(kept, old)
    assert (loss.kept_count, loss.discarded_count, loss.only_discarded.count) == (3, 4, 2)
    assert "does not exist" in measure_loss(kept, tmp_path / "missing").doubt


@pytest.mark.parametrize("repair", [HISTORIES, REPLACE])
def test_a_repair_lists_its_hosts_unless_their_data_is_only_damaged(repair: str) -> None:
    diagnosis = HostDiagnosis(Verdict.UNFINISHED, (), repairs=(RepairWork(repair, ("a", "b"), (("id", "why"),)),))
    assert find_discarding_hosts(diagnosis, inventory()) == {"a", "b"}
    crashed = replace(diagnosis, assessments=(Assessment("b", DataStatus.FAULTY, reason=CRASHES),))
    assert find_discarding_hosts(crashed, inventory()) == {"a"}


@pytest.mark.parametrize(
    ("replayed", "accept_loss", "hosts"),
    [(None, True, {"a"}), (None, False, set()), (Replayed("7"), True, {"a"}), (Replayed(), True, set())],
)
def test_a_restore_lists_keys_if_it_goes_back(replayed: Replayed | None, accept_loss: bool, hosts: set[str]) -> None:
    plan = RestorePlan(Restore("", "", (), replayed=replayed))
    diagnosis = HostDiagnosis(Verdict.RESTORE, (), members=("a",), plans=(plan,))
    assert find_discarding_hosts(diagnosis, inventory(accept_loss=accept_loss)) == hosts


def test_a_restore_fetches_what_it_moved_aside_and_no_search_recommends_that(run: Run, tmp_path: Path) -> None:
    host = replace(stopped(0), conf=conf(0, ETCD_DATA_DIR=str(tmp_path / "etcd")))
    database(tmp_path / "etcd/member/snap/db", OLD)
    snapshot = Snapshot("nightly", 0, "", 4, 3, local_path=str(database(tmp_path / "nightly.db", KEPT)))
    run.recovery = run.name
    run.survey = {host.name: host}
    run.remotes = {host.name: LocalShell()}
    run.diagnosis = HostDiagnosis(Verdict.RESTORE, (), plans=(RestorePlan(Restore("", "", ()), snapshot),))
    assert HostData(run).copies(host.name) == []
    for change in move_member_aside(host, run.recovery):
        change.do(LocalShell())
    list_discarded(run, [host.name], HostData(run))
    [record] = recorded(run, KeysDiscarded)
    assert (record.only_count, record.changed) == (2, ("/changed",)), record.doubt
    assert search_runs(tmp_path) == []


def compare_files(run: Run, kept: Path, old: Path) -> KeysDiscarded:
    data = FakeData(run.folder, {})
    data.kept = lambda: kept
    data.copies = lambda member: [old]
    list_discarded(run, ["a"], data)
    return recorded(run, KeysDiscarded)[-1]


def with_deletion(path: Path, key: bytes) -> Path:
    buckets = SnapshotStore(database(path.with_name("base.db"), KEPT).read_bytes()).contents()
    deletion = ((5).to_bytes(8, "big") + b"_" + bytes(8) + b"t", text_field(1, key))
    write_database(path, buckets | {b"key": [*buckets[b"key"], deletion]})
    return path


def test_an_undone_deletion_is_listed_and_a_new_key_is_not(run: Run, tmp_path: Path) -> None:
    kept = database(tmp_path / "kept.db", KEPT | {b"/new": b""})
    old = with_deletion(tmp_path / "old.db", b"/same")
    record = compare_files(run, kept, old)
    assert (record.deleted, record.lost_keys, record.doubt) == (("/same",), 1, "")
    assert (run.folder / record.file).read_text().startswith("+ /same\n#")
    assert "/same" in write_all(run.folder).read_text()
    assert "loses the deletion of 1 key on b: /same." in describe_choice("a", "b", measure_loss(kept, old))


@pytest.mark.parametrize(("key", "deleted"), [(b"/same", ("/same",)), (b"/kept", ())])
def test_a_compacted_deletion_is_listed_or_doubted(run: Run, tmp_path: Path, key: bytes, deleted: tuple) -> None:
    write_compacted(read_file(with_deletion(tmp_path / "old.db", key), "old"), tmp_path / "compacted.db")
    record = compare_files(run, database(tmp_path / "kept.db", KEPT), tmp_path / "compacted.db")
    assert (record.deleted, bool(record.doubt)) == (deleted, not deleted)


def test_a_user_is_lost_only_with_the_later_data(run: Run, tmp_path: Path) -> None:
    for moment in ("current", "with-user"):
        (tmp_path / moment).write_bytes(Data(moment).snapshot())
    assert compare_files(run, tmp_path / "current", tmp_path / "with-user").users == ("joiner",)
    assert not compare_files(run, tmp_path / "with-user", tmp_path / "current").has_loss
