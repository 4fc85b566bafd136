"""The journal: hash chain, partial lines, concurrent writers, full disks, tampering and invalid UTF-8."""

import errno
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from requorum.audit.journal.file import Journal, JournalError, Tail
from requorum.audit.journal.records import CommandRan, Confirmed, Noted, Planned, PlannedStep, Record, StepEnded

NOTE = Noted("test_fence[etcd-1]", "etcd-1", "ümläut → ☃")


@pytest.fixture
def journal(tmp_path: Path) -> Journal:
    return Journal(tmp_path / "journal.jsonl")


def note(text: str) -> Noted:
    return Noted("", "", text)


def ended(step: str) -> StepEnded:
    return StepEnded(step, "etcd-1", "passed", "")


def texts(journal: Journal) -> list[str]:
    return [entry.record.text for entry in journal.entries() if isinstance(entry.record, Noted)]


def test_what_was_written_is_read(journal: Journal) -> None:
    plan = Planned((PlannedStep("test_a[h]", 10, "A", "h", "stage 1", "38.1"),))
    written: list[Record] = [NOTE, plan]
    for record in written:
        journal.add(record)
    entries = list(journal.entries())
    assert [e.record for e in entries] == written
    assert [e.number for e in entries] == [1, 2]
    assert {e.pid for e in entries} == {os.getpid()}
    assert all(e.at.endswith("Z") and e.at[10] == "T" for e in entries)


def test_each_line_contains_the_previous_hash(journal: Journal) -> None:
    for n in range(3):
        journal.add(note(str(n)))
    lines = [json.loads(line) for line in journal.path.read_text(encoding="utf-8").splitlines()]
    assert [line["previous"] for line in lines] == ["0" * 64, lines[0]["hash"], lines[1]["hash"]]


@pytest.mark.parametrize("cut", [1, 20, 100])
def test_a_partial_last_line_is_truncated_and_the_chain_continues(journal: Journal, cut: int) -> None:
    """A kill during a write leaves a partial line."""
    journal.add(note("one"))
    journal.add(note("two"))
    content = journal.path.read_bytes()
    journal.path.write_bytes(content[:-cut])
    assert texts(journal) == ["one"]
    journal.add(note("three"))
    assert texts(journal) == ["one", "three"]


def test_a_partial_first_line_is_truncated(journal: Journal) -> None:
    journal.path.write_bytes(b'{"number":1,"at"')
    assert texts(journal) == []
    journal.add(note("one"))
    assert texts(journal) == ["one"]


def test_lines_longer_than_the_read_buffer_stay_intact(journal: Journal) -> None:
    for size in (65_530, 200_000, 10):
        journal.add(note("x" * size))
    journal.path.write_bytes(journal.path.read_bytes() + b'{"number":4' + b"x" * 70_000)
    journal.add(note("end"))
    assert [len(text) for text in texts(journal)] == [65_530, 200_000, 10, 3]


WRITER = """
import sys
from pathlib import Path
from unittest.mock import Mock
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import CommandRan, Confirmed, Noted
journal = Journal(Path(sys.argv[1]))
for n in range(25):
    journal.add(Noted("", sys.argv[2], str(n)))
"""


def test_several_processes_write_one_chain(journal: Journal) -> None:
    writers = [subprocess.Popen([sys.executable, "-c", WRITER, journal.path, str(n)]) for n in range(4)]
    assert [writer.wait(timeout=50) for writer in writers] == [0] * 4
    entries = list(journal.entries())
    assert [e.number for e in entries] == list(range(1, 101))
    for host in "0123":
        written = [e.record.text for e in entries if isinstance(e.record, Noted) and e.record.host == host]
        assert written == [str(n) for n in range(25)]


@pytest.fixture
def full_disk(tmp_path: Path) -> Iterator[Path]:
    directory = tmp_path / "full"
    directory.mkdir()
    done = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=4k", "full", directory], capture_output=True, check=False
    )
    if done.returncode != 0:
        pytest.skip(f"cannot mount a file system here: {done.stderr.decode().strip()}")
    yield directory
    subprocess.run(["umount", directory], check=True)


def test_a_full_disk_raises_and_keeps_earlier_records(full_disk: Path) -> None:
    journal = Journal(full_disk / "journal.jsonl")
    journal.add(note("one"))
    with pytest.raises(JournalError, match="No space left"):
        journal.add(note("x" * 8000))
    assert texts(journal) == ["one"]
    journal.add(note("two"))
    assert texts(journal) == ["one", "two"]


