"""The plugin that every process of a run has: it assigns steps to hosts and records how each step goes."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict

import pytest

from requorum.audit.journal import JournalError
from requorum.audit.records import Mode, Noted, Planned, PlannedStep, StepBegan, StepEnded, StepOutcome
from requorum.audit.text import visible
from requorum.changes.executor import OrphanedError
from requorum.engine.roles import CONTROL_NODE, Role
from requorum.engine.run import Run
from requorum.plugin import guards, options
from requorum.plugin.assertions import describe_mismatch
from requorum.plugin.barriers import interrupted_by
from requorum.plugin.failure import Failure, StepFailedError, failure_block
from requorum.plugin.layout import flatten
from requorum.plugin.ordering import Place
from requorum.plugin.outcome import describe_run_changes, describe_step_changes
from requorum.plugin.step import ATTRIBUTE, Step, StepContext, StepSkippedError, journal_failure, set_current_step
from requorum.problems import Problem
from requorum.remote import RemoteError

NOWHERE = "nowhere"
"""The placeholder host of a step whose role has no hosts. Such an item is deselected."""

_FAILURE = "requorum_failure"
"""The attribute of a report that carries its `Failure` as plain data, which xdist can send to the controller."""


def step_of(item: pytest.Item) -> Step:
    """Return an item's step definition. Raises UsageError for a test that is not a step."""
    definition = getattr(_as_function(item).obj, ATTRIBUTE, None)
    if not isinstance(definition, Step):
        raise options.usage_error(f"{item.nodeid} is not marked with @step.", _ALL_ARE_STEPS)
    return definition


def host_of(item: pytest.Item) -> str:
    """Return an item's host, from its name."""
    return item.name.partition("[")[2].rstrip("]")


def step_id(nodeid: str) -> str:
    """Return the step id in a node id, such as ``test_fence[etcd-1]``."""
    return nodeid.rpartition("::")[2]


def failure_of(report: pytest.TestReport) -> tuple[Failure, str] | None:
    """Return the failure attached to a report and what the run had changed by then, or None if it has none."""
    attached = getattr(report, _FAILURE, None)
    if attached is None:
        return None
    fields, run_changes = attached
    return Failure(**fields | {"problems": tuple(Problem(**one) for one in fields["problems"])}), run_changes


