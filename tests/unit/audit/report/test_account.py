"""The HTML report, the Allure results and summary.json give the same account of a run."""

import json
import re
import shutil
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.legacy import NOT_ASKED
from requorum.audit.journal.records import (
    BackupVerified,
    Confirmed,
    Ended,
    KeysDiscarded,
    Noted,
    RepairFound,
    StoreMeasured,
)
from requorum.audit.report.account import account_of
from requorum.audit.report.html import render_page
from requorum.audit.report.render import read_report, render_missing, write_all
from requorum.audit.report.summary import summarize
from requorum.common.text import visible
from requorum.common.times import duration
from requorum.plugin.outcome import tally
from requorum.run.loss import JOIN_ROLLBACK_LOSS, NO_LOSS, SINCE_FORCED, Loss, Unread
from tests.unit.audit import journals, recoveries, sealed_runs
from tests.unit.audit.report.accounts import FORCED, LOSSLESS, UNREAD, answers_of, stating, with_fields
from tests.unit.audit.report.pages import RUNS, Page

SURVIVOR = journals.SURVIVOR


def words(text):
    return "".join(text.replace("`", "").split())


def write(directory, *, adding=(), changing=lambda record: record):
    """Write a recovery with more records before its last one, and return its report."""
    *records, last = ((seconds, changing(record)) for seconds, record in journals.recovery())
    journals.JournalWriter(directory).write(iter([*records, *((last[0], record) for record in adding), last]))
    write_all(directory)
    return read_report(directory)


def read_results(directory):
    results = [json.loads(file.read_bytes()) for file in directory.glob("allure-results/*-result.json")]
    return {result["fullName"].partition(": ")[2]: result for result in results}


@pytest.mark.parametrize("run", ["recovery", "refused", "interrupted"])
def test_the_three_reports_agree(tmp_path: Path, run: str) -> None:
    sealed_runs.write_run(tmp_path, RUNS[run])
    page = words(Page(write_all(tmp_path).read_text()).text)
    summary = json.loads((tmp_path / "summary.json").read_bytes())
    results = read_results(tmp_path)
    environment = words((tmp_path / "allure-results/environment.properties").read_text().replace("\\ ", " "))

    assert {"what_broke", "left_to_do"} <= set(summary["account"])
    for name, answer in summary["account"].items():
        label, headline, detail = answer["label"], answer["headline"], visible(answer["detail"])
        assert words(label + headline) in page
        assert all(words(line) in page for line in detail.splitlines() if not line.startswith("Problems:"))
        assert words(f"{label} = {headline}. {detail}") in environment
        result = results[f"account[{name}]"]
        assert result["titlePath"] == [result["name"]] == [f"{label}: {headline}"]
        assert (result["status"] in ("broken", "unknown")) == answer["needs_attention"]

    steps = [result for name, result in results.items() if not name.startswith(("account[", "survey["))]
    assert len(steps) == sum(summary["steps"].values())
    assert Counter(step["status"] for step in steps)["passed"] == summary["steps"].get("passed", 0)
    counts = results["account[run]"]["name"]
    for outcome, count in summary["steps"].items():
        assert f"{count} {outcome}" in counts
        assert words(f"{count} {outcome}") in page
    assert f", {summary['changes_made']} change" in counts
    assert counts.endswith(duration(summary["seconds"]))
    assert re.search(f"Duration(tothelastrecord)?{words(duration(summary['seconds']))}", page)
    began = results["account[what_broke]"]["start"]
    assert results["account[run]"]["stop"] - began == pytest.approx(summary["seconds"] * 1000, abs=1)


def test_allure_shows_a_possible_loss_without_failing_the_run(tmp_path: Path) -> None:
    recoveries.write_run(tmp_path, recoveries.FIRST, recoveries.survey(), recoveries.forced(), recoveries.recovered())
    tmp_path /= recoveries.FIRST
    write_all(tmp_path)
    loss = read_results(tmp_path)["account[data_loss]"]
    assert (loss["name"], loss["status"]) == ("Data loss: Possible", "unknown")
    assert "Data loss: Possible" in json.loads((tmp_path / "allure-results/executor.json").read_bytes())["reportName"]
    first = (tmp_path / "allure-results/environment.properties").read_text().splitlines()[:4]
    assert [line.partition(" = ")[0] for line in first] == [
        r"What\ broke",
        r"Is\ it\ over",
        r"Data\ loss",
        r"Left\ to\ do",
    ]


