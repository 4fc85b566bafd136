"""Run an earlier release on a lab, and kill it at a chosen point.

Example:
    killed = Release(SECOND, tmp_path).kill(lab, after="MoveAside")
    assert run(lab).summary["recovery"] == killed.folder.name
"""

import json
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

import pytest

from lab import Lab
from requorum.audit.integrity.verify import Status, verify
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import VerdictGiven
from requorum.common.times import whole_seconds
from tests.rehearsal.helpers.runbook_runs import HANGS, PROJECT, Done, environment, for_saboteur, run
from tests.releases import ELEVENTH, FIRST, NINTH, RELEASES, TENTH, check_out


class Release:
    """A checkout of a released commit. Its runs import its own library, and share the lab's reports directory."""

    def __init__(self, commit: str, directory: Path) -> None:
        self.commit, self.checkout = commit, check_out(commit, directory)
        imported = self.python("-c", "import requorum; print(requorum.__file__)")
        assert Path(imported.strip()).is_relative_to(self.checkout.resolve()), imported

    def run(
        self, lab: Lab, *arguments: str, inventory: Path | None = None, beside: Mapping[str, str] | None = None
    ) -> Done:
        """Run the release's runbook to its end. The arguments are those of `runbook_runs.run`."""
        return run(lab, *arguments, inventory=inventory, beside=beside, checkout=self.checkout)

    def kill(
        self,
        lab: Lab,
        *arguments: str,
        before: str = "",
        after: str = "",
        inventory: Path | None = None,
        beside: Mapping[str, str] | None = None,
    ) -> Done:
        """Run the release's runbook, and assert that it is killed either `before` or `after` one command.

        The command is a point, such as `test_fence[etcd-0.example.com] change 1`. From the second release on, it may also
        be a regular expression for a change, such as `MoveAside`. saboteur.py describes both.
        """
        [(how, where)] = [(how, where) for how, where in (("before", before), ("after", after)) if where]
        variables = for_saboteur({"point" if where.startswith("test_") else "change": where, "how": how})
        [saboteur] = self.checkout.glob("tests/rehearsal/**/saboteur.py")
        variables["PYTHONPATH"] = str(saboteur.parent)
        done = self.run(lab, *arguments, "-p", "saboteur", inventory=inventory, beside={**variables, **(beside or {})})
        assert done.exit == -signal.SIGKILL, done.output
        return done

    def python(self, *arguments: str | Path) -> str:
        """Run Python with the release's library, assert that it succeeds, and return its output."""
        return python_in(self.checkout, *arguments)


def python_in(checkout: Path, *arguments: str | Path) -> str:
    """Run Python in a checkout, assert that it succeeds, and return its output."""
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=checkout,
        env=environment(),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        timeout=HANGS,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def each_release(*, since: str = FIRST, always: str = "") -> pytest.MarkDecorator:
    """Set `commit` to each release from `since` on. The release `always` is in every CI run."""
    commits = []
    for commit in RELEASES[RELEASES.index(since) :]:
        marks = [pytest.mark.always] if commit == always else []
        commits.append(pytest.param(commit, marks=marks))
    return pytest.mark.parametrize("commit", commits)


def _correct_lower_bound(then: dict, now: dict) -> None:
    """Accept a shorter time without writes. The lower bound of 0.7.0 includes seconds in which the members already ran."""
    if then.get("seconds_without_writes") is None or "is_over" not in then["account"]:
        return
    if "at least" not in now["account"]["is_over"]["detail"]:
        return
    stated = now["account"]["is_over"]
    stated["detail"] = re.sub(r" (The start of that time|They may have been possible) [^.]+\.", "", stated["detail"])
    old = then["seconds_without_writes"]
    new = min(old, now["seconds_without_writes"])
    then["seconds_without_writes"] = new
    is_over = then["account"]["is_over"]
    is_over["detail"] = is_over["detail"].replace("about", "at least").replace(whole_seconds(old), whole_seconds(new))


def assert_fully_readable(folder: Path, release: Release, status: Status) -> None:
    """Assert that today's reader finds everything in a run directory of the release that the release's own reader finds."""
    assert verify(folder).status is status, verify(folder).findings
    # A reader renders only what is missing, and under a seal only what comes out with the sealed hash.
    derived = shutil.ignore_patterns("allure-results", "report.html", "summary.json", "seal.json*")
    summaries = []
    for reader in (release.checkout, PROJECT):
        # The preview has no `requorum report`, and 0.10.0 has dropped the module that it replaced.
        command = ["requorum.audit"] if (reader / "requorum/audit/__main__.py").exists() else ["requorum", "report"]
        with tempfile.TemporaryDirectory() as directory:
            copy = shutil.copytree(folder, Path(directory, folder.name), ignore=derived)
            python_in(reader, "-m", *command, copy)
            summary = json.loads((copy / "summary.json").read_text(encoding="utf-8"))
            names = [json.loads(file.read_bytes())["fullName"] for file in copy.glob("allure-results/*-result.json")]
            summaries.append(summary | {"allure results": sum(": account[" not in name for name in names)})
            assert (copy / "journal.jsonl").read_bytes() == (folder / "journal.jsonl").read_bytes()
    then, now = summaries
    if backups := then.get("account", {}).get("backups"):  # Up to 0.9.0, they were always in a run's directory.
        old_places = "in this run's directory|in the directory of their run"
        backups["detail"] = re.sub(old_places, "on the control node", backups["detail"])
    if now["loss"] and RELEASES.index(release.commit) < RELEASES.index(TENTH):  # These have recorded no period.
        assert now["loss"].pop("period") is None
    if now["loss"] and RELEASES.index(release.commit) <= RELEASES.index(ELEVENTH):  # These have counted no v2 keys.
        assert now["loss"].pop("v2_keys") == 0
    if RELEASES.index(release.commit) < RELEASES.index(NINTH):
        _correct_account(then, folder)
        _correct_lower_bound(then, now)
    assert {key: now[key] for key in then} == then, (then, now)


def _correct_account(summary: dict, folder: Path) -> None:
    """Correct two wrong headlines of the releases up to 0.7.0: those of a repair's first run, and of a restore's loss."""
    fault = summary.get("account", {}).get("what_broke")
    if fault and fault["headline"] == "A recovery was unfinished" and fault["detail"].startswith("Repair: "):
        records = (entry.record for entry in Journal(folder / "journal.jsonl").entries())
        verdict = next(record for record in records if isinstance(record, VerdictGiven))
        fault["headline"] = "An alarm blocked writes" if verdict.has_alarm else "No member had failed"
    loss = summary.get("account", {}).get("data_loss")
    if loss and loss["headline"] == "Unknown" and loss["detail"].startswith("Every write since the snapshot"):
        loss["headline"] = "Writes since the snapshot"
