"""Finish a run's directory: write the reports, then seal it. No failure here changes the run's exit code."""

import fcntl
import importlib
import os
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.integrity.seal import ALLURE, ALLURE_PAGE, REPORT, SUMMARY, seal_of, write_seal
from requorum.audit.integrity.sign import KEY_VARIABLE, Signer, SigningError, choose_signer
from requorum.audit.journal.file import MAX_BYTES, SEAL, JournalError
from requorum.audit.journal.records import Ended
from requorum.common import invocation
from requorum.common.shell import sh
from requorum.inventory.ssh_client import home
from requorum.plugin.alluredir import alluredir_of
from requorum.plugin.output.layout import labelled
from requorum.plugin.output.screen import Write
from requorum.run.base_run import BaseRun
lazy from requorum.audit.integrity.verify import NotARunError
lazy from requorum.audit.report.account import account_of
lazy from requorum.audit.report.allure_page import AllureError, deliver_results, write_page_if_installed
lazy from requorum.audit.report.drill import describe_drill_times
lazy from requorum.audit.report.enclosure import enclose_earlier_runs
lazy from requorum.audit.report.html import compile_templates
lazy from requorum.audit.report.render import RenderError, StillRunningError, read_report, render_missing, write_all

RENDERERS = ("requorum.audit.report.render", "requorum.audit.report.allure_page")
"""The slowest of the lazy imports, which a run loads ahead of their use."""


@contextmanager
def loading_renderers() -> Iterator[None]:
    """Prepare the renderers in another thread while the block waits for the hosts."""
    with ThreadPoolExecutor(max_workers=1) as pool:
        pool.submit(_load_renderers)  # an error is raised again when the report is written
        yield


def _load_renderers() -> None:
    for module in RENDERERS:
        importlib.import_module(module)
    compile_templates()


