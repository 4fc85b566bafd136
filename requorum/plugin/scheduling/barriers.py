"""Order and barriers: a step finishes on all its hosts before the next starts, and a failure blocks the later steps.

In a single process this plugin lets each item start or skips it. Under pytest-xdist it decides in the controller which
group of items may start; `scheduler.Lanes` carries that out and `scheduler.Gate` enforces it in the workers.

Every item ends in one of three ways: with its own reports, as BLOCKED (skipped), or as INTERRUPTED (failed, effect unknown).
"""

import os
from collections.abc import Callable, Generator, Iterable, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Literal

import pytest
lazy from xdist.workermanage import parse_tx_spec_config

from requorum.plugin.options import private_directory
from requorum.plugin.scheduling import ordering
from requorum.plugin.scheduling.ordering import Placed, PlaceOf
from requorum.plugin.scheduling.scheduler import CONTROLLER, DIRECTORY, Lanes, Permits
from requorum.plugin.signals import STOP_SIGNALS

if TYPE_CHECKING:
    from xdist.workermanage import WorkerController

BLOCKED = "BLOCKED: "
"""The prefix of the skip reason of an item that may not start. It is for readers; code uses `status_of`."""

INTERRUPTED = "INTERRUPTED: "
"""The prefix of the failure text of an item that started and did not finish."""

Status = Literal["", "blocked", "interrupted"]
_STATUS = "requorum_status"
_CONTINUES = "requorum_continues"


def let_continue(report: pytest.TestReport) -> None:
    """Keep the failure in this report from blocking the later steps."""
    setattr(report, _CONTINUES, True)


def status_of(report: pytest.TestReport) -> tuple[Status, str]:
    """Return whether the barriers reported this item as blocked or interrupted, and why. Both are empty otherwise."""
    status: tuple[Status, str] = getattr(report, _STATUS, ("", ""))
    return status


def interrupted_by(error: BaseException) -> str:
    """Return what interrupted a step or the run, for messages."""
    what = STOP_SIGNALS if isinstance(error, KeyboardInterrupt) else type(error).__name__
    return f"interrupted by {what}"


NAME = "requorum-barriers"
"""The plugin's name in pytest."""