@pytest.mark.parametrize(
    ("loss", "headline"),
    [
        (NO_LOSS, "None"),
        (replace(NO_LOSS, uninspected=("b",)), "Possible"),
        (replace(NO_LOSS, has_replaced_writes=True), "Possible"),
        (replace(NO_LOSS, other_histories="The writes of b are lost."), "Possible"),
        (replace(NO_LOSS, earlier=("The writes of an earlier survivor are lost.",)), "Possible"),
        (replace(NO_LOSS, left_out=("b",)), "Possible"),
        (Loss(unread=Unread.UNKNOWN), "Possible"),
        (SINCE_FORCED, "Possible"),
        (JOIN_ROLLBACK_LOSS, "Possible"),
    ],
)
def test_the_headline_is_none_only_if_nothing_can_be_lost(tmp_path: Path, loss: Loss, headline: str) -> None:
    answer = account_of(write(tmp_path, changing=with_fields("verdict", loss=str(loss)))).answers["data_loss"]
    assert (answer.headline, answer.needs_attention) == (headline, headline != "None")
    assert loss.assess(()).certainty == headline


@pytest.mark.parametrize(
    ("unread", "headline"), [(Unread.ALL_READ, "Certain: 12 keys"), (Unread.UNKNOWN, "Certain: at least 12 keys")]
)
def test_discarded_keys_are_counted(tmp_path: Path, unread: Unread, headline: str) -> None:
    def change(record):
        record = with_fields("host", reached=True)(record)
        return with_fields("verdict", loss=str(Loss(unread=unread)))(record)

    report = write(tmp_path, adding=[KeysDiscarded(("b",), only_count=10, changed_count=2)], changing=change)
    assert account_of(report).answers["data_loss"].headline == headline
    assert summarize(report)["lost_keys"] == 12


def test_a_later_count_of_the_keys_replaces_the_surveys_revision(tmp_path: Path) -> None:
    stores = [("before", SURVIVOR, 40), ("before", SURVIVOR, 41, 1200), ("after", SURVIVOR, 10**9, 1201)]
    report = write(tmp_path, adding=[StoreMeasured(*store) for store in stores])
    assert account_of(report).answers["keys"].headline == "1,200 before, 1,201 after"
    assert (summarize(report)["revision_before"], summarize(report)["revision_after"]) == (41, 10**9)


def test_the_list_of_discarded_keys_has_the_count_from_before(tmp_path: Path) -> None:
    records = [StoreMeasured("before", SURVIVOR, 40), KeysDiscarded((SURVIVOR,), key_count=7, revision=42)]
    summary = summarize(write(tmp_path, adding=records))
    assert (summary["keys_before"], summary["revision_before"], summary["keys_after"]) == (7, 42, None)


def test_a_missing_member_and_a_manual_task_need_attention(tmp_path: Path) -> None:
    write(tmp_path, changing=with_fields("ended", missing=("b",), by_hand=("Restart the API server on b.",)))
    flagged = {result["name"] for result in read_results(tmp_path).values() if result["status"] == "unknown"}
    assert {"Is it over: Yes, without 1 member", "Left to do: 1 task"} <= flagged


@pytest.mark.parametrize(("copy", "headline"), [("", "Only on the hosts"), ("backup/a", "Copied off the hosts")])
def test_the_account_says_whether_a_backup_has_left_the_hosts(tmp_path: Path, copy: str, headline: str) -> None:
    report = write(tmp_path, changing=with_fields("backup", copy=copy))
    assert account_of(report).answers["backups"].headline == headline


def test_an_inventory_without_confirmation_means_that_nobody_was_asked(tmp_path: Path) -> None:
    page = Page(render_page(write(tmp_path, changing=with_fields(Confirmed.kind, how=NOT_ASKED)))).text
    assert "Nobody was asked" in page
    assert "Confirmed by" not in page


