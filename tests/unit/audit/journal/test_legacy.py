"""Journals of the first release are read with their typed fields filled in. New records are never reinterpreted."""

import hashlib
import json
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal, Tail
from requorum.audit.journal.records import ChangeEnded, Noted, PhaseEnded, Record, VerdictGiven
from requorum.audit.report.conclusion import conclude
from requorum.audit.report.model import Effect
from requorum.audit.report.render import read_report, write_all

# The texts are spelled out, not imported, so that rewording one in the library fails these tests.
WRITABLE = "writes are possible again"
FINISH = "finish the recovery: the same command without --abort"
NEVER_WRITTEN = (
    "nothing was ever written to it by the v3 API: it is new, holds v2 data only, or every member was emptied and "
    "founded it again"
)
MARKER = "/var/lib/requorum/recovery.json"
STEP = {"step": "test_a[etcd-0]", "host": "etcd-0"}
Fields = dict[str, object]


def write_old_journal(directory: Path, *records: Fields) -> Journal:
    """Write the records with the fields, line format and hashes of the first release."""
    previous, lines = "0" * 64, []
    for number, record in enumerate(records, start=1):
        fields = {"number": number, "at": f"2026-11-23T02:41:{number:02}.000000Z", "pid": 7, **record}
        body = json.dumps(fields, ensure_ascii=False, separators=(",", ":"))
        digest = hashlib.sha256(f"{previous}\n{body}".encode()).hexdigest()
        lines.append(f'{body[:-1]},"previous":"{previous}","hash":"{digest}"}}\n')
        previous = digest
    (directory / "journal.jsonl").write_text("".join(lines), encoding="utf-8")
    return Journal(directory / "journal.jsonl")


def read_old(directory: Path, record: Fields) -> Record:
    journal = write_old_journal(directory, record)
    [entry] = journal.entries()
    assert Tail(journal.path).new() == [entry]
    return entry.record


def run(mode: str, *argv: str) -> Fields:
    return {
        "kind": "run", "run": "r", "recovery": "r", "cluster": "prod", "mode": mode, "operator": "anna", "machine": "m",
        "argv": ["runbook/", *argv], "versions": [], "inventory": "prod.yaml", "inventory_sha256": "",
    }  # fmt: skip


def note(text: str) -> Fields:
    return {"kind": "note", **STEP, "text": text}


def change(shown: str) -> Fields:
    return {"kind": "change-ended", **STEP, "change": "c", "shown": shown, "result": "done", "detail": ""}


def failed_step(phase: str, advice: str) -> list[Fields]:
    failure = {"outcome": "failed", "expected": "e", "found": "f", "advice": advice}
    return [
        {"kind": "word-ended", **STEP, "word": phase, "text": "t", **failure},
        {"kind": "step-ended", **STEP, "outcome": "failed", "reason": "x"},
    ]


def ended(result: str, code: int) -> Fields:
    members = {"survivor": "", "healthy": ["etcd-0"], "missing": []}
    return {"kind": "ended", "result": result, "exit": code, "verdict": "", **members, "writable_at": "", "answer": ""}


@pytest.mark.parametrize(
    ("text", "topic"),
    [
        (WRITABLE, "writable"),
        ("the way back was taken: it is out again", "rolled-back"),
        ("THE WAY BACK DID NOT COME TO ITS END: expected a; found b", "rollback-failed"),
        ("by hand: restart the node service", "manual-task"),
        ("it takes writes, as the cluster did before this run", ""),
    ],
)
def test_an_old_note_gets_its_topic_and_keeps_its_text(tmp_path: Path, text: str, topic: str) -> None:
    record = read_old(tmp_path, note(text))
    assert isinstance(record, Noted)
    assert (record.text, record.topic) == (text, topic)


@pytest.mark.parametrize(
    ("shown", "writes", "removes"),
    [
        (f"--- /dev/null\n+++ {MARKER}\n@@ -0,0 +1 @@\n+{{}}", MARKER, ""),
        (f"--- {MARKER}\n+++ {MARKER}\n@@ -1 +1 @@\n-a\n+b", MARKER, ""),
        (f"write {MARKER}", MARKER, ""),
        (f"rm {MARKER}", "", MARKER),
        ("rm '/etc/a b'", "", "/etc/a b"),
        ("rm ….requorum-new below /etc/etcd", "", ""),
        ("rm what's left", "", ""),
        (f"cat {MARKER}", "", ""),
    ],
)
def test_an_old_change_gets_the_path_it_writes_or_removes(
    tmp_path: Path, shown: str, writes: str, removes: str
) -> None:
    record = read_old(tmp_path, change(shown))
    assert isinstance(record, ChangeEnded)
    assert (record.writes, record.removes) == (writes, removes)


@pytest.mark.parametrize(("proof", "headline"), [(NEVER_WRITTEN, "HEALTHY BUT EMPTY"), ("3 of 3 answer", "HEALTHY")])
def test_an_old_verdict_still_warns_of_an_empty_cluster(tmp_path: Path, proof: str, headline: str) -> None:
    verdict = {"verdict": "healthy", "proof": [proof], "advice": [], "survivor": "", "loss": "", "hosts": []}
    write_old_journal(tmp_path, run("recovery"), {"kind": "verdict", **verdict}, ended("healthy", 0))
    assert conclude(read_report(tmp_path)).headline == headline


@pytest.mark.parametrize(
    ("advice", "command"),
    [(f"first this\n{FINISH}", "pytest runbook/"), (f"{FINISH}; or undo by hand", "pytest runbook/ --abort")],
)
def test_an_old_abort_suggests_finishing_only_if_it_came_too_late(tmp_path: Path, advice: str, command: str) -> None:
    write_old_journal(tmp_path, run("abort", "--abort"), *failed_step("precondition", advice), ended("refused", 6))
    assert conclude(read_report(tmp_path)).next_command == command


def test_an_old_journal_verifies_and_is_rendered_without_being_modified(tmp_path: Path) -> None:
    events = [note(WRITABLE), change(f"rm {MARKER}"), note("the way back was taken: it is out again")]
    journal = write_old_journal(tmp_path, run("recovery"), *events, *failed_step("action", ""), ended("failed", 1))
    original = journal.path.read_bytes()
    write_all(tmp_path)
    report = read_report(tmp_path)
    assert (report.chain.records, report.chain.fault) == (7, "")
    assert report.chain.head == json.loads(original.splitlines()[-1])["hash"]
    assert report.writable_at == "2026-11-23T02:41:02.000000Z"
    assert report.steps[0].effect is Effect.ROLLED_BACK
    assert journal.path.read_bytes() == original


@pytest.mark.parametrize(
    "record",
    [
        Noted("s", "h", WRITABLE),
        ChangeEnded("s", "h", "c", f"rm {MARKER}", "done", ""),
        PhaseEnded("s", "h", "precondition", "t", "failed", "e", "f", FINISH),
        VerdictGiven("healthy", (NEVER_WRITTEN,), (), "", "", ()),
    ],
)
def test_the_text_of_a_new_record_has_no_meaning(tmp_path: Path, record: Record) -> None:
    journal = Journal(tmp_path / "journal.jsonl")
    journal.add(record)
    assert [entry.record for entry in journal.entries()] == [record]