class Evidence:
    def __init__(self, config: pytest.Config | None, run: BaseRun, write: Write, *, is_verbose: bool = False) -> None:
        self._alluredir, self._run, self._write = alluredir_of(config) if config else None, run, write
        self._is_verbose = is_verbose
        self._signer: Signer | None = None
        self._descriptor: int | None = None
        self.stated_loss = ""
        """The headline of the loss in the reports; empty if they have none."""
        self.drill_times = ""
        """What the reports of a drill say about its duration."""
        self.lines: list[str] = []
        """The lines about the seal and the report."""
        self.is_sealed = False
        with suppress(OSError):  # this lock keeps `render_missing` out; not every file system has it
            self._descriptor = os.open(run.folder, os.O_RDONLY | os.O_DIRECTORY)
            fcntl.flock(self._descriptor, fcntl.LOCK_SH)

    def close(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def render_killed_runs(self) -> None:
        """Render the missing reports of earlier runs that have no seal. A failure is mentioned and delays nothing."""
        own = self._run.folder
        for directory in sorted(journal.parent for journal in own.parent.glob("*/journal.jsonl")):
            is_finished = any(os.path.exists(directory / name) for name in (SEAL, ALLURE))  # results are written last
            if directory != own and not is_finished:
                self._render_missing(directory)

    def _render_missing(self, directory: Path) -> None:
        try:
            if (directory / "journal.jsonl").stat().st_size > MAX_BYTES:
                self._warn(
                    f"Run {directory.name} is too large to render now. Run later:\n{_advised('report', directory)}"
                )
                return
            verification, written = render_missing(directory)
        except StillRunningError:
            return
        except (OSError, RenderError, NotARunError) as error:
            self._warn(_unwritten_report(directory, error))
            return
        if verification.journal.records and not written:
            self._warn(
                f"Run {directory.name} does not match its records. For details, run:\n{_advised('verify', directory)}"
            )

    def with_signer(self, ended: Ended) -> Ended:
        """Choose the signing key, and return the last record with the result, so that the report can show it."""
        choice = os.environ.get(KEY_VARIABLE, "")
        identities = [host.ssh.identity_file for host in self._run.inventory.etcd.hosts if host.ssh.identity_file]
        try:
            self._signer = choose_signer(choice, home() / ".ssh", identities)
        except SigningError as error:
            return replace(ended, unsigned=str(error))
        return replace(ended, signer=self._signer.fingerprint)

    def finish(self, ended: Ended) -> None:
        """Write the reports and the seal. `ended` is the result of `with_signer`, which the journal should have by now."""
        self._enclose_earlier_runs()
        report = self._write_reports()
        try:
            try:
                seal = self._seal(ended)
            except (SigningError, OSError) as error:
                if self._signer is None:
                    raise
                report = _unwritten_report(self._run.folder, error)  # in case the next line fails
                ended = self._withdraw_signer(ended, error)
                report = self._write_reports()
                seal = self._seal(ended)
        except (OSError, JournalError) as error:
            seal = f"This run is NOT sealed: {str(error).rstrip('.')}."
        self._deliver_results()
        self.lines = [labelled("seal", seal), labelled("report", report)]

    def _enclose_earlier_runs(self) -> None:
        """Copy them only now that the steps have run, so that this cannot delay a repair."""
        try:
            enclose_earlier_runs(self._run.folder)
        except OSError as error:
            self._warn(
                f"The earlier runs of this incident were not copied into this run's directory: {error}. "
                "Keep their directories too."
            )

    def _withdraw_signer(self, ended: Ended, error: Exception) -> Ended:
        """Record that the seal is unsigned after all, and remove the reports that say otherwise. Raises JournalError."""
        self._signer = None
        shutil.rmtree(self._run.folder / ALLURE, ignore_errors=True)
        for name in (REPORT, SUMMARY, ALLURE_PAGE):
            (self._run.folder / name).unlink(missing_ok=True)
        corrected = replace(ended, signer="", unsigned=f"Signing with {ended.signer} failed. {error}")
        self._run.journal.add(corrected)
        return corrected

    def _seal(self, ended: Ended) -> str:
        run = self._run
        digest = write_seal(run.folder, seal_of(run.folder, ended.signer), self._signer)
        self.is_sealed = True
        if not self._is_verbose:
            return f"{digest} " + ("Signed." if ended.signer else "Unsigned.")
        return f"{digest}\n" + (f"Signed by {ended.signer}." if ended.signer else f"Unsigned. {ended.unsigned}")

    def _write_reports(self) -> str:
        """Write the reports, and return the path of the page or why there is none."""
        try:
            report = read_report(self._run.folder)
            page = write_all(self._run.folder, report)
        except (OSError, RenderError) as error:
            return _unwritten_report(self._run.folder, error)
        account = account_of(report)
        if report.exercise == "drill":
            self.drill_times = describe_drill_times(report, account.recovery)
        if account.loss and "data_loss" in account.answers:
            self.stated_loss = account.loss.brief
        try:
            write_page_if_installed(self._run.folder)
        except AllureError as error:
            self._warn(str(error))
        return str(page)

    def _deliver_results(self) -> None:
        if to := self._alluredir:
            try:
                deliver_results(self._run.folder, to)
            except AllureError as error:
                self._warn(str(error))

    def _warn(self, text: str) -> None:
        with suppress(OSError):  # a closed or full output must not prevent the seal
            self._write(labelled("warning", text), "warning")


def _unwritten_report(directory: Path, error: Exception) -> str:
    return (
        f"The report of run {directory.name} was not written: {error}.\n"
        f"To write it from the journal, run:\n{_advised('report', directory)}"
    )


def _advised(command: str, directory: Path) -> str:
    """Return a subcommand, ready to paste. Where pytest runs from a checkout, `requorum` may not be installed."""
    arguments = sh(t"{command:raw} {directory}")
    return f"  {invocation.subcommand(arguments) if invocation.is_command() else f'python -m requorum {arguments}'}"