def test_an_unsealed_copy_does_not_say_that_it_is_signed(tmp_path: Path) -> None:
    write(tmp_path / "run", changing=with_fields("ended", signer="SHA256:key"))
    assert re.search("signed", (tmp_path / "run/report.html").read_text(), re.IGNORECASE)
    (tmp_path / "copy").mkdir()
    shutil.copy(tmp_path / "run/journal.jsonl", tmp_path / "copy")
    render_missing(tmp_path / "copy")
    page = Page((tmp_path / "copy/report.html").read_text()).text
    assert "SHA256:key" not in page
    assert "not sealed" in page


def test_the_time_without_writes_is_that_of_the_key_facts(tmp_path: Path) -> None:
    parts = (recoveries.survey(leader_lost=recoveries.LEADER_LOST), recoveries.forced(), recoveries.recovered())
    report = recoveries.write_run(tmp_path, recoveries.FIRST, *parts)
    assert str(account_of(report).answers["is_over"]) == "Yes. Writes were impossible for about 10 min 22 s."
    assert summarize(report)["seconds_without_writes"] == summarize(report)["seconds_without_quorum"] == 622


def test_a_broken_journal_answers_nothing(tmp_path: Path) -> None:
    write(tmp_path, changing=with_fields("verdict", loss=str(NO_LOSS)))
    journal = tmp_path / "journal.jsonl"
    journal.write_bytes(journal.read_bytes() + b"{}\n")
    assert [answer.headline for answer in account_of(read_report(tmp_path)).answers.values()] == ["Unknown"]


HEALTHY = ("serving",) * 3


def ending(result, verdict):
    return [(1, Ended(result, 0, verdict, "", recoveries.HOSTS[:3], (), "", ""))]


def test_an_undelete_loses_nothing(tmp_path: Path) -> None:
    parts = (
        recoveries.survey(HEALTHY, "undelete"),
        recoveries.step("test_write_keys"),
        ending("recovered", "undelete"),
    )
    assert "data_loss" not in answers_of(tmp_path, *parts)


def test_a_backup_that_two_runs_have_verified_counts_once(tmp_path: Path) -> None:
    backup = BackupVerified("step", recoveries.HOSTS[0], "/backup/data", "", "", "")
    answers_of(tmp_path, recoveries.survey(), [(0, backup)])
    fetched = [(0, replace(backup, copy="backup/data.tar"))]
    answer = answers_of(tmp_path, recoveries.survey(), fetched, name=recoveries.SECOND)["backups"]
    assert str(answer) == "Copied off the hosts. 1 verified backup, on the control node."


def test_an_abort_without_changes_has_rolled_nothing_back(tmp_path: Path) -> None:
    answers = answers_of(tmp_path, recoveries.survey(HEALTHY, "healthy"), ending("aborted", "healthy"), mode="abort")
    assert "is_over" not in answers


@pytest.mark.parametrize(("states", "left"), [(HEALTHY, "Nothing"), (("stopped",) * 3, "Repair the cluster")])
def test_an_aborted_restore_leaves_only_the_fault_that_it_found(tmp_path: Path, states, left: str) -> None:
    answers_of(tmp_path, recoveries.survey(states, "restore"), recoveries.step("test_fence", 1))
    parts = (recoveries.survey(("fenced",) * 3, "unfinished"), recoveries.step("test_undo"), ending("aborted", ""))
    assert answers_of(tmp_path, *parts, name=recoveries.SECOND, mode="abort")["left_to_do"].headline == left


def test_an_interrupted_check_has_no_recovery_to_resume(tmp_path: Path) -> None:
    answers = answers_of(tmp_path, recoveries.survey(HEALTHY, "healthy"), mode="checks")
    assert answers["left_to_do"].headline == "Run the command again"


def test_members_that_were_only_stopped_accepted_no_writes_either(tmp_path: Path) -> None:
    started = recoveries.step("test_start_members")
    parts = (recoveries.survey(("stopped",) * 3, "restartable"), started, ending("recovered", "restartable"))
    detail = answers_of(tmp_path, *parts)["is_over"].detail
    assert detail == "Writes were impossible for at least 5 s. The start of that time was not recorded."


def test_every_printed_page_has_the_runs_name_as_text_and_a_number(tmp_path: Path) -> None:
    report = write(tmp_path, changing=with_fields("run", cluster='a"</style>'))
    style = render_page(report).partition("</style>")[0]
    assert rf'@bottom-left {{ content: "a\000022 \00003c \00002f style\00003e , run {report.run.run}"; }}' in style
    assert "counter(page)" in style