def test_a_line_that_failed_to_sync_is_truncated(journal: Journal, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a failed writeback the file has its new size but contains zeros."""
    journal.add(ended("one"))
    size = journal.path.stat().st_size

    def lost(fd: int) -> None:
        zeros = os.fstat(fd).st_size - size
        os.ftruncate(fd, size)
        os.ftruncate(fd, size + zeros)
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with monkeypatch.context() as patched:
        patched.setattr(os, "fsync", lost)
        with pytest.raises(JournalError, match="Input/output error"):
            journal.add(ended("two"))
    journal.add(ended("three"))
    assert [entry.record for entry in journal.entries()] == [ended("one"), ended("three")]


def test_a_missing_directory_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(JournalError, match="cannot be written"):
        Journal(tmp_path / "gone" / "journal.jsonl").add(NOTE)


def write_three(journal: Journal) -> list[bytes]:
    for text in ("one", "two", "three"):
        journal.add(note(text))
    return journal.path.read_bytes().splitlines(keepends=True)


@pytest.mark.parametrize(
    ("changed", "line"),
    [
        (lambda a, b, c: [a, b.replace(b"two", b"TWO"), c], 2),
        (lambda a, b, c: [a, c], 2),
        (lambda a, b, c: [a, c, b], 2),
        (lambda a, b, c: [b, c], 1),
        (lambda a, b, c: [a, b, b, c], 3),
        (lambda a, b, c: [a, b.replace(b'"pid":', b'"pid":1'), c], 2),
        (lambda a, b, c: [a, b.replace(b'"}\n', b'","more":""}\n'), c], 2),
        (lambda a, b, c: [a, b.replace(b'"pid":', b'"pid": '), c], 2),
        (lambda a, b, c: [a, b"\n", c], 2),
        (lambda a, b, c: [a, b"[1, 2]\n", c], 2),
        (lambda a, b, c: [a, b'"text"\n', c], 2),
        (lambda a, b, c: [a, b"null\n", c], 2),
        (lambda a, b, c: [a, b"{}\n", c], 2),
        (lambda a, b, c: [a, b"\xff\xfe\n", c], 2),
    ],
)
def test_tampering_is_found_at_its_line(journal: Journal, changed: object, line: int) -> None:
    lines = write_three(journal)
    journal.path.write_bytes(b"".join(changed(*lines)))  # type: ignore[operator]
    with pytest.raises(JournalError, match=f"line {line}:"):
        list(journal.entries())


@pytest.mark.parametrize(
    "last", [b"[1, 2]\n", b"null\n", b"no json\n", b"{}\n", b'{"number":"x","hash":"y"}\n', b"\xff\n"]
)
def test_nothing_is_appended_after_an_invalid_line(journal: Journal, last: bytes) -> None:
    write_three(journal)
    damaged = journal.path.read_bytes() + last
    journal.path.write_bytes(damaged)
    with pytest.raises(JournalError):
        journal.add(NOTE)
    assert journal.path.read_bytes() == damaged


SURROGATE = os.fsdecode(b"caf\xe9 \xff")
"""What a command line or a file name that is not UTF-8 looks like in Python."""


def test_text_that_is_not_utf8_is_kept_readable(journal: Journal) -> None:
    journal.add(note(SURROGATE))
    journal.add(note("after"))
    first, second = texts(journal)
    assert second == "after"
    assert first.startswith("caf")
    journal.path.read_bytes().decode("utf-8")  # and the file itself is UTF-8
    assert texts(journal)[0].encode("utf-8")  # so the reports can be written


def test_a_line_separator_in_a_text_does_not_split_the_line(journal: Journal) -> None:
    text = "a\u2028b\u0085c\x0bd\re\nf\x00g"
    tail = Tail(journal.path)
    journal.add(note(text))
    assert texts(journal) == [text]
    assert [e.record for e in tail.new()] == [note(text)]


def test_a_text_that_looks_like_the_end_of_a_record(journal: Journal) -> None:
    text = 'a","previous":"b","hash":"c"}'
    journal.add(note(text))
    journal.add(note("after"))
    assert texts(journal) == [text, "after"]


def test_records_of_another_writer_join_the_chain(journal: Journal) -> None:
    journal.add(note("one"))
    Journal(journal.path).add(note("two"))
    journal.add(note("three"))
    assert texts(journal) == ["one", "two", "three"]


def test_tail_returns_only_new_entries(journal: Journal) -> None:
    tail = Tail(journal.path)
    assert tail.new() == []
    journal.add(note("one"))
    assert [e.record for e in tail.new()] == [note("one")]
    assert tail.new() == []
    with journal.path.open("ab") as file:
        file.write(b'{"half')
    assert tail.new() == []
    journal.add(note("two"))
    assert [e.record for e in tail.new()] == [note("two")]


@pytest.mark.parametrize("line", [b"[1]\n", b"null\n", b"no json\n", b"{}\n", b"\xff\n"])
def test_tail_rejects_an_invalid_line(journal: Journal, line: bytes) -> None:
    journal.path.write_bytes(line)
    with pytest.raises(JournalError):
        Tail(journal.path).new()


COMMAND = CommandRan("", "etcd-1", "uptime", 0, 5, "", "")


def test_commands_can_be_left_out_but_still_count_in_the_chain(journal: Journal) -> None:
    lookalike = note('{"number":1,"at":"","pid":1,"kind":"command",')
    for record in (COMMAND, lookalike, COMMAND):
        journal.add(record)
    assert [(entry.number, entry.record) for entry in journal.entries(with_commands=False)] == [(2, lookalike)]
    assert [entry.record for entry in Tail(journal.path).new()] == [lookalike]
    assert Tail(journal.path, with_commands=True).new() == list(journal.entries())
    journal.path.write_bytes(journal.path.read_bytes().replace(b"uptime", b"reboot"))
    with pytest.raises(JournalError, match="line 1: the hash chain is broken"):
        list(journal.entries(with_commands=False))


@pytest.mark.parametrize(("syncs_steps", "count"), [(True, 2), (False, 1)])
def test_a_confirmation_is_synced_even_if_steps_are_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, syncs_steps: bool, count: int
) -> None:
    monkeypatch.setattr(os, "fsync", sync := Mock())
    journal = Journal(tmp_path / "journal.jsonl", syncs_steps=syncs_steps)
    journal.add(ended("one"))
    journal.add(Confirmed("--confirm", "ada@desk", given=True))
    assert sync.call_count == count
