"""The period in which writes can be missing is the same in the journal, summary.json and the report."""

from __future__ import annotations

from pathlib import Path

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import AssessedLoss, ForcedLog, LossPeriod, VerdictGiven

PERIOD = LossPeriod("2026-11-23T02:13:50.000000Z", "", "a lost contact then.", "Writes after about 02:13:50 UTC")


def test_journal_keeps_the_period_and_the_largest_ids(tmp_path: Path) -> None:
    largest = 2**64 - 1
    loss = AssessedLoss("unknown", forced=ForcedLog(largest, 2, 9, 9, (largest,), ()), period=PERIOD)
    verdict = VerdictGiven("lost", (), (), "a", "Some.", ("a",), assessed_loss=loss)
    Journal(tmp_path / "journal.jsonl").add(verdict)
    assert [entry.record for entry in Journal(tmp_path / "journal.jsonl").entries(strict=True)] == [verdict]
