"""The plugin that every process of a run has: it assigns steps to hosts and records how each step goes."""

import pickle
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from requorum.audit.journal.file import SITE_PREFIX, JournalError
from requorum.audit.journal.records import (
    ChangeIntended,
    Mode,
    Noted,
    Phase,
    PhaseEnded,
    Planned,
    PlannedStep,
    Record,
    StepBegan,
    StepEnded,
    StepOutcome,
)
from requorum.common.problems import Problem
from requorum.common.text import visible
from requorum.plugin import options
from requorum.plugin.cluster import ManagedCluster, cluster_of
from requorum.plugin.outcome import describe_run_changes, describe_step_changes, end_of, has_begun
from requorum.plugin.output.confirm import EarlyResults
from requorum.plugin.output.layout import flatten, unique
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.scheduling import barriers, selection
from requorum.plugin.scheduling.barriers import interrupted_by
from requorum.plugin.scheduling.concurrent import ConcurrentHosts
from requorum.plugin.scheduling.ordering import Place, find_steps_folder
from requorum.plugin.site import groups
from requorum.plugin.site.collection import NOWHERE, ORDER, PARAMETERS, SiteCollection
from requorum.plugin.site.errors import describe_error, locate_error, redact_site_text
from requorum.plugin.site.nodes import site_of, site_step_id
from requorum.plugin.steps.assertions import describe_mismatch
from requorum.plugin.steps.definition import ATTRIBUTE, Step
from requorum.plugin.steps.failure import Effect, Failure, StepFailedError, failure_block
from requorum.plugin.steps.printing import copying_prints, record_prints
from requorum.plugin.steps.step import (
    FIX_AND_RERUN,
    StepContext,
    StepSkippedError,
    fail_outside_phases,
    journal_failure,
    set_current_step,
)
from requorum.remote import CONTROL_NODE_LABEL, RemoteError
from requorum.run.base_run import BaseRun
from requorum.run.executor import OrphanedError
from requorum.run.roles import CONTROL_NODE

_FAILURE = "requorum_failure"
"""The attribute of a report that carries its `Failure` as bytes, which xdist can send to the controller."""


def step_of(item: pytest.Item) -> Step:
    """Return an item's step definition. Raises UsageError for a test that is not a step."""
    definition = getattr(_as_function(item).obj, ATTRIBUTE, None)
    if not isinstance(definition, Step):
        raise options.usage_error(f"{item.nodeid} is not marked with @step.", _ALL_ARE_STEPS)
    return definition


def host_of(item: pytest.Item) -> str:
    return step_id(item.nodeid).partition("[")[2].rstrip("]")


def step_id(nodeid: str) -> str:
    """Return the step id in a node id, such as ``test_fence[etcd-1]``. That of a site step includes its file."""
    return site_step_id(nodeid) if nodeid.startswith(SITE_PREFIX) else nodeid.rpartition("::")[2]


def failure_of(report: pytest.TestReport) -> Failure | None:
    """Return the failure attached to a report, or None if it has none."""
    attached = getattr(report, _FAILURE, None)
    if attached is None:
        return None
    # Safe to unpickle: this process or one of its own workers has made the report.
    failure: Failure = pickle.loads(attached)
    return failure


