"""Test a cluster's newest backup, as a run with a journal, reports and a seal.

Invariant: the test passes only if etcd has served the data of the newest finished backup, and that backup is recent
enough and records no doubt.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from pathlib import Path

from requorum.audit.integrity.seal import REPORT
from requorum.audit.journal import records
from requorum.audit.journal.file import Journal, JournalError
from requorum.audit.retention import remove_old_checks
from requorum.common import invocation
from requorum.common.parsing.location import Location
from requorum.common.problems import Problem
from requorum.common.times import journal_time
from requorum.hosts.procedures.backup.verification import Measurement, Verifier, try_restore
from requorum.inventory import Inventory
from requorum.offline.backups.catalog import backups_location
from requorum.offline.backups.format import Backup
from requorum.plugin.cluster import implementation_for
from requorum.plugin.evidence import Evidence
from requorum.remote import LocalDiskFullError
from requorum.run.backup.newest import NoNewestError, check_dates, describe_unusable, judge_backup, open_newest
from requorum.run.roles import CONTROL_NODE

_EXIT_CODES = {"restore-tested": 0, "failed": 1, "interrupted": 2, "incomplete": 5, "refused": 6}
_ANSWERS = {
    "restore-tested": "The newest backup was restored in a sandbox. The cluster was not changed.",
    "failed": "The restore test did not pass. The cluster was not changed.",
    "interrupted": "The restore test was interrupted. The cluster was not changed.",
    "incomplete": "The files are intact, but no restore was tested: the sandbox needs an inventory of hosts.",
    "refused": "The files are intact, but the sandbox could not run. The cluster was not changed.",
}
_FIND = records.PlannedStep("find_backup", 1, "Find the newest backup", CONTROL_NODE, "Restore test", "")
_JUDGE = records.PlannedStep(
    "judge_backup", 2, "Check that it is recent and complete", CONTROL_NODE, "Restore test", ""
)
_VERIFY = records.PlannedStep("verify_backup", 3, "Verify its files", CONTROL_NODE, "Restore test", "")
_RESTORE = records.PlannedStep("restore_backup", 4, "Restore it in a sandbox", CONTROL_NODE, "Restore test", "")


@dataclass(frozen=True)
class RestoreTestResult:
    """How the test of one cluster has ended. It can be pickled."""

    ended: records.Ended
    """The exit code, the outcome class, the causes and the next step."""
    tested: records.RestoreTested
    """The backup's name and time, its keys, and the seconds of each phase."""
    problems: tuple[Problem, ...] = ()
    directory: Path | None = None
    """None if the run's directory could not be created."""
    warnings: tuple[str, ...] = ()

    @property
    def report(self) -> Path | None:
        return self.directory / REPORT if self.directory else None


def run_restore_test(
    inventory: Inventory, identities: Sequence[Path], reports: Path, reason: str = "", keep: int | None = None
) -> RestoreTestResult:
    """Test the newest backup, and leave a sealed run in `reports`. Then remove all but the newest `keep` restore tests.

    It prints only progress. A failure or an interruption is part of the result.
    """
    request = replace(invocation.current(), reason=reason)
    warnings: list[str] = []
    try:
        run = implementation_for(inventory).create_run("restore-test", request, inventory, reports.resolve())
        run.request = request
        with closing(run), closing(Evidence(None, run, lambda text, _: warnings.append(text))) as evidence:
            run.begin()
            test = _RestoreTest(inventory, identities, run.journal)
            ended = evidence.with_signer(test.carry_out())
            run.journal.add(ended)
            evidence.finish(ended)
    except (OSError, JournalError) as error:
        cause = f"The run cannot be recorded in {reports}: {getattr(error, 'strerror', '') or error}"
        advice = "Check the permissions and free space there, or choose another directory with `--reports DIR`."
        return RestoreTestResult(_last_record("failed", [cause], advice), records.RestoreTested())
    if not (evidence.is_sealed and (run.folder / REPORT).exists()):
        warnings += evidence.lines
    if keep:
        warnings += remove_old_checks(run.folder, keep, "restore-test")
    return RestoreTestResult(ended, test.tested, tuple(test.problems), run.folder, tuple(warnings))


def _last_record(outcome: str, causes: Sequence[str], advice: str) -> records.Ended:
    ended = records.Ended(outcome, _EXIT_CODES[outcome], "", "", (), (), "", _ANSWERS[outcome])
    return replace(ended, causes=tuple(causes), next_step=advice)


