"""On generated journals, the account states only what a run has observed, and every report states the same loss."""

import html
import json
import tempfile
from pathlib import Path

from hypothesis import given, settings
from hypothesis import strategies as st

from requorum.audit.journal.records import Ended, LossPeriod
from requorum.audit.report.account import account_of
from requorum.audit.report.allure import write_results
from requorum.audit.report.html import render_page
from requorum.audit.report.summary import summarize
from requorum.run.loss import NO_LOSS, Loss, MissingWrites, Unread
from tests.unit.audit import recoveries
from tests.unit.audit.recoveries import HOSTS, step
from tests.unit.audit.report.accounts import LOSSLESS, UNREAD, with_fields

PERIOD = LossPeriod(
    recoveries.LEADER_LOST, "", "It lost its leader then.", "Writes after about 02:31:07 UTC may be missing"
)
LOSSES = {
    "None": [LOSSLESS, NO_LOSS],
    "Possible": [
        UNREAD,
        UNREAD.with_missing(MissingWrites(PERIOD.evidence, PERIOD)),
        Loss("Every later write is lost.", extent="since-snapshot"),
    ],
    "Certain": [
        Loss("Its tail is dropped.", Unread.ALL_READ, extent="some"),
        Loss("Every later write is lost.", extent="since-snapshot", has_lost_writes=True),
        Loss("Every later write is lost.", extent="since-snapshot").with_v2("Its v2 keys are lost.", 3),
    ],
}
FORCE = [
    step("test_fence", 1),
    step("test_fence", 2),
    step("test_stop_survivor"),
    step("test_force_new_cluster"),
    step("test_restart_without_force", end="writable"),
    step("test_join", 1, through=0),
]
"""Any beginning of these steps is a run that has ended early."""


@st.composite
def runs(draw):
    states = draw(st.tuples(*[st.sampled_from(["serving", "not-serving", "stopped", "unreachable"])] * 3))
    verdicts = ["lost", "unproven", "degraded"] if "serving" in states else ["lost", "unproven", "restartable"]
    verdict = draw(st.sampled_from(verdicts))
    word = draw(st.sampled_from(list(LOSSES)))
    loss = draw(st.sampled_from(LOSSES[word]))
    count = draw(st.integers(0, len(FORCE))) if verdict == "lost" else 0
    return states, verdict, word, loss, count


@settings(max_examples=60, derandomize=True, deadline=None)
@given(runs())
def test_the_account_has_only_observations_and_one_loss(run) -> None:
    states, verdict, word, loss, count = run
    stated = with_fields("verdict", loss=loss.statement, assessed_loss=loss.assess(HOSTS[:3]))
    survey = [(seconds, stated(record)) for seconds, record in recoveries.survey(states, verdict)]
    ended = [(1, Ended("failed", 1, verdict, HOSTS[0], (), (), "", ""))]
    with tempfile.TemporaryDirectory() as name:
        report = recoveries.write_run(Path(name), recoveries.FIRST, survey, *FORCE[:count], ended)
        results = Path(name) / recoveries.FIRST / "allure-results"
        results.mkdir()
        write_results(report, results)
        in_allure = {json.loads(file.read_text())["name"] for file in results.glob("*-result.json")}
    account = account_of(report)
    page = html.unescape(render_page(report))

    serving = {host for host, state in zip(HOSTS, states, strict=False) if state == "serving"}
    stopped = {HOSTS[1], HOSTS[2], HOSTS[0]} if count >= 3 else set(HOSTS[1 : count + 1])
    if serving and not serving & stopped:  # Whatever served in the survey was left alone.
        assert account.seconds_without_writes is None
        assert "Writes were impossible" not in page
        assert "Quorum was lost" not in page
    assert serving.isdisjoint(account.failed_hosts)
    if set(states) <= {"serving", "unreachable"}:
        assert "failed" not in account.answers["what_broke"].headline

    headline = account.answers["data_loss"].headline
    assert loss.statement.startswith(f"{word}. ")
    assert headline.startswith(word)
    assert account.loss.brief.startswith(headline)
    assert headline in page
    assert summarize(report)["account"]["data_loss"]["headline"] == headline
    assert any(title.endswith(f": {headline}") for title in in_allure)


def test_a_period_says_what_may_be_missing_and_what_is_kept() -> None:
    statement = UNREAD.with_missing(MissingWrites(PERIOD.evidence, PERIOD)).statement
    assert statement.startswith(f"Possible. {PERIOD.headline}. Whatever the surviving data had is kept.")
