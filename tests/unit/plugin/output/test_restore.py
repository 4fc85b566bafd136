"""What the operator types, reads and approves in a restore."""

import json
import re
import time
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from requorum.audit import plan_file
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import ChangeIntended, Planned, PlannedStep, VerdictGiven
from requorum.audit.plan_file import Basis, Plan, with_placeholders
from requorum.common import invocation
from requorum.common.request import Request
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.restore.procedure import RestoreProcedure
from requorum.plugin.outcome import outcome
from requorum.plugin.output import confirm, terminal
from requorum.plugin.output.confirm import NotConfirmedError, confirmation_text, resurvey_if_stale
from requorum.plugin.output.layout import flatten
from requorum.plugin.plans.approval import placeholders_of
from requorum.plugin.plans.differences import at_start, on_resume
from requorum.plugin.screens.state import show_state
from requorum.run.loss import Loss
from tests.unit.builders import emptied, inventory, name, unreachable
from tests.unit.plugin.output.restoring_run import HEALTHY, SNAPSHOT, restoring, with_snapshot


def test_the_confirmation_describes_the_snapshot_and_the_new_cluster(tmp_path: Path) -> None:
    text = flatten(confirmation_text(restoring(tmp_path, taken_at=time.time() - 3 * 86400 - 60)))
    assert "Snapshot: /b/snapshot.db Revision 7, 1,200 keys. SHA-256 abababababab." in text
    assert "UTC, 3 days ago." in text
    assert "a new token and new IDs" in text
    assert "The revision will be bumped by" in text
    assert "restart every client" not in text
    assert "The point of no return is starting the restored cluster." in text
    assert not re.search("surviv|forc|warning|accept_loss", text, re.IGNORECASE)


@pytest.mark.parametrize(
    ("snapshot", "expected"),
    [
        ({"has_checksum": False}, "Warning: The file has no checksum"),
        ({"key_count": 0}, "Warning: The snapshot contains no keys"),
        ({"v2_keys": 3}, "3 v2 keys are lost"),
        ({"v2_keys": None}, "Any v2 keys are lost"),
        ({"taken_at": None}, "Taken: at an unknown time"),
        ({"taken_at": None, "modified_at": 1e9}, "Taken: at an unknown time. The file is dated 2001"),
        ({"taken_at": 2.0**33}, "in the future"),
    ],
)
def test_the_confirmation_warns(tmp_path: Path, snapshot: dict[str, Any], expected: str) -> None:
    assert expected in flatten(confirmation_text(restoring(tmp_path, **snapshot)))


def test_hosts_that_are_not_restored_are_listed(tmp_path: Path) -> None:
    chosen = inventory(lost=[2], rejoin=[0])
    text = flatten(confirmation_text(restoring(tmp_path, emptied(0), emptied(1), unreachable(2), chosen=chosen)))
    assert f"Restore: {name(0)}. " in text
    assert f"Fence: {name(1)}. " in text
    assert f"No SSH: {name(2)}. " in text


def test_accepted_loss_is_in_the_confirmation(tmp_path: Path) -> None:
    text = flatten(confirmation_text(restoring(tmp_path, *HEALTHY, chosen=inventory(accept_loss=True))))
    assert "as `accept_loss: true` allows" in text


@pytest.mark.parametrize("is_same", [True, False], ids=["older", "another file"])
def test_only_another_snapshot_voids_the_confirmation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_same: bool
) -> None:
    run = restoring(tmp_path, taken_at=time.time())
    later = replace(SNAPSHOT, taken_at=time.time() - 600, sha256=SNAPSHOT.sha256 if is_same else "cd" * 32)
    monkeypatch.setattr(confirm, "FRESH_SECONDS", -1.0)
    found = with_snapshot(run.current_diagnosis, later)
    monkeypatch.setattr(inspection, "examine", lambda *_, **__: setattr(run, "diagnosis", found))
    if is_same:
        resurvey_if_stale(run)
        assert run.current_diagnosis.snapshot is later
    else:
        with pytest.raises(NotConfirmedError, match="cdcdcd"):
            resurvey_if_stale(run)