class _RestoreTest:
    _backup: Backup
    _future: Sequence[Location]
    _verifier: Verifier

    def __init__(self, inventory: Inventory, identities: Sequence[Path], journal: Journal) -> None:
        self._inventory = inventory
        self._identities = identities
        self._journal = journal
        self._measurement = Measurement()
        self.tested = records.RestoreTested()
        self.problems: list[Problem] = []

    def carry_out(self) -> records.Ended:
        """Run and journal the steps, and return the last record. Raises JournalError."""
        self._journal.add(records.Planned((_FIND, _JUDGE, _VERIFY, _RESTORE)))
        try:
            with ExitStack() as self._cleanup:
                outcome = self._run_steps()
        except KeyboardInterrupt:
            outcome = "interrupted"
        seconds = {phase: round(value, 3) for phase, value in self._measurement.seconds.items()}
        self.tested = replace(self.tested, seconds=seconds, host=self._measurement.host)
        self._journal.add(self.tested)
        causes = [f"[{problem.code}] {problem.headline}" for problem in self.problems]
        remedies = dict.fromkeys(problem.remedy for problem in self.problems)
        advice = "Run the same command again." if outcome == "interrupted" else "\n".join(remedies)
        return _last_record(outcome, causes, advice)

    def _run_steps(self) -> str:
        """Return the outcome class."""
        if not self._passes(_FIND, self._find):
            return "failed"
        # A backup that is too old is still the one that a restore would use, so the test goes on.
        is_acceptable = self._passes(_JUDGE, self._judge)
        if not self._passes(_VERIFY, self._verify):
            return "failed"
        if self._inventory.kind != "hosts":
            self._journal.add(
                records.StepEnded(_RESTORE.step, CONTROL_NODE, "skipped", "It needs an inventory of hosts.")
            )
            return "incomplete" if is_acceptable else "failed"
        if self._passes(_RESTORE, self._restore):
            return "restore-tested" if is_acceptable else "failed"
        is_rejected = any(problem.code == "snapshot-rejected" for problem in self.problems)
        return "refused" if is_acceptable and not is_rejected else "failed"

    def _passes(self, step: records.PlannedStep, check: Callable[[], list[Problem]]) -> bool:
        self._journal.add(records.StepBegan(step.step, step.host))
        self._journal.add(records.PhaseBegan(step.step, step.host, "precondition", step.title))
        problems = check()
        self.problems += problems
        outcome: records.StepOutcome = "failed" if problems else "passed"
        observed = "\n".join(problem.headline for problem in problems)
        advice = "\n".join(dict.fromkeys(problem.remedy for problem in problems))
        codes = tuple(problem.code for problem in problems)
        self._journal.add(
            records.PhaseEnded(step.step, step.host, "precondition", step.title, outcome, "", observed, advice, codes)
        )
        self._journal.add(records.StepEnded(step.step, step.host, outcome, observed))
        return not problems

    def _find(self) -> list[Problem]:
        try:
            newest = open_newest(self._inventory, backups_location(self._inventory.backup.to))
        except NoNewestError as error:
            self.tested = records.RestoreTested(backup=error.location)
            return [error.problem]
        self._backup = newest.backup
        self._future = newest.future
        manifest = self._backup.manifest
        self.tested = records.RestoreTested(
            backup=str(self._backup.location),
            taken_at=journal_time(manifest.taken_at),
            age_seconds=round(time.time() - manifest.taken_at.timestamp()),
            keys=manifest.keys,
            revision=manifest.revision,
            has_v2=manifest.has_v2,
        )
        return []

    def _judge(self) -> list[Problem]:
        return [*judge_backup(self._inventory, self._backup), *check_dates(self._future)]

    def _verify(self) -> list[Problem]:
        self._verifier = Verifier(self._backup, self._identities, self._cleanup, self._measurement)
        try:
            rows = self._verifier.find_faults()
        except (OSError, LocalDiskFullError) as error:
            summary = f"A temporary copy of the backup cannot be written: {getattr(error, 'found', error)}."
            return [
                Problem("snapshot-unreadable", "", summary, "Free space in TMPDIR, or set it to another directory.")
            ]
        if damage := [text for label, text in rows if label == "mismatch"]:
            return [describe_unusable(self._inventory, self._backup.location, damage)]
        if self._verifier.obstacle:
            return [self._verifier.obstacle]
        return [Problem("snapshot-unreadable", "", dict(rows)["error"], dict(rows)["next"])] if rows else []

    def _restore(self) -> list[Problem]:
        if self._verifier.snapshot is None:
            raise RuntimeError("the snapshot has not been verified")
        snapshot = replace(self._verifier.snapshot, label=str(self._backup.location))
        problems, result = try_restore(self._inventory, snapshot, self._measurement)
        if result:
            return []
        remedy = "Remove `lost` from a host in the inventory."
        return problems or [Problem("snapshot-upload-failed", "", "No host is available for the sandbox.", remedy)]