@pytest.mark.parametrize(
    ("first", "has_forced", "second", "headline"),
    [
        (UNREAD, True, stating(LOSSLESS), "Possible"),
        (UNREAD, False, stating(LOSSLESS), "None"),
        (LOSSLESS, True, stating(SINCE_FORCED, "unfinished"), "None"),
        (LOSSLESS, True, stating(replace(SINCE_FORCED, has_replaced_writes=True), "unfinished"), "Possible"),
    ],
)
def test_the_losses_of_two_runs_add_up(tmp_path: Path, first, has_forced, second, headline) -> None:
    answers_of(tmp_path, stating(first), recoveries.forced() if has_forced else recoveries.step("test_fence", 1))
    assert answers_of(tmp_path, second, name=recoveries.SECOND)["data_loss"].headline == headline


def test_a_later_run_keeps_the_counts(tmp_path: Path) -> None:
    records = [KeysDiscarded(("b",), only_count=2, deleted_count=20, users=("ada",))]
    answers_of(tmp_path, stating(LOSSLESS), recoveries.forced(), [(0, record) for record in records])
    summary = summarize(recoveries.write_run(tmp_path, recoveries.SECOND, stating(SINCE_FORCED, "unfinished")))
    assert summary["account"]["data_loss"]["headline"] == "Certain: 22 keys, 1 user"
    assert (summary["loss"]["extent"], summary["loss"]["counts"]["deleted_keys"]) == ("some", 20)


@pytest.mark.parametrize(
    ("first", "returned", "lost_keys", "headline"),
    [
        (FORCED, (2, 3), 0, "None"),
        (FORCED, (2, 3), 4, "Certain: 4 keys"),
        (FORCED, (2,), 0, "Possible"),
        (FORCED, (2,), 4, "Certain: at least 4 keys"),
        (FORCED, (2, 9), 0, "Possible"),
        (replace(FORCED, has_replaced_writes=True), (2, 3), 0, "Possible"),
        (UNREAD, (2, 3), 0, "Possible"),
    ],
)
def test_returned_voters_settle_the_loss_once_the_rest_is_no_quorum(tmp_path, first, returned, lost_keys, headline):
    answers_of(tmp_path, stating(first), recoveries.forced())
    records = [(0, KeysDiscarded((f"h{voter}",), only_count=lost_keys, voters=(voter,))) for voter in returned]
    account = account_of(
        recoveries.write_run(tmp_path, recoveries.SECOND, stating(SINCE_FORCED, "unfinished"), records)
    )
    assert account.loss.headline == headline
    assert ("h2, h3" in account.loss.learnt) == (headline in ("None", "Certain: 4 keys"))


@pytest.mark.parametrize(("unread", "headline"), [(("b",), "None"), (("b", "c"), "Possible")])
def test_a_resumed_removal_remembers_that_the_member_had_nothing_more(tmp_path: Path, unread, headline) -> None:
    first = replace(NO_LOSS, uninspected=("b",), why_complete="Any words.")
    answers_of(tmp_path, stating(first, "degraded"), recoveries.step("test_fence", 1))
    second = stating(replace(NO_LOSS, uninspected=unread), "unfinished")
    assert answers_of(tmp_path, second, name=recoveries.SECOND)["data_loss"].headline == headline


@pytest.mark.parametrize(
    ("part", "headline"),
    [({"lost_keys": 3}, "Certain: at least 3 keys"), ({"given_up": ("-",)}, "Certain: some writes")],
)
def test_a_run_without_lists_states_the_loss_that_it_has_foreseen(tmp_path: Path, part, headline) -> None:
    assert answers_of(tmp_path, stating(replace(UNREAD, **part)), recoveries.forced())["data_loss"].headline == headline


@pytest.mark.parametrize(("is_altered", "headline"), [(True, "None"), (False, "Certain: 4 keys")])
def test_a_result_that_contradicts_the_confirmation_says_why(tmp_path: Path, is_altered, headline) -> None:
    listed = KeysDiscarded(("b",), changed_count=4, is_altered=is_altered)
    loss = account_of(
        recoveries.write_run(tmp_path, recoveries.FIRST, stating(NO_LOSS, "degraded"), [(0, listed)])
    ).loss
    assert (loss.headline, bool(loss.learnt)) == (headline, not is_altered)


