"""The process that leads a run: it surveys the hosts, asks for confirmation and reports the outcome."""

import gc
import pickle
import time
from contextlib import nullcontext, suppress
from dataclasses import replace
from typing import NoReturn, cast

import pytest
lazy from xdist.workermanage import WorkerController

from requorum.audit.journal.file import JOURNAL_REMEDY, JournalError
from requorum.audit.journal.records import Mode, StepEnded, StepOutcome
from requorum.audit.report.terms import display_name
from requorum.common import invocation
from requorum.common.request import Request
from requorum.common.text import visible
from requorum.inventory import Inventory
from requorum.inventory.decisions import DecisionError
from requorum.plugin import options, passwords, signals
from requorum.plugin.cluster import Console, EarlyChangeError, implementation_for
from requorum.plugin.evidence import Evidence, loading_renderers
from requorum.plugin.outcome import (
    NONE_CHOSEN,
    RERUN,
    STOPPED_SERVING,
    UNCHANGED,
    Tally,
    describe_run_changes,
    end_of,
    has_begun,
    has_served,
    has_stopped_serving,
    is_down,
    list_serving,
    outcome,
    tally,
)
from requorum.plugin.output.confirm import (
    NotConfirmedError,
    check_version,
    confirm,
    describe_plan,
    plan_summary,
    resurvey_if_stale,
)
from requorum.plugin.output.layout import labelled, sentence, unique
from requorum.plugin.output.pytest_output import list_failures, quieten_pytest
from requorum.plugin.output.readiness import ASSUMPTION
from requorum.plugin.output.screen import Screen
from requorum.plugin.output.survey import reporting_progress
from requorum.plugin.output.terminal import BriefFollower, Follower
from requorum.plugin.plans.approval import Approval, PlanWriter
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.scheduling import barriers
from requorum.plugin.scheduling.runner import StepRunner, failure_of, step_id
from requorum.plugin.screens.ending import Ending, show_ending
from requorum.plugin.screens.names import HostNames
from requorum.plugin.screens.next_step import Stop, with_next_step
from requorum.plugin.screens.problems import show_problems
from requorum.plugin.screens.state import show_state
from requorum.plugin.site.pending import find_pending
from requorum.plugin.site.skipping import admit_sites
from requorum.plugin.steps.failure import failure_block
from requorum.remote import RemoteError
from requorum.remote.control_lock import LockedError
from requorum.run.base_run import BaseRun
from requorum.run.copies import encrypt_leftovers, settle_copies
from requorum.run.description import Description
from requorum.run.diagnosis import SETTLE_SECONDS, Diagnosis
from requorum.run.lock import take_lock
from requorum.run.open_recoveries import forget_runs, link_earlier_runs, remember_run
lazy from requorum.plugin.site.last_steps import LastSteps, describe_outcome

WORKER_INPUT_KEY, CACHES_KEY = "requorum_run", "requorum_wal"
"""The keys under which xdist passes the run and the fetched WAL segments to a worker."""
LOCK_SECONDS = 180.0
"""How long to wait for the workers of a killed run.

This exceeds the longest start or stop of etcd (90 s, plus 60 s for the host's lock). A worker that is copying a backup
may take longer; the refusal then names its run.
"""


