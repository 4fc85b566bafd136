"""Which backups the `--keep` options ask for."""

import random
from datetime import datetime, timedelta

import pytest

from requorum.offline.backups.retention import Retention


def parse(text: str) -> set[datetime]:
    return {datetime.fromisoformat(word) for word in text.split()}


@pytest.mark.parametrize(
    ("keep", "kept", "removed"),
    [
        pytest.param(Retention(daily=3), "", "", id="no backups"),
        pytest.param(Retention(last=2), "2026-05-02T08 2026-05-02T09", "2026-05-01", id="last"),
        pytest.param(
            Retention(daily=2), "2026-05-01T23:59:59 2026-05-02T00", "2026-04-30 2026-05-01T08", id="midnight"
        ),
        pytest.param(Retention(daily=3), "2026-01-09 2026-03-01 2026-05-02", "2026-01-08", id="empty days"),
        pytest.param(Retention(weekly=2), "2026-05-03 2026-05-04", "2026-04-26 2026-05-02", id="Monday begins a week"),
        pytest.param(Retention(weekly=2), "2026-12-27 2027-01-03", "2026-12-26 2026-12-31", id="a week in two years"),
        pytest.param(Retention(monthly=2), "2025-05-31 2026-05-02", "2025-05-01 2026-05-01", id="a year apart"),
        pytest.param(Retention(monthly=2), "2026-05-01 2026-05-03", "2026-05-02", id="the oldest fills a rule"),
        pytest.param(Retention(monthly=1), "2026-05-03", "2026-05-01 2026-05-02", id="a full rule"),
        pytest.param(Retention(1, 1, 1, 1), "2026-05-03", "2026-03-01 2026-04-01", id="rules overlap"),
        pytest.param(
            Retention(last=2, daily=2, monthly=2),
            "2026-04-30 2026-05-02 2026-05-03T08 2026-05-03T09",
            "2026-04-29 2026-05-01 2026-05-03T07",
            id="any rule keeps",
        ),
    ],
)
def test_the_rules(keep: Retention, kept: str, removed: str) -> None:
    assert keep.select(parse(kept) | parse(removed)) == parse(kept)


@pytest.mark.parametrize("seed", range(5))
def test_pruning_after_each_backup_loses_nothing_that_a_rule_needs_later(seed: int) -> None:
    draw = random.Random(seed)
    keep = Retention(draw.randint(0, 5), draw.randint(1, 14), draw.randint(1, 8), draw.randint(1, 12))
    now = datetime(2026, 11, 20)
    taken: list[datetime] = []
    stored: set[datetime] = set()
    while now < datetime(2028, 3, 10):
        is_outage = draw.random() < 0.01
        now += timedelta(hours=draw.randint(1, 900 if is_outage else 20))
        taken.append(now)
        stored = keep.select(stored | {now})
        assert now in stored
        assert len(stored) <= keep.last + keep.daily + keep.weekly + keep.monthly

    expected = set(taken[len(taken) - keep.last :])
    for count, period_of in (
        (keep.daily, datetime.date),
        (keep.weekly, lambda time: time.isocalendar()[:2]),
        (keep.monthly, lambda time: (time.year, time.month)),
    ):
        for period in sorted(set(map(period_of, taken)))[-count:]:
            expected.add(max(time for time in taken if period_of(time) == period))
    assert stored == expected