class StepRunner:
    """Parametrizes the steps by role and runs each between its two journal records."""

    runs_last_steps = False
    """This session has only the site steps with `last=True`, which a recovery's or an abort's own session leaves out."""

    def __init__(self, config: pytest.Config, run: BaseRun) -> None:
        self._config = config
        self._collected: list[pytest.Function] = []
        self._set_aside: list[pytest.Item] = []
        """The steps of this run that belong to its other session."""
        self._is_refused = False
        self._deferred: dict[str, str] = {}
        """Why each deferred step was deferred, by node id."""
        self._concurrent = ConcurrentHosts(run, self.place_of)
        self.run = run
        self.sites: SiteCollection | None = None
        self.mode: Mode = run.mode

    @property
    def cluster(self) -> ManagedCluster[BaseRun]:
        return cluster_of(self.run)

    @property
    def _records_plan(self) -> bool:
        """Whether this process records the plan. xdist's controller does not collect, so its first worker does."""
        workerinput = getattr(self._config, "workerinput", None)
        return not self.runs_last_steps and (workerinput is None or workerinput["workerid"] == "gw0")

    # Which steps run on which hosts

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        """Leave out the steps of the other kinds of deployment."""
        return True if self._is_of_other_deployment(collection_path) else None

    def _is_of_other_deployment(self, file: Path) -> bool:
        steps_folder = find_steps_folder(file.parent, (options.RUNBOOK, options.CHECKS))
        return file.suffix == ".py" and steps_folder not in (None, self.cluster.steps_folder)

    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        """Give each step the hosts of its role, if the verdict calls for the step."""
        if self.sites and site_of(metafunc.definition):
            self.sites.parametrize(metafunc, self.run)
            return
        step = getattr(metafunc.function, ATTRIBUTE, None)
        if not isinstance(step, Step):
            return
        hosts = () if self._is_of_other_deployment(metafunc.definition.path) else self.cluster.targets(step)
        if "target" not in metafunc.fixturenames:
            metafunc.fixturenames.append("target")
        metafunc.parametrize("target", hosts or (NOWHERE,), indirect=True)

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        """Deselect the steps that have no hosts, and check that the `host` fixture is Requorum's."""
        collected = list(items)
        hostless = [item for item in items if host_of(item) == NOWHERE]
        # This comes first because pytest goes on to order the items even after a refusal.
        items[:] = [item for item in items if host_of(item) != NOWHERE]
        if hostless:
            config.hook.pytest_deselected(items=hostless)
        with self._journaling_refusals():
            if self.sites:
                self.sites.require_usable(collected)
            self._collected = [_as_function(item) for item in collected if step_of(item)]
            try:
                selection.require_own_host(self._collected, options.PROJECT / "conftest.py")
            except pytest.UsageError:
                items.clear()  # testinfra's fixture has added its own host to their ids, so they cannot be ordered.
                raise
        if self.run.changes and not self.run.request.run_step and not config.option.collectonly:
            self._set_aside = [item for item in items if step_of(item).last != self.runs_last_steps]
            items[:] = [item for item in items if step_of(item).last == self.runs_last_steps]

    @pytest.hookimpl(specname="pytest_collection_finish", tryfirst=True)
    def pytest_write_plan(self, session: pytest.Session) -> None:
        """Record the plan before any process can start a step.

        The items are in order, because the barriers' hook runs before this one. xdist releases its workers when the last
        one has sent its node ids, which xdist's own hook does after this one.
        """
        if self._records_plan:
            self.run.journal.add(Planned(tuple(_planned_steps([*session.items, *self._set_aside], self.mode))))

    @pytest.hookimpl(trylast=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Refuse an incomplete runbook, after every other plugin has had its turn."""
        if self.runs_last_steps or self._config.option.collectonly:  # a listing does no harm
            return
        if self.run.changes and not self._is_refused:
            hostless = [item for item in self._collected if host_of(item) == NOWHERE]
            selected = [*session.items, *hostless, *self._set_aside]
            with self._journaling_refusals():
                left_out = self.sites.left_out(self._collected) if self.sites else ()
                selection.require_all_steps(
                    options.RUNBOOK / self.cluster.steps_folder, self._collected, selected, left_out
                )

    @contextmanager
    def _journaling_refusals(self) -> Iterator[None]:
        """Add a usage error to the journal, so that the report says why no step has run."""
        try:
            yield
        except pytest.UsageError as error:
            self._is_refused = True
            if self._records_plan:
                self.run.journal.add(Noted("", CONTROL_NODE, flatten(str(error))))
            raise

    def place_of(self, item: pytest.Item) -> Place:
        step, host = step_of(item), host_of(item)
        order = (CONTROL_NODE, *self.run.inventory.step_host_names)
        later = self.cluster.is_later(step, host)
        return Place(step.number, host, order.index(host), step.parallel, step.blocks, later, item.stash.get(ORDER, 0))

    # How a step goes

    def not_run(self, nodeid: str, why: str) -> None:
        self._record_end(nodeid, "blocked", f"not started: {why}")

    def interrupt(self) -> None:
        """Handle Ctrl-C. A worker has nothing to do, because its controller reports the interruption."""

    def _record_interruption(self, nodeid: str, why: str) -> None:
        """Record that a step was interrupted, and what it had changed by then."""
        if end_of(self.run.journal, step_id(nodeid)):  # the signal arrived after the step's own result
            return
        changes = describe_step_changes(self.run.journal, step_id(nodeid))
        self._record_end(nodeid, "interrupted", f"{changes}\nCause: {why.rstrip('.')}.")

    def _record_end(self, nodeid: str, how: StepOutcome, reason: str) -> None:
        step = step_id(nodeid)
        if nodeid.startswith(SITE_PREFIX):
            reason = redact_site_text(reason)
        if how == "deferred":
            self._deferred[nodeid] = reason
        self.run.journal.add(StepEnded(step, step.partition("[")[2].rstrip("]"), how, reason))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_pyfunc_call(self, pyfuncitem: pytest.Function) -> Generator[None, object, object]:
        """Run a step. The first item of a parallel step may run it on all its hosts."""
        has_run = self._concurrent.has_result(pyfuncitem) or self._early_result(pyfuncitem)
        if not has_run and (group := self._concurrent.group_from(pyfuncitem)):
            with copying_prints():
                self._run_together(group)
        if not self._concurrent.has_result(pyfuncitem):
            context = self._context_of(pyfuncitem)
            with self.run.running(context.id, context.host), self._recording(pyfuncitem, context), copying_prints():
                yield
            return True
        return (yield)

    @pytest.hookimpl(specname="pytest_pyfunc_call", tryfirst=True)
    def pytest_return_result(self, pyfuncitem: pytest.Function) -> bool | None:
        """Keep pytest from calling a step that has already run, and give it the result instead."""
        if early := self._early_result(pyfuncitem):
            records, failure = early
            for record in records:
                self.run.journal.add(record)
            if failure:
                raise StepFailedError(failure)
        elif self._concurrent.has_result(pyfuncitem):
            self._concurrent.result(pyfuncitem)
        else:
            return None
        return True

    def _early_result(self, item: pytest.Item) -> tuple[list[Record], Failure | None] | None:
        return (self.run.local_state.get(EarlyResults) or EarlyResults()).get(step_id(item.nodeid))

    def _context_of(self, item: pytest.Function) -> StepContext:
        context = StepContext(self.run, step_id(item.nodeid), host_of(item), step_of(item).destructive)
        context.is_site = site_of(item) is not None
        context.is_read_only = context.is_site and self.mode == "checks"
        return context

    def _run_together(self, group: list[pytest.Function]) -> None:
        """Run the items in threads. A signal reaches only this thread, which then ends their steps for them."""
        contexts = {item: self._context_of(item) for item in group}

        def call(item: pytest.Function, body: Callable[[], object]) -> None:
            context = contexts[item]
            with self.run.running(context.id, context.host), self._recording(item, context):
                body()

        leader = self._config.pluginmanager.get_plugin(barriers.NAME)
        if isinstance(leader, barriers.Barriers):
            leader.began_early(item.nodeid for item in group)
        try:
            self._concurrent.run(group, call)
        except KeyboardInterrupt as error:
            phases = {item: context.phase for item, context in contexts.items()}
            self.run.journal.refuse_other_threads()
            with suppress(JournalError):  # the end of the run reports it
                for item, context in contexts.items():
                    self._end_abandoned(item, context, phases[item], error)
            raise

    def _end_abandoned(
        self, item: pytest.Item, context: StepContext, phase: Phase | None, error: BaseException
    ) -> None:
        journal = self.run.journal
        if has_begun(journal, context.id) and end_of(journal, context.id) is None:
            if phase is not None:
                journal.add(PhaseEnded(context.id, context.host, phase, context.text, "interrupted", "", "", ""))
            self._record_interruption(item.nodeid, _describe_interruption(context, error))

    @contextmanager
    def _recording(self, pyfuncitem: pytest.Function, context: StepContext) -> Iterator[None]:
        """Record the start and the end of the step that runs in the block, however it ends."""
        nodeid = pyfuncitem.nodeid
        set_current_step(context)
        try:
            self.run.journal.add(StepBegan(context.id, context.host))
            if reason := hooks_of(self.run).prepare_step(step_of(pyfuncitem), context.host):
                pytest.skip(reason)
            try:
                yield
            except StepSkippedError:
                pass
            except StepFailedError as error:
                self._skip_if_postponed(step_of(pyfuncitem), context, error.failure)
                raise
            except BaseException as error:
                if context.is_site and context.is_failure(error):
                    fail_outside_phases(title_of(pyfuncitem), error)
                raise
            self._record_end(nodeid, "deferred" if context.reason_to_defer else "passed", context.reason_to_defer)
        except pytest.skip.Exception as skipped:
            self._record_end(nodeid, "skipped", _skip_reason(skipped))
            raise
        except StepFailedError as error:
            failure = error.failure
            if excuse := self._excuse_in_plan(pyfuncitem, failure.expected, failure.found, failure.problems):
                self._record_end(nodeid, "skipped", excuse)
                pytest.skip(excuse)
            with suppress(JournalError):  # the failure still reaches the terminal
                reason = f"{failure.effect}: expected {failure.expected}; found {failure.found}"
                self._record_end(nodeid, "failed", reason)
            raise
        except JournalError as error:
            raise StepFailedError(journal_failure(error, context)) from None
        except OrphanedError as error:
            self._record_interruption(nodeid, str(error))
            raise
        except Exception as error:
            self._record_end(nodeid, "failed", f"{type(error).__name__}: {error}")
            raise
        except BaseException as error:  # Ctrl-C, SIGTERM or pytest.exit: none of them may count as a pass
            self._record_interruption(nodeid, _describe_interruption(context, error))
            raise
        finally:
            set_current_step(None)
            record_prints(context)

    def _excuse_in_plan(self, item: pytest.Item, expected: str, found: str, problems: Iterable[Problem]) -> str:
        """Return why a plan goes on after a site step has failed without blocking; empty for any other failure."""
        blocks = step_of(item).blocks and all(problem.code != groups.UNREACHABLE for problem in problems)
        if self.mode != "plan" or site_of(item) is None or blocks:
            return ""
        return f"This step would fail, and the recovery would go on.\nExpected: {expected}.\nFound: {found}"

    def _skip_if_postponed(self, step: Step, context: StepContext, failure: Failure) -> None:
        """End a failed step as skipped if the run can do without its work. A site's step may guard anything."""
        if context.is_site:
            return
        with suppress(JournalError):  # the failure stands
            if reason := hooks_of(self.run).postpone(step, context.host, failure):
                pytest.skip(reason)

    def pytest_assertrepr_compare(self, op: str, left: object, right: object) -> list[str] | None:
        """Explain a failed ``==`` in plain words and in full: the operator has nothing else to go by."""
        if op != "==":
            return None
        return describe_mismatch(left, right)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Replace the traceback with a failure block. Only a bug in Requorum keeps its traceback."""
        report = yield
        error = call.excinfo.value if call.excinfo else None
        if call.when == "call" and item.nodeid in self._deferred:
            report.outcome = "skipped"  # as in Allure
            report.longrepr = (str(item.path), (item.location[1] or 0) + 1, f"DEFERRED: {self._deferred[item.nodeid]}")
            vars(report).pop("wasxfail", None)
        if site_of(item):
            _redact_report(report)
        if site_of(item) and error and call.when != "call" and not isinstance(error, pytest.skip.Exception):
            expected = f"the {call.when} of its fixtures succeeds"
            unreachable = groups.find_unreachable(error, self.run.inventory)
            excuse = self._excuse_in_plan(item, expected, describe_error(error), unreachable)
            if excuse:
                report.outcome = "skipped"
                report.longrepr = (str(item.path), 0, excuse)
                self._record_end(item.nodeid, "skipped", excuse)
                return report
        if call.when == "setup" and isinstance(error, pytest.skip.Exception) and self._may_be_left_out(item):
            self._record_end(item.nodeid, "skipped", _skip_reason(error))
        if site_of(item) and error and not isinstance(error, pytest.skip.Exception):
            report.outcome = "failed"  # as in the journal, even with an xfail mark
            vars(report).pop("wasxfail", None)
            if call.when != "call":
                error = StepFailedError(self._fixture_failure(item, call.when, error))
        if not isinstance(error, (StepFailedError, RemoteError, pytest.UsageError)):
            if call.excinfo and report.failed:  # without arguments and locals, which may be the content of a file
                report.longrepr = call.excinfo.getrepr(style="short")
            return report
        changed = describe_run_changes(self.run.journal)
        if isinstance(error, StepFailedError):
            block = error.failure.block(changed)
            setattr(report, _FAILURE, pickle.dumps(error.failure))
            if groups.UNREACHABLE in error.failure.codes:
                barriers.let_continue(report)
        elif isinstance(error, RemoteError):
            heading = f"The step failed on {error.host}."
            block = failure_block(
                heading, expected=error.expected, found=error.found, changed=changed, next=error.advice
            )
        else:
            block = failure_block(flatten(str(error)), changed=changed)
        report.longrepr = visible(block)
        return report

    def _fixture_failure(self, item: pytest.Item, when: str, error: BaseException) -> Failure:
        """Record that a fixture of a site step failed, and return the failure."""
        step, host = step_id(item.nodeid), host_of(item)
        details = unique([describe_error(error), locate_error(error, self.run.inventory.steps)])
        expected = f"the {when} of its fixtures succeeds"
        effect: Effect = "nothing changed"
        with suppress(JournalError):  # the failure still reaches the terminal
            records = (entry.record for entry in self.run.journal.entries())
            if any(isinstance(record, ChangeIntended) and record.step == step for record in records):
                effect = "changed, but not as required"
            self._record_end(item.nodeid, "failed", "\n".join([f"{effect}: expected {expected}; found:", *details]))
        phase: Phase = "precondition" if when == "setup" else "postcondition"
        shown_host = CONTROL_NODE_LABEL if host == CONTROL_NODE else host
        return Failure(
            phase,
            effect,
            shown_host,
            expected,
            details,
            (FIX_AND_RERUN,),
            groups.find_unreachable(error, self.run.inventory),
        )

    def _may_be_left_out(self, item: pytest.Item) -> bool:
        """Return whether a mark, a fixture or a plugin may skip the item. A recovery must start each of its own steps."""
        return not self.run.changes or site_of(item) is not None

    def pytest_unconfigure(self) -> None:
        self.run.close()


_ALL_ARE_STEPS = "Every test in runbook/ and checks/ must be a step."


def title_of(item: pytest.Item) -> str:
    parameters = item.stash.get(PARAMETERS, "")
    return step_of(item).title + (f" ({parameters})" if parameters else "")


def _describe_interruption(context: StepContext, error: BaseException) -> str:
    return interrupted_by(error) + (f' during "{context.text}"' if context.text else "")


def _skip_reason(skipped: BaseException) -> str:
    return str(skipped) or "no reason was given"


def _redact_report(report: pytest.TestReport) -> None:
    """Redact what pytest itself has kept of a site step: its captured output, and why it was skipped."""
    report.sections = [(name, redact_site_text(text)) for name, text in report.sections]
    if isinstance(report.longrepr, tuple):
        file, line, reason = report.longrepr
        report.longrepr = (file, line, redact_site_text(reason))


def _as_function(item: pytest.Item) -> pytest.Function:
    if not isinstance(item, pytest.Function):
        raise options.usage_error(f"{item.nodeid} is not a function.", _ALL_ARE_STEPS)
    return item


def _planned_steps(items: Iterable[pytest.Item], mode: Mode) -> Iterator[PlannedStep]:
    """Yield the items as the journal records them. A stage is named after its numbered file.

    Any other file has steps from several stages, so each of them joins the stage of the step before it, unless it names
    one. So does a site step. Site checks are a stage of their own.
    """
    stage = ""
    for item in items:
        step, name = step_of(item), item.path.stem.removeprefix("test_").replace("_", " ")
        if site_of(item):
            stage = stage if stage and mode != "checks" else "site"
        elif step.stage or name[:1].isdigit() or not stage:
            stage = step.stage or name
        section = (_as_function(item).obj.__doc__ or "").strip()
        yield PlannedStep(
            step_id(item.nodeid), step.number, title_of(item), host_of(item), stage, section, step.by_hand, step.last
        )