def test_the_survey_shows_the_snapshot_and_its_notes(tmp_path: Path) -> None:
    run = restoring(tmp_path, has_checksum=False, notes=("It has no checksum.",))
    text = flatten("\n".join(text for text, _ in show_state(run, is_verbose=True)))
    assert "verdict restore. Cluster prod " in text
    assert "Revision 7, 1,200 keys. Taken at an unknown time. It has no checksum. file 2.5 MB." in text


def test_a_restore_has_no_survivor_and_a_refused_one_is_no_restore(tmp_path: Path) -> None:
    run = restoring(tmp_path)
    [record], [refused] = (RestoreProcedure(one).records() for one in (run, restoring(tmp_path, *HEALTHY)))
    inspection.record_verdict(run)
    assert [e.record.survivor for e in run.journal.entries() if isinstance(e.record, VerdictGiven)] == [""]
    assert outcome(run, None, stopped=True).survivor == ""
    assert (record.is_restore, record.keys, refused.is_restore) == (True, 1200, False)


def test_a_plan_does_not_depend_on_the_token(tmp_path: Path) -> None:
    shown, stable = set(), set()
    for run in (restoring(tmp_path, run_name="r1"), restoring(tmp_path, run_name="r2")):
        restore = run.marker.restore
        assert restore is not None
        text = f"restore --initial-cluster-token {restore.token} for {restore.cluster_id:x}"
        shown.add(text)
        stable.add(with_placeholders(text, placeholders_of(run)))
    assert (len(shown), len(stable)) == (2, 1)


ROLES = {"a": ["restored", "member", "fenced"], "b": ["stays out", "unreachable"]}
PLANNED = Basis("restore", "", ["All."], ROLES, "c1", ["1 a"], [], 0, [], {}, snapshot="ab")


@pytest.mark.parametrize("compare", [at_start, partial(on_resume, loss=Loss())])
@pytest.mark.parametrize(
    ("now", "found"),
    [
        ({"snapshot": "cd"}, "The SHA-256 of the snapshot"),
        ({"snapshot": "", "verdict": "lost", "survivor": "a"}, "now:     no restore"),
        ({"roles": ROLES | {"b": ["fenced"]}}, "The role of b"),
    ],
)
def test_a_plan_covers_only_its_own_restore(compare: Any, now: dict[str, Any], found: str) -> None:
    assert found in "\n".join(compare(PLANNED, replace(PLANNED, **now)))


def test_a_restore_resumes_under_its_plan_with_new_ids() -> None:
    now = replace(PLANNED, cluster_id="c2", members=["9 a"], roles=ROLES | {"a": ["restored", "member"]})
    assert on_resume(PLANNED, now, Loss()) == []


def test_a_plan_file_without_a_snapshot_key_is_read() -> None:
    data = json.loads(Plan("prod", "r1", "ada", "1", [], PLANNED, []).as_bytes())
    assert plan_file.parse(json.dumps(data).encode()).basis.snapshot == "ab"
    del data["basis"]["snapshot"]
    assert plan_file.parse(json.dumps(data).encode()).basis.snapshot == ""


def test_advised_commands_repeat_the_snapshot_where_it_applies() -> None:
    with invocation.remembering(Request(inventory="prod.yaml", restore="my snapshot.db", typed=("requorum", "plan"))):
        assert invocation.command("recovery") == "requorum recover -i prod.yaml --restore 'my snapshot.db'"
        assert invocation.command("recovery", restore="") == "requorum recover -i prod.yaml"
        assert invocation.command("abort") == "requorum abort -i prod.yaml"
        assert invocation.command("checks") == "requorum check -i prod.yaml"


def test_a_slow_change_on_another_host_names_that_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(terminal, "SLOW_CHANGE_SECONDS", -1.0)
    journal, shown = Journal(tmp_path / "journal.jsonl"), list[str]()
    journal.add(Planned((PlannedStep("test_start[bastion]", 54, "Start", "bastion", "", ""),)))
    journal.add(ChangeIntended("test_start[bastion]", name(1), "c", "systemctl start etcd"))
    follower = terminal.Follower(journal, lambda text, _: shown.append(text), "recovery")
    follower.start()
    follower.stop()
    assert f"on {name(1)}: systemctl start etcd" in flatten(" ".join(shown))