class Barriers:
    """The plugin of the leading process: the only process, or xdist's controller. A worker has a `scheduler.Gate` instead.

    Args:
        place_of: returns an item's position. It must give the same result in every process.
        block_on_failure: if false, the order still applies, but a failed step does not block later ones.
        on_interrupt: called on Ctrl-C.
    """

    def __init__(
        self,
        config: pytest.Config,
        place_of: PlaceOf,
        block_on_failure: bool,
        on_interrupt: Callable[[], None],
    ) -> None:
        self._config, self._place_of = config, place_of
        self._block_on_failure, self._on_interrupt = block_on_failure, on_interrupt
        self._plan: tuple[Placed, ...] = ()
        self._index: dict[str, int] = {}
        self._groups: tuple[tuple[int, ...], ...] = ()
        self._position = -1
        self._begun: set[int] = set()
        self._begun_early: set[int] = set()
        self._ended: set[int] = set()
        self._reasons: list[str] = []
        self._failures = 0
        self._was_interrupted = False
        # -x and --maxfail are counted here: pytest would stop before the step has finished on its other hosts.
        self._maxfail: int = config.option.maxfail
        config.option.maxfail = 0
        # A replacement worker would rerun the item of the dead one. Setting this in addopts would break -p no:xdist.
        if hasattr(config.option, "maxworkerrestart"):
            config.option.maxworkerrestart = "0"

    # What may start

    @property
    def blocked(self) -> str:
        """Why no further group may start; empty if one may."""
        return "; ".join(self._reasons)

    @property
    def stopping(self) -> str:
        """The reason to stop given by `-x` or `--maxfail`; empty while the run continues."""
        reached = self._maxfail and self._failures >= self._maxfail
        return f"stopping after {self._failures} failures" if reached else ""

    @property
    def _group(self) -> tuple[int, ...]:
        return self._groups[self._position] if self._position >= 0 else ()

    def block(self, reason: str) -> None:
        """Let no further group start. Items that have started continue."""
        if reason not in self._reasons:
            self._reasons.append(reason)

    def set_plan(self, plan: Sequence[Placed]) -> None:
        self._plan, self._groups = tuple(plan), ordering.groups_of(plan)
        self._index = {placed.nodeid: index for index, placed in enumerate(plan)}

    def advance(self) -> tuple[int, ...]:
        """Start the next group and return its indices; none if no group may start."""
        for index in set(self._group) - self._ended:
            self.block(f"{self._plan[index].step} left no result on {self._plan[index].place.host}")
        if self._reasons or self.stopping or self._position + 1 == len(self._groups):
            return ()
        self._position += 1
        return self._group

    def began(self, index: int) -> None:
        self._begun.add(index)

    def began_early(self, nodeids: Iterable[str]) -> None:
        """Note that these items of the current group run already, before pytest has come to them."""
        self._begun_early.update(self._index[nodeid] for nodeid in nodeids)

    def withdrew(self, index: int) -> None:
        """Note that a released item never started."""
        self._begun.discard(index)

    def interrupted(self, index: int, why: str) -> None:
        """Report an item that started and will not finish as failed. Its effect is unknown."""
        placed = self._plan[index]
        self._ended.add(index)
        self._failures += 1
        self.block(f"{placed.step} was interrupted on {placed.place.host}")
        reason = f"{placed.step} started on {placed.place.host} and did not finish ({why})"
        self._report(placed, "failed", INTERRUPTED + reason, "call", ("interrupted", reason))
        self._report(placed, "passed", None, "teardown")

    # One process

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Sort the items, whatever reordered them before. This is not called in xdist's controller."""
        self.set_plan(ordering.put_in_order(session.items, self._place_of))

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> bool | None:
        """Skip an item that may not start. It is reported when the loop ends."""
        index = self._index[item.nodeid]
        if index in self._begun or not (index in self._group or index in self.advance()):
            return True
        self.began(index)
        return None

    # Results

    def in_order(self, reports: Iterable[pytest.TestReport]) -> list[pytest.TestReport]:
        """Sort reports by step and host. Workers send those of one step in any order."""
        return sorted(reports, key=lambda report: self._index.get(report.nodeid, len(self._plan)))

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Block every step if part of the runbook could not be collected."""
        if report.failed:
            self.block(f"{report.nodeid} could not be collected")

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Note a result. The failure of a blocking step blocks the later steps, even if it was expected (xfail)."""
        index = self._index.get(report.nodeid)
        if index is None or index in self._ended:
            return
        if report.when == "teardown":
            self._ended.add(index)
        if report.failed or (report.skipped and hasattr(report, "wasxfail")):
            self._failures += 1
            if self._block_on_failure and self._plan[index].place.blocks and not hasattr(report, _CONTINUES):
                self.block(f"{self._plan[index].step} failed on {self._plan[index].place.host}")

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> Generator[None, object, object]:
        """Report every item without a result when the loop ends, however it ends."""
        try:
            result = yield
        except (session.Failed, session.Interrupted) as stopped:
            self._report_unfinished(self.stopping or ("" if self._reasons else str(stopped)))
            raise
        except KeyboardInterrupt as stopped:
            self._was_interrupted = True
            self._on_interrupt()
            self._report_unfinished(f"the run was {interrupted_by(stopped)}")
            # Unlike KeyboardInterrupt, this does not make pytest print a message after our last block.
            raise session.Failed(interrupted_by(stopped)) from None
        except BaseException as stopped:
            self._report_unfinished(f"the run was {interrupted_by(stopped)}")
            raise
        if session.config.option.collectonly:
            return result
        self._report_unfinished(self.stopping)
        if self.stopping or (self._reasons and not session.testsfailed):
            session.shouldfail = self.stopping or self.blocked
            raise session.Failed(session.shouldfail)
        return result

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._was_interrupted:
            session.exitstatus = pytest.ExitCode.INTERRUPTED

    def _report_unfinished(self, stopped: str) -> None:
        """Report the items without a result. `stopped` is why the run was stopped, or empty if it was not."""
        for index, placed in enumerate(self._plan):
            if index in self._ended:
                continue
            if index in self._begun | self._begun_early:
                self.interrupted(index, stopped or "no result arrived")
            else:
                path, line, _ = placed.location
                reason = f"not started: {stopped}" if stopped else self.blocked
                self._report(placed, "skipped", (path, line or 0, BLOCKED + reason), "setup", ("blocked", reason))
                self._report(placed, "passed", None, "teardown")

    def _report(
        self,
        placed: Placed,
        outcome: Literal["passed", "failed", "skipped"],
        text: str | tuple[str, int, str] | None,
        when: Literal["setup", "call", "teardown"],
        status: tuple[Status, str] = ("", ""),
    ) -> None:
        report = pytest.TestReport(placed.nodeid, placed.location, {}, outcome, text, when)
        setattr(report, _STATUS, status)
        self._config.hook.pytest_runtest_logreport(report=report)

    # pytest-xdist's controller

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: WorkerController) -> None:
        """Pass the directory of the permits to each worker."""
        if not node.gateway.spec.popen:
            raise pytest.UsageError(f"--tx {node.gateway.spec}: workers must run on the control node. Use -n NUMBER.")
        node.workerinput[DIRECTORY] = str(self._permits.directory)
        node.workerinput[CONTROLLER] = os.getpid()

    @cached_property
    def _permits(self) -> Permits:
        return Permits(private_directory(self._config))

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_make_scheduler(self, config: pytest.Config) -> Lanes:
        """Replace xdist's own scheduler, whatever `--dist` says."""
        return Lanes(self, self._permits, len(parse_tx_spec_config(config)))

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: WorkerController, error: object | None) -> None:
        """Block all later steps if a worker dies, even an idle one."""
        if error:
            self.block(f"worker {node.gateway.id} died ({error})")