class Controller(StepRunner):
    """The plugin of the leading process: the only process, or xdist's controller."""

    def __init__(self, config: pytest.Config, mode: Mode, request: Request, inventory: Inventory) -> None:
        # `--collect-only` is not a run, so it leaves no directory.
        reports = options.private_directory(config) if config.option.collectonly else options.reports_of(config)
        try:
            run = implementation_for(inventory).create_run(mode, request, inventory, reports)
        except OSError as error:
            raise options.usage_error(
                f"The directory for this run cannot be created in {reports}: {error.strerror or error}.",
                f"Free space there, or choose another directory with `--reports DIR`. {UNCHANGED}",
            ) from None
        run.request = request
        super().__init__(config, run)
        self._screen = Screen(config)
        self._write = self._screen.write
        self._is_verbose = self._screen.is_verbose
        self._status = self._screen.status
        self._console = Console(config, self._write, self._status)
        self._approval = Approval(config, run, self._write)
        self._plan_writer: PlanWriter | None = None
        self._plan_lines: list[str] = []
        self._follower: Follower | None = None
        self._stopped = self._journal_error_shown = False
        self._failed: list[pytest.TestReport] = []
        self._cut_short: list[pytest.TestReport] = []
        self._refused: pytest.Session | None = None
        self._plan = self._plan_summary = ""
        self._shown_errors: set[str] = set()
        self._copies = ""
        self._stop = Stop()
        self._evidence = Evidence(config, run, self._write, is_verbose=self._is_verbose)
        self._is_confirmed = False
        self._has_ended = self._has_shown_state = self._has_shown_ending = False

    @property
    def _procedure(self) -> Description[BaseRun]:
        return self.cluster.procedures.leading

    # Before the steps

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self, session: pytest.Session) -> None:
        """Survey, diagnose and get the confirmation, before any worker starts."""
        signals.install_handlers()
        quieten_pytest(self._config)
        for warning in self.run.inventory.warnings:
            self._write(labelled("warning", warning), "warning")
        try:
            self._prepare()
        except RemoteError as error:
            why = f"The survey of {error.host} failed.\nExpected: {sentence(error.expected)}\nFound: {error.found}"
            self._refuse(session, why, error.advice)
        except KeyboardInterrupt:
            self.interrupt()
            self._refuse(session, f"The run was stopped by {signals.STOP_SIGNALS} before any step started.", RERUN)
        except (NotConfirmedError, LockedError, EarlyChangeError) as error:
            self._refuse(session, str(error), error.advice)
        except JournalError as error:
            self._refuse(session, str(error), JOURNAL_REMEDY)
        except DecisionError as error:  # Only the survey shows which members `--lost` can name.
            self._end(None, status=pytest.ExitCode.USAGE_ERROR)
            raise options.usage_error(str(error), "Nothing was changed.") from None
        if self.run.checks_readiness and not self._config.option.collectonly:
            self._write(f"\n{labelled('assuming', ASSUMPTION)}")
        if (
            not self._config.option.collectonly
        ):  # otherwise no step runs, and the journal would be deleted while it is followed
            self._follower = self._new_follower()
            self._follower.start()
            hooks_of(self.run).begin_steps()

    def _new_follower(self) -> Follower:
        run = self.run
        is_muted = options.IN_FLEET in self._config.stash and not self._is_verbose
        if self._is_verbose:
            return Follower(run.journal, self._write, self.mode, columns=self._screen.columns)
        return BriefFollower(
            run.journal,
            self._write,
            self.mode,
            self._status,
            HostNames(run.inventory.all_names).shorten,
            lists_every_step=not (invocation.is_command() or is_muted),
        )

    def _prepare(self) -> None:
        run = self.run
        may_change = run.changes and not self._config.option.collectonly
        run.begin()
        link_earlier_runs(run)
        if may_change:
            take_lock(run, seconds=LOCK_SECONDS)
            self._evidence.render_killed_runs()
        if not self._config.option.collectonly:
            # This precedes the survey, whose advice may name those copies, and has to know whether they need a key.
            leftovers = encrypt_leftovers(
                run.folder.parent, run.inventory, has_lock=may_change, in_use=run.request.restore
            )
            if leftovers:
                self._write(labelled("copies", leftovers), "warning")
        if self._config.option.collectonly:
            surveyed = "pods" if run.inventory.kind == "statefulset" else "hosts"
            self._write(f"With an inventory, --collect-only surveys the {surveyed} to choose the steps.")
        # A run that may change hosts prepares its reports during the final survey, where that does not prolong an outage.
        with nullcontext() if run.changes or self._config.option.collectonly else loading_renderers():
            self.cluster.examine(self._console, may_change=may_change)
        if self.sites:
            run.pending_steps = find_pending(run, self.sites.has_step)
        if run.acts:
            run.place_copies(hooks_of(run).count_fetched_bytes())
        self._show_survey()
        if self.sites and self.mode != "checks":
            admit_sites(run, self.sites, self._write)
        self._check_locks(may_change=may_change)
        if note := check_version(run, will_change=may_change and run.acts):
            needs = "A run that changes hosts needs --allow-untested-version."
            self._write(labelled("untested", note, "" if run.request.allow_untested_version else needs), "bold")
        if self.mode == "plan" and run.acts:
            self._plan = describe_plan(run)  # before the steps change the model
            self._plan_summary = plan_summary(run)
            self._plan_writer = PlanWriter(self._config, run, self.sites)
        if may_change and run.acts:
            remember_run(run)
            self._confirm_unless_refused()

    def _confirm_unless_refused(self) -> None:
        """Get the confirmation and the locks. Neither is needed if a step will refuse before anything can change."""
        run = self.run
        with reporting_progress(run, self._write, self._status):
            if not hooks_of(self.run).run_early_steps(self._config):
                return
        self._approval.require(self.sites)
        confirm(run, self._config, self._write, is_verbose=self._is_verbose)
        self.cluster.lock()
        with reporting_progress(run, self._write, self._status):
            resurvey_if_stale(run)
        self._approval.require(self.sites)
        run.create_backup_folder()
        self._is_confirmed = True
        if run.assumed:
            self._write(labelled("drill", "Taking a backup, and stopping the cluster."))
            with reporting_progress(run, self._write, self._status):
                hooks_of(run).begin_outage(self._config)

    def _check_locks(self, *, may_change: bool) -> None:
        run = self.run
        breaking = self.run.request.break_lock
        if not may_change:
            for holder, hosts in self.cluster.lock_holders().items():
                self._write(labelled("locked", f"{', '.join(hosts)}: {holder}"))
        elif run.acts or breaking or self._procedure.terms.is_rollback:  # a run that just began has no marker yet
            self.cluster.require_unlocked(self._console)

    def _show_survey(self) -> None:
        self._has_shown_state = True
        for text, tone in show_state(self.run, is_verbose=self._is_verbose):
            self._write(text, tone)
        for item in self._procedure.listing():
            self._write(labelled(*item))
        if self._config.option.collectonly:  # A listing has no ending that could show them.
            for text in show_problems(self.run, self._stop):
                self._write(text)

    def _refuse(self, session: pytest.Session, why: str, advice: str) -> NoReturn:
        """End the run before any step has started."""
        self._stop = Stop(reason=why, advice=advice)
        total = tally(self.run.journal)
        final = self.run.diagnosis
        if final is not None and (total.changed or total.unknown):  # That diagnosis is out of date.
            final = None if self._stopped else self._final_diagnosis(wait_for_election=False)
        is_replaced = hooks_of(self.run).should_abort_drill(final)  # The next step is then that abort.
        self._end(final, refused=sentence(why) if is_replaced else f"{sentence(why)}\nNext: {advice}")
        changes = describe_run_changes(self.run.journal) if total.changed or total.unknown else UNCHANGED
        if has_stopped_serving(self.run, final):
            changes = f"{STOPPED_SERVING}\n{changes}"
        if self._is_verbose and self._last_record.verdict and not self._has_shown_state:
            self._write(labelled("verdict", f"{self._last_record.verdict}. {self._last_record.state}"), "bold")
        self._write_ending(changes, total)
        self._has_shown_ending = True
        self._refused = session
        raise session.Failed(why)  # unlike pytest.exit, this ends the session without a message from pytest

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: WorkerController) -> None:
        """Pass the run, its WAL segments and the logins to each worker: only the controller surveys and prompts."""
        node.workerinput[WORKER_INPUT_KEY] = pickle.dumps(self.run)
        node.workerinput[CACHES_KEY] = hooks_of(self.run).export_caches()
        node.workerinput[passwords.WORKER_INPUT_KEY] = passwords.export()

    # During the steps

    def pytest_report_teststatus(self, report: pytest.TestReport) -> tuple[str, str, str] | None:
        """Let pytest count the results without printing them."""
        if report.when == "call" or report.failed or report.skipped:
            return report.outcome, "", ""
        return "", "", ""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Record what only the barriers know: that a step was blocked, or was lost with its worker."""
        status, reason = barriers.status_of(report)
        if status == "blocked":
            self._record_end(report.nodeid, "blocked", reason)
        elif status == "interrupted":
            self._cut_short.append(report)  # not recorded yet: its own process may be about to do that
            with suppress(JournalError):  # the end of the run reports it
                self._adopt_own_result(report)  # before the JUnit file takes the text
        elif report.failed:
            self._failed.append(report)

    def _record_end(self, nodeid: str, how: StepOutcome, reason: str) -> None:
        """Record a step's end. A running step reports a full disk itself; for the other steps it is not an error."""
        try:
            super()._record_end(nodeid, how, reason)
        except JournalError as error:
            if self.run.step:
                raise
            if not self._journal_error_shown:
                lost = f"The results from {step_id(nodeid)} ({how}) onwards are missing from the journal."
                self._write_error(lost, error)
            self._journal_error_shown = True

    def _write_error(self, text: str, error: Exception) -> None:
        cause = [] if str(error) in self._shown_errors else [str(error)]
        self._shown_errors.add(str(error))
        self._write(labelled("error", text, *cause), "failed")

    def interrupt(self) -> None:
        """Mark the run as interrupted, and ignore further signals: a second Ctrl-C would lose the report."""
        signals.ignore()
        self._stopped = True

    @pytest.hookimpl(tryfirst=True)
    def pytest_keyboard_interrupt(self) -> None:
        """Handle a Ctrl-C that arrives before or after the steps."""
        self.interrupt()

    # After the steps

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Survey once more, write the last record and the reports, and set the exit code."""
        if self._config.option.collectonly:
            return
        self._resolve_interrupted_steps()
        hooks_of(self.run).end_steps(self._write)
        final: Diagnosis | None = self.run.current_diagnosis
        if self.run.changes and self.run.acts:
            should_serve = self._procedure.awaits_quorum and not session.testsfailed
            final = None if self._stopped else self._final_diagnosis(wait_for_election=should_serve)
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self.run.has_only_pending_steps:
            session.exitstatus = pytest.ExitCode.OK  # Only last steps are pending.
        self._note_stop()
        if self._is_confirmed and self.sites:
            self._run_last_steps(final, int(session.exitstatus))
        code = self._end(final, status=int(session.exitstatus))
        if session.exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.INTERRUPTED):
            session.exitstatus = code

    def _note_stop(self) -> None:
        """Note the failures, and the site steps in which the run has stopped."""
        stopped_in = [report.nodeid for report in self._cut_short or self._failed]
        site_steps = self.sites.name_steps(stopped_in) if self.sites else ()
        leader = cast(barriers.Barriers, self._config.pluginmanager.get_plugin(barriers.NAME))
        failed = leader.in_order(self._failed)
        self._stop = Stop(list(filter(None, map(failure_of, failed))), site_steps=site_steps)

    def _run_last_steps(self, final: Diagnosis | None, status: int) -> None:
        """Run the site steps with `last=True`. A further Ctrl-C ends them, so that one that hangs cannot cost the report."""
        run = self.run
        try:
            if not tally(run.journal).last:
                return
            ended = outcome(run, final, stopped=self._stopped or bool(self._cut_short), status=status)
        except JournalError:
            return  # No change is made unrecorded. The end of the run reports it.

        def find_members() -> tuple[str, ...] | None:
            with suppress(RemoteError):
                return ended.healthy if final else list_serving(self.cluster.diagnose_at_end())
            return None

        run.local_state.put(describe_outcome(run, with_next_step(ended, run, self._stop, final), find_members))
        session = LastSteps(self._config)
        if self._stopped:
            self._write(labelled("waiting", "The site's last steps still run. Press Ctrl-C again to skip them."))
        try:
            signals.accept_again()
            if session.run() == pytest.ExitCode.INTERRUPTED:
                self.interrupt()
            signals.ignore()
        except KeyboardInterrupt:
            self.interrupt()
        self._failed += session.failed
        self._note_stop()
        with suppress(JournalError):
            for step in tally(run.journal).last:
                run.journal.add(StepEnded(step.step, step.host, "blocked", "not started: the last steps were stopped"))

    def _settle_copies(self) -> str:
        """Encrypt the fetched copies if the inventory has recipients, and return where they are."""
        run = self.run
        try:
            own = settle_copies(run.folder, run.inventory)
            acts = run.diagnosis is not None and run.acts  # The survey may have failed.
            if not (run.lock and acts and run.request.restore):
                return own
            # The restore may have read the copies of a killed run, which were spared for it.
            return "\n".join(filter(None, [own, encrypt_leftovers(run.folder.parent, run.inventory, has_lock=True)]))
        except KeyboardInterrupt:
            self.interrupt()
            return "The fetched copies may not all be encrypted. To finish that, run the same command again."

    def _resolve_interrupted_steps(self) -> None:
        """Record the interrupted steps, now that every worker has exited. A step's own record takes precedence."""
        for report in self._cut_short:
            step = step_id(report.nodeid)
            why = barriers.status_of(report)[1]
            try:
                if not has_begun(self.run.journal, step):
                    host = display_name(step.partition("[")[2].rstrip("]"))
                    why = f"this step was next on {host}, but the run ended before it started"
                    self.not_run(report.nodeid, why)
                    changed = "This step changed nothing."
                elif own := self._adopt_own_result(report):
                    if own != "failed":
                        self._withdraw_failure(report)
                    continue
                else:
                    self._record_interruption(report.nodeid, why)
                    end = end_of(self.run.journal, step)
                    changed = end.reason if end else "The journal has no result for this step."
            except JournalError as error:
                self._write_error(f"The interruption of {step} is missing from the journal.", error)
                continue
            report.longrepr = visible(failure_block(f"Interrupted: {why}.", changed=changed))

    def _adopt_own_result(self, report: pytest.TestReport) -> StepOutcome | None:
        """Correct the report of a step that ended by itself before pytest learned of that, and return its outcome."""
        end = end_of(self.run.journal, step_id(report.nodeid))
        if end is None or end.outcome in ("interrupted", "blocked"):
            return None
        ended = "failed" if end.outcome == "failed" else "finished"
        heading = f"This step {ended} on {display_name(end.host)}, and the run was interrupted."
        report.longrepr = visible(failure_block(heading, found=end.reason) if end.reason else heading)
        if end.outcome == "passed":
            report.outcome = "passed"
        elif end.outcome != "failed":
            report.outcome = "skipped"
            report.longrepr = (report.location[0], 0, f"{end.outcome.upper()}: {end.reason}")
        return end.outcome

    def _withdraw_failure(self, report: pytest.TestReport) -> None:
        """Keep pytest from listing a finished step among the failures."""
        reporter = self._config.pluginmanager.getplugin("terminalreporter")
        if reporter and report in reporter.stats.get("failed", ()):
            reporter.stats["failed"].remove(report)

    def _final_diagnosis(self, *, wait_for_election: bool) -> Diagnosis | None:
        """Survey again and return the diagnosis, or None if that fails or is interrupted."""
        deadline = time.monotonic() + SETTLE_SECONDS
        try:
            with reporting_progress(self.run, self._write, self._status), loading_renderers():
                while True:
                    diagnosis = self.cluster.diagnose_at_end()
                    has_settled = not diagnosis.settling and not diagnosis.down
                    # An election that is going on must not be reported as a new outage.
                    may_be_electing = diagnosis.settling and is_down(diagnosis) and has_served(self.run)
                    if has_settled or not (wait_for_election or may_be_electing) or time.monotonic() >= deadline:
                        break
                    time.sleep(0.5)
                is_serving = wait_for_election and diagnosis.members and has_settled
                if is_serving and (store := self.cluster.measure(diagnosis.members[0])):
                    self.run.journal.add(store)
                return diagnosis
        except (RemoteError, JournalError) as error:
            self._write_error("The final survey failed.", error)
            return None
        except KeyboardInterrupt:
            # pytest no longer handles it at this point: the run would end in a traceback, without its last record.
            self.interrupt()
            return None

    def _end(self, final: Diagnosis | None, *, refused: str = "", status: int = 0) -> int:
        """Write the last record and the reports, and seal the run. Return the exit code."""
        self._copies = self._settle_copies()
        signals.ignore()
        self.run.journal.refuse_other_threads()  # A late record, of a probe for example, would break the seal.
        self._has_ended = True
        stopped = self._stopped or bool(self._cut_short)
        self._final = final
        ended = outcome(self.run, final, stopped=stopped, refused=refused, status=status)
        ended = replace(ended, copies=self._copies)
        self._last_record = self._evidence.with_signer(with_next_step(ended, self.run, self._stop, final))
        if self._plan_writer and not self._config.option.collectonly:
            self._plan_lines = self._plan_writer.write(has_passed=self._last_record.exit == 0)
        try:
            hooks_of(self.run).record_end(has_succeeded=ended.exit == 0)
            self.run.journal.add(self._last_record)
        except JournalError as error:
            self._write_error("The outcome is missing from the journal.", error)
        if self.run.changes and ended.exit == 0 and not ended.missing and not self._config.option.collectonly:
            forget_runs(self.run)
        if self._follower is not None:
            self._follower.stop()
        if not self._config.option.collectonly:
            self._evidence.finish(self._last_record)
        return self._last_record.exit

    @pytest.hookimpl(trylast=True)
    def pytest_terminal_summary(self) -> None:
        """Print the plan, whatever pytest has to say about a step, and the end of the screen."""
        if self._config.option.collectonly:
            return
        total = Tally()
        with suppress(JournalError):  # the outcome matters more than the lists of steps
            total = tally(self.run.journal)
        if self._plan_summary and self._is_verbose:
            self._write(f"\n{self._plan_summary}\n")
        if self._plan and self._last_record.exit == 0:
            self._write(self._plan)
        for text in self._describe_failures():
            self._write(f"{text}\n")
        self._write_ending(self._answer, total)
        self._has_shown_ending = True

    def _describe_failures(self) -> tuple[str, ...]:
        """Return the output of the failed steps, and each failure that the ending does not describe. -v has them all."""
        texts = []
        cut_short = {report.nodeid for report in self._cut_short}
        for report in list_failures(self._config):
            step = step_id(report.nodeid)
            if not failure_of(report) and report.nodeid not in cut_short:
                texts.append(f"{step}:\n{report.longrepr}")
            elif self._is_verbose:
                texts.append(str(report.longrepr))
            texts += [f"{name} of {step}:\n{text.rstrip()}" for name, text in report.sections if "std" in name]
        return unique(texts)

    def _write_ending(self, answer: str, total: Tally) -> None:
        if self._is_verbose or self._last_record.exit == NONE_CHOSEN:  # Without a step, the ending has no cause.
            for text in show_problems(self.run, self._stop):
                self._write(text)
        ending = Ending(
            self.run,
            self._last_record,
            answer,
            self._stop,
            total,
            final=self._final,
            stated_loss=self._evidence.stated_loss,
            notes=self._follower.notes if isinstance(self._follower, BriefFollower) else (),
            evidence=self._list_evidence(total),
            is_verbose=self._is_verbose,
        )
        for text, tone in show_ending(ending):
            self._write(text, tone)

    def _list_evidence(self, total: Tally) -> list[str]:
        """Return the lines about the fetched copies, the approved plan, the seal and the report."""
        copies = [labelled("copies", self._copies)] if self._copies else []
        plan_file = self._plan_lines if self._is_verbose else []
        seal = self._evidence.lines[:1]
        if self._evidence.is_sealed and not (total.changed or total.unknown or self._is_verbose):
            seal = []
        times = [labelled("measured", self._evidence.drill_times)] if self._evidence.drill_times else []
        return [*times, *copies, *plan_file, *self._approval.summary(), *seal, *self._evidence.lines[1:]]

    @property
    def _answer(self) -> str:
        """The answer, without what the confirmation has listed as left unchanged."""
        listed = self._procedure.exceptions() if self.run.acts else ()
        return self._last_record.answer.removesuffix("".join(f"\n{line}" for _, line in listed))

    def pytest_unconfigure(self) -> None:
        """Close the connections. Set the exit code of a refused run, which `session.Failed` has left at 1."""
        if not self._config.option.collectonly and self.run.journal.path.exists():
            with suppress(OSError, JournalError):  # the terminal may be gone
                if not self._has_ended:  # a bug in `pytest_sessionstart`: pytest calls no other hook then
                    self._end(None, status=pytest.ExitCode.INTERNAL_ERROR)
                if not self._has_shown_ending:  # pytest prints no summary after an internal or a usage error
                    self._write("\n".join(self._evidence.lines))
        self._evidence.close()
        super().pytest_unconfigure()
        gc.freeze()  # pytest and Python would otherwise search all objects for garbage, just before the exit.
        if self._refused is not None:
            self._refused.exitstatus = self._last_record.exit
