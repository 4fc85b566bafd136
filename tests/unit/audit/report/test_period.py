"""The period in which writes can be missing is the same in the journal, summary.json and the report."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import AssessedLoss, ForcedLog, KeysDiscarded, LossPeriod, RunOutline, VerdictGiven
from requorum.audit.report.account import account_of
from requorum.audit.report.html import render_page
from requorum.audit.report.summary import summarize
from requorum.audit.report.terms import KEPT
from requorum.run.loss import SINCE_FORCED, Loss, MissingWrites, Unread
from tests.unit.audit import recoveries

PERIOD = LossPeriod(
    "2026-11-23T02:13:50.000000Z", "", "a lost contact then.", "Writes after about 02:13:50 UTC may be missing"
)
HEADLINE = "Possible: writes after about 02:13:50 UTC may be missing"
FORCED = Loss("Kept.", Unread.UNKNOWN, extent="none", forced=ForcedLog(1, 2, 9, 9, (1, 2, 3), (1,)))
TIMED = FORCED.with_missing(MissingWrites(PERIOD.evidence, PERIOD))
LOSSLESS = FORCED.with_missing(MissingWrites("a was the last leader.", is_none=True))
UNKNOWN = FORCED.with_missing(MissingWrites("The log is gone."))
FORCED_AGAIN = replace(UNKNOWN, is_forced_again=True, forced=None)


def stating(loss: Loss, verdict: str = "lost") -> list[recoveries.Timed]:
    *hosts, (seconds, given) = recoveries.survey(("stopped",) * 3, verdict)
    assert isinstance(given, VerdictGiven)
    return [*hosts, (seconds, replace(given, loss=loss.statement, assessed_loss=loss.assess(given.hosts)))]


def test_journal_keeps_the_period_and_the_largest_ids(tmp_path: Path) -> None:
    largest = 2**64 - 1
    loss = AssessedLoss("unknown", forced=ForcedLog(largest, 2, 9, 9, (largest,), ()), period=PERIOD)
    verdict = VerdictGiven("lost", (), (), "a", "Some.", ("a",), assessed_loss=loss)
    Journal(tmp_path / "journal.jsonl").add(verdict)
    assert [entry.record for entry in Journal(tmp_path / "journal.jsonl").entries(strict=True)] == [verdict]


def test_summary_and_page_give_the_period(tmp_path: Path) -> None:
    report = recoveries.write_run(
        tmp_path, recoveries.FIRST, stating(TIMED), recoveries.forced(), recoveries.recovered()
    )
    summary = summarize(report)
    assert summary["loss"]["extent"] == "unknown"
    assert summary["loss"]["period"] == {"since": PERIOD.since, "until": None, "evidence": PERIOD.evidence}
    assert str(account_of(report).answers["data_loss"]) == f"{HEADLINE}. {KEPT}\n{PERIOD.evidence}"
    assert TIMED.statement == f"Possible. {PERIOD.headline}. {KEPT} {PERIOD.evidence}"
    assert "<title>writes may be missing: 02:13:50 to " in render_page(report)


def test_counted_keys_take_the_headline_and_the_period_stays(tmp_path: Path) -> None:
    counted = [(0, KeysDiscarded(("b",), only_count=2))]
    loss = account_of(
        recoveries.write_run(tmp_path, recoveries.FIRST, stating(TIMED), recoveries.forced(), counted)
    ).loss
    assert loss is not None
    assert (loss.headline, loss.total.period) == ("Certain: at least 2 keys", PERIOD)
    assert f"{PERIOD.headline}.\n{PERIOD.evidence}" in loss.detail


@pytest.mark.parametrize(("first", "headline"), [(TIMED, HEADLINE), (LOSSLESS, "None")])
@pytest.mark.parametrize(("second", "verdict"), [(SINCE_FORCED, "unfinished"), (FORCED_AGAIN, "lost")])
def test_resumed_run_keeps_the_answer(tmp_path: Path, first: Loss, headline: str, second: Loss, verdict: str) -> None:
    earlier = account_of(recoveries.write_run(tmp_path, recoveries.FIRST, stating(first), recoveries.forced()))
    recalled = second.recall(earlier.recovery.runs)
    assert recalled.statement == first.statement
    assert (recalled.stable_lines, recalled.untimed) == (second.stable_lines, second.untimed)
    report = recoveries.write_run(tmp_path, recoveries.SECOND, stating(recalled, verdict))
    assert account_of(report).answers["data_loss"].headline == headline


def test_period_of_an_interrupted_run_holds_only_for_the_same_wal() -> None:
    earlier = [RunOutline("first", verdict="lost", assessed_loss=TIMED.assess(["a"]))]
    assert UNKNOWN.recall(earlier) == TIMED
    longer = replace(UNKNOWN, forced=ForcedLog(1, 2, 10, 9, (1, 2, 3), (1,)))
    assert longer.recall(earlier) == longer


def test_the_period_of_an_earlier_release_reads_as_possible_too() -> None:
    recorded = replace(PERIOD, headline="Writes after about 02:13:50 UTC, if there were any")
    assert recorded.statement == PERIOD.headline
