"""Today's code verifies and reads the runs, plans and backups that each release has stored."""

import json
import re
from pathlib import Path

import pytest

from requorum.audit import plan_file
from requorum.audit.integrity.verify import Status, verify
from requorum.audit.report.render import read_report, render_missing, render_pages
from requorum.hosts.procedures.backup.verification import verify_backup
from requorum.offline.backups.format import read_backup
from requorum.offline.backups.plain_copy import copy_from_backup
from requorum.offline.backups.snapshot_file import read_file
from requorum.offline.backups.unpack import read_archive
from tests.releases import EIGHTH, RELEASES, SECOND
from tests.unit.compat.recordings import KEYS, Recording
from tests.unit.compat.stored_values import assert_keeps

pytestmark = pytest.mark.slow

since_first_version = pytest.mark.parametrize("recording", RELEASES[1:], indirect=True)
"""Leaves out the preview, which had neither plans nor seals nor backups."""


def assert_same_summary(recording: Recording, now: dict, then: dict) -> None:
    """Assert that today's summary.json has all that the release's has, apart from what has since been corrected."""
    if recording.commit == EIGHTH and then["seconds_without_writes"]:
        # The lower bound of 0.7.0 includes seconds in which the members already ran.
        assert 0 < now["seconds_without_writes"] <= then.pop("seconds_without_writes")
        del then["account"]["is_over"]
    if loss := then.get("account", {}).get("data_loss"):  # An unknown loss has since been called possible.
        loss["headline"] = loss["headline"].replace("Unknown", "Possible")
    for summary in (now, then):
        for answer in summary.get("account", {}).values():  # Its sentences may be reworded, but keep their numbers.
            answer["detail"] = re.findall(r"\d+", answer["detail"])
    assert_keeps(now, then)


def test_a_killed_run_is_rendered_as_the_release_rendered_it(recording: Recording) -> None:
    verification, written = render_missing(recording.killed)
    assert (verification.status, set(written)) == (Status.UNSEALED, {"report.html", "summary.json", "allure-results"})
    summary = json.loads((recording.killed / "summary.json").read_bytes())
    assert (summary["class"], summary["verdict"]) == ("interrupted", "lost")
    assert_same_summary(recording, summary, recording.read_json("killed.json"))


def test_a_finished_run_is_rendered_as_the_release_rendered_it(recording: Recording) -> None:
    pages = render_pages(read_report(recording.finished))
    summary = json.loads(pages["summary.json"])
    assert (summary["class"], summary["recovery"]) == ("recovered", recording.killed.name)
    assert_same_summary(recording, summary, json.loads((recording.finished / "summary.json").read_bytes()))
    assert summary["journal_head"].encode() in pages["report.html"]


@since_first_version
def test_the_seal_and_its_signature_are_verified(recording: Recording) -> None:
    verification = verify(recording.finished, allowed_signers=recording.directory / "signers")
    assert (verification.principal, verification.unchecked) == ("approver@example.com", [])
    # The only findings are the reports that were not recorded.
    findings = {(finding.kind, finding.path.partition("/")[0]) for finding in verification.findings}
    assert findings == {("removed", "report.html"), ("removed", "allure-results")}


def test_the_data_that_a_run_has_fetched_can_be_restored(recording: Recording, tmp_path: Path) -> None:
    archives = list(recording.directory.glob("fetched/*.tar.gz"))
    assert archives
    for archive in archives:
        assert read_archive(archive, tmp_path).key_count == KEYS, archive.name


@since_first_version
def test_the_plan_is_read_whole(recording: Recording) -> None:
    plan = plan_file.parse((recording.directory / "plan.json").read_bytes())
    assert_keeps(json.loads(plan.as_bytes()), recording.read_json("plan.json"))
    assert (plan.basis.verdict, plan.basis.survivor) == ("lost", "etcd-0.example.com")
    assert "WriteFile" in {change.values.kind for change in plan.changes}


@since_first_version
def test_the_backup_is_verified_and_read(recording: Recording, tmp_path: Path) -> None:
    [directory] = recording.directory.glob("backups/*")
    identities = list(recording.directory.glob("identity"))
    backup = read_backup(directory)
    assert backup.manifest.is_encrypted is (recording.commit != SECOND)
    assert_keeps(json.loads(backup.manifest.text()), json.loads((directory / "manifest.json").read_bytes()))

    # The only faults are the archives that were not recorded.
    _, rows = verify_backup(directory, identities)
    faults = [text for label, text in rows if label in ("mismatch", "error")]
    assert [re.search(r"etcd-\d", fault)[0] for fault in faults] == ["etcd-0", "etcd-1", "etcd-2"], rows

    copy_from_backup(backup, "snapshot.db", tmp_path / "snapshot.db", identities)
    snapshot = read_file(tmp_path / "snapshot.db", "the backup")
    assert (snapshot.key_count, snapshot.revision) == (KEYS, backup.manifest.revision)