class StepRunner:
    """Parametrizes the steps by role and runs each between its two journal records."""

    def __init__(self, config: pytest.Config, run: Run) -> None:
        self._config = config
        self._collected: list[pytest.Function] = []
        self.run = run
        self.mode: Mode = run.mode

    @property
    def _records_plan(self) -> bool:
        """Whether this process records the plan. xdist's controller does not collect, so its first worker does."""
        workerinput = getattr(self._config, "workerinput", None)
        return workerinput is None or workerinput["workerid"] == "gw0"

    # Which steps run on which hosts

    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        """Give each step the hosts of its role, if the verdict calls for the step."""
        step = getattr(metafunc.function, ATTRIBUTE, None)
        if not isinstance(step, Step):
            return
        applies = not step.when if self.mode == "abort" else self.run.current_diagnosis.verdict in step.when
        hosts = self.run.hosts(step.on) if applies else ()
        if not self.run.acts and self.mode != "checks":
            hosts = hosts if step.on == Role.CONTROL_NODE else ()
        if "target" not in metafunc.fixturenames:
            metafunc.fixturenames.append("target")
        metafunc.parametrize("target", hosts or (NOWHERE,), indirect=True)

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        """Deselect the steps that have no hosts, and check that the `host` fixture is Requorum's."""
        collected = list(items)
        hostless = [item for item in items if host_of(item) == NOWHERE]
        # This comes first because pytest goes on to order the items even after a refusal.
        items[:] = [item for item in items if item not in hostless]
        if hostless:
            config.hook.pytest_deselected(items=hostless)
        with self._journaling_refusals():
            self._collected = [_as_function(item) for item in collected if step_of(item)]
            guards.require_own_host(self._collected, options.PROJECT / "conftest.py")

    @pytest.hookimpl(specname="pytest_collection_finish", tryfirst=True)
    def pytest_write_plan(self, session: pytest.Session) -> None:
        """Record the plan before any process can start a step.

        The items are in order, because the barriers' hook runs before this one. xdist releases its workers when the last
        one has sent its node ids, which xdist's own hook does after this one.
        """
        if self._records_plan:
            self.run.journal.add(Planned(tuple(_planned_steps(session.items))))

    @pytest.hookimpl(trylast=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Refuse an incomplete runbook, after every other plugin has had its turn."""
        if self.run.changes and not self._config.option.collectonly:  # listing a subset does no harm
            hostless = [item for item in self._collected if host_of(item) == NOWHERE]
            with self._journaling_refusals():
                guards.require_all_steps(options.RUNBOOK, self._collected, [*session.items, *hostless])

    @contextmanager
    def _journaling_refusals(self) -> Iterator[None]:
        """Add a usage error to the journal, because pytest does not print what a worker raises while collecting."""
        try:
            yield
        except pytest.UsageError as error:
            if self._records_plan:
                self.run.journal.add(Noted("", CONTROL_NODE, flatten(str(error))))
            raise

    def place_of(self, item: pytest.Item) -> Place:
        """Return an item's position in the run."""
        step, host = step_of(item), host_of(item)
        order = (CONTROL_NODE, *self.run.inventory.all_names)
        later = step.on == Role.JOINERS and host not in self.run.added
        later |= step.survivor_first and host != self.run.current_diagnosis.survivor
        return Place(step.number, host, order.index(host), step.parallel, step.blocks, later)

    # How a step goes

    def not_run(self, nodeid: str, why: str) -> None:
        """Record a step that did not start because the run was stopped."""
        self._record_end(nodeid, "blocked", f"not started: {why}")

    def interrupt(self) -> None:
        """Handle Ctrl-C. A worker has nothing to do, because its controller reports the interruption."""

    def _record_interruption(self, nodeid: str, why: str) -> None:
        """Record that a step was interrupted, and what it had changed by then."""
        changes = describe_step_changes(self.run.journal, step_id(nodeid))
        self._record_end(nodeid, "interrupted", f"{changes}\nCause: {why.rstrip('.')}.")

    def _record_end(self, nodeid: str, how: StepOutcome, reason: str) -> None:
        step = step_id(nodeid)
        self.run.journal.add(StepEnded(step, step.partition("[")[2].rstrip("]"), how, reason))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_pyfunc_call(self, pyfuncitem: pytest.Function) -> Generator[None, object, object]:
        """Run a step and record its start and its end, however it ends."""
        nodeid = pyfuncitem.nodeid
        context = StepContext(self.run, pyfuncitem.name, host_of(pyfuncitem), step_of(pyfuncitem).destructive)
        self.run.step = pyfuncitem.name
        set_current_step(context)
        try:
            self.run.journal.add(StepBegan(context.id, context.host))
            try:
                result = yield
            except StepSkippedError:
                result = True
            self._record_end(nodeid, "deferred" if context.deferred else "passed", context.deferred)
            return result
        except pytest.skip.Exception as skipped:
            self._record_end(nodeid, "skipped", _skip_reason(skipped))
            raise
        except StepFailedError as error:
            failure = error.failure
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
            during = f' during "{context.text}"' if context.text else ""
            self._record_interruption(nodeid, f"{interrupted_by(error)}{during}")
            raise
        finally:
            set_current_step(None)
            self.run.step = ""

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
        if call.when == "setup" and isinstance(error, pytest.skip.Exception) and self._may_be_left_out(item):
            self._record_end(item.nodeid, "skipped", _skip_reason(error))
        if not isinstance(error, (StepFailedError, RemoteError, pytest.UsageError)):
            return report
        changed = describe_run_changes(self.run.journal)
        if isinstance(error, StepFailedError):
            block = error.failure.block(changed)
            setattr(report, _FAILURE, (asdict(error.failure), changed))
        elif isinstance(error, RemoteError):
            heading = f"The step failed on {error.host}."
            block = failure_block(
                heading, expected=error.expected, found=error.found, changed=changed, next=error.advice
            )
        else:
            block = failure_block(flatten(str(error)), changed=changed)
        report.longrepr = visible(block)
        return report

    def _may_be_left_out(self, item: pytest.Item) -> bool:
        """Return whether a mark, a fixture or a plugin may skip the item. A recovery must start each of its own steps."""
        return not (self.run.changes and item.path.is_relative_to(options.RUNBOOK))

    def pytest_unconfigure(self) -> None:
        """Close the connections and release the lock."""
        self.run.close()


_ALL_ARE_STEPS = "Every test in runbook/ and checks/ must be a step."


def _skip_reason(skipped: BaseException) -> str:
    return str(skipped) or "no reason was given"


def _as_function(item: pytest.Item) -> pytest.Function:
    if not isinstance(item, pytest.Function):
        raise options.usage_error(f"{item.nodeid} is not a function.", _ALL_ARE_STEPS)
    return item


def _planned_steps(items: Iterable[pytest.Item]) -> Iterator[PlannedStep]:
    """Yield the items as the journal records them. A stage is named after its file.

    A platform's file has steps from several stages, so each of them joins the stage of the step before it.
    """
    stage = ""
    for item in items:
        step, stem = step_of(item), item.path.stem
        if not (stage and stem.startswith("test_platform_")):
            stage = stem.removeprefix("test_").replace("_", " ")
        section = (_as_function(item).obj.__doc__ or "").strip()
        yield PlannedStep(item.name, step.number, step.title, host_of(item), stage, section)
