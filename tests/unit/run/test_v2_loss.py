"""The screen, the report and summary.json all say that a restore loses a backup's v2 keys."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.report.builder import build_report
from requorum.audit.report.summary import summarize
from requorum.common.decisions import UNDECIDED
from requorum.plugin.output.confirm import confirmation_text
from requorum.statefulset.data.copies import Copies
from requorum.statefulset.data.snapshot import Ingredients
from requorum.statefulset.rules.work import Forecast
from tests.unit.builders import emptied, inventory, stopped
from tests.unit.plugin.output.restoring_run import SNAPSHOT, restoring
from tests.unit.statefulset.builders import EMPTY, REVISION, crashing, survey
from tests.unit.statefulset.fake_inspector import diagnose

LOST = "The backup's 3 v2 keys are lost, because a snapshot contains only v3 data."


@pytest.mark.parametrize("first_host", [emptied(0), stopped(0)], ids=["no data", "newer data"])
def test_every_account_has_the_same_loss(tmp_path: Path, first_host) -> None:
    run = restoring(tmp_path, first_host, emptied(1), emptied(2), chosen=inventory(accept_loss=True), v2_keys=3)
    run.begin()
    run.journal.add(run.make_verdict_record(None, has_alarm=False))
    summary = summarize(build_report(list(Journal(run.journal.path).entries())))
    assert LOST in " ".join(confirmation_text(run).split())
    assert summary["account"]["data_loss"]["headline"] == "Certain: 3 v2 keys, and possibly writes since the snapshot"
    assert LOST in summary["account"]["data_loss"]["detail"]
    assert summary["loss"]["v2_keys"] == 3


def test_a_backup_without_v2_keys_loses_none(tmp_path: Path) -> None:
    assert "v2" not in confirmation_text(restoring(tmp_path, v2_keys=0))


def test_a_plan_of_an_earlier_release_still_matches(tmp_path: Path) -> None:
    loss = restoring(tmp_path, v2_keys=3).current_diagnosis.possible_loss
    assert loss.stable_lines == ["Every write since the snapshot was taken is lost."]


def test_a_statefulset_records_the_same_loss(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    restored = Forecast("the backup", REVISION, 1, 1, losses=("Every later write is lost.",))
    monkeypatch.setattr(Ingredients, "_forecast_restore", lambda self, given: restored)
    ingredients = Ingredients(Copies(tmp_path), {}, replace(SNAPSHOT, v2_keys=3), "", UNDECIDED, "3.5.16")
    forecast = ingredients.forecast(is_serving=False)
    down = survey(crashing(0), crashing(1), crashing(2))
    diagnosis = diagnose(down, {1: EMPTY, 2: EMPTY}, predicted=forecast)
    assert LOST in diagnosis.loss
    assert diagnosis.possible_loss.assess(()).v2_keys == 3