def listing(*tasks):
    *events, end = recoveries.step("test_list")
    notes = [Noted(end[1].step, "", task, "manual-task", is_lasting=task == "Restart.") for task in tasks]
    return [*events, *((0, note) for note in notes), end]


@pytest.mark.parametrize(
    ("second", "still_open"),
    [
        ([], ("Restart.", "Keep b off.")),
        (recoveries.step("test_list", end="killed"), ("Restart.", "Keep b off.")),
        (recoveries.step("test_list", 1), ("Restart.", "Keep b off.")),
        (listing("Keep b off."), ("Restart.", "Keep b off.")),
        (listing(), ("Restart.",)),
    ],
)
def test_a_task_is_open_until_its_step_passes_without_it(tmp_path: Path, second, still_open) -> None:
    answers_of(tmp_path, stating(LOSSLESS), recoveries.forced(), listing("Restart.", "Keep b off."))
    for name, steps in ((recoveries.SECOND, second), (recoveries.THIRD, [])):
        report = recoveries.write_run(tmp_path, name, stating(SINCE_FORCED, "unfinished"), steps)
        assert summarize(report)["tasks"] == still_open
        total = tally(Journal(tmp_path / name / "journal.jsonl"))
        assert (*total.inherited_tasks, *total.manual_tasks) == still_open


@pytest.mark.parametrize("loss", [LOSSLESS, Loss(why_none="Any words.", is_salvaged=True)])
@pytest.mark.parametrize(("lost_keys", "headline"), [(0, "None"), (1, "Certain: at least 1 key")])
def test_only_a_listed_loss_refutes_what_all_files_have_shown(tmp_path: Path, loss, lost_keys, headline) -> None:
    listed = KeysDiscarded(("b",), only_count=lost_keys, doubt="It is torn.")
    assert answers_of(tmp_path, stating(loss, "restore"), [(0, listed)])["data_loss"].headline == headline


def test_a_doubt_about_the_old_data_is_the_reason_for_unknown(tmp_path: Path) -> None:
    answers = answers_of(tmp_path, stating(NO_LOSS, "restore"), [(0, KeysDiscarded(("b",), doubt="It is torn."))])
    assert str(answers["data_loss"]) == "Possible. Some old data was not fully compared. It is torn."


def test_the_loss_of_a_restore_is_not_unknown(tmp_path: Path) -> None:
    answers = answers_of(tmp_path, stating(Loss("Any words.", extent="since-snapshot"), "restore"))
    assert answers["data_loss"].headline == "Possible: writes since the snapshot"


def test_a_renewal_is_no_unfinished_recovery(tmp_path: Path) -> None:
    repair = RepairFound("certificates", "Renew", recoveries.HOSTS, is_alone=True, no_return_steps=())
    answers = answers_of(tmp_path, recoveries.survey(HEALTHY, "unfinished"), [(0, repair)])
    assert answers["what_broke"].headline == "No member had failed"


def test_an_aborted_restore_has_no_quorum_from_the_second_stop_to_the_second_start(tmp_path: Path) -> None:
    answers_of(tmp_path, recoveries.survey(HEALTHY, "restore"), *(recoveries.step("test_fence", n) for n in range(3)))
    starts = [recoveries.step("test_remove_fence", n) for n in range(3)]
    parts = (recoveries.survey(("fenced",) * 3, "unfinished"), *starts, ending("aborted", ""))
    report = recoveries.write_run(tmp_path, recoveries.SECOND, *parts, mode="abort")
    assert summarize(report)["seconds_without_writes"] == 3 * 3600 - 10 + 5


def test_a_host_is_fenced_with_its_own_last_change(tmp_path: Path) -> None:
    *changes, (_, phase_end), step_end = recoveries.step("test_fence")
    parts = (recoveries.survey(("serving",), "restore"), changes, [(10, phase_end), step_end])
    assert summarize(recoveries.write_run(tmp_path, recoveries.FIRST, *parts))["seconds_without_writes"] == 10
