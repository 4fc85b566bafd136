"""Combine the outlines of a recovery's runs: the time without quorum and the point of no return. No I/O."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from requorum.audit.journal.records import NoReturn, RunOutline
from requorum.audit.report.model import EnclosedRun, Report
from requorum.audit.report.outline import MEANINGS, function_of, outline_of
from requorum.common.times import between

RESTORE = "restore"


@dataclass(frozen=True, slots=True)
class Outage:
    """A period without quorum."""

    began: str
    """When the leader was lost if a service log shows that, otherwise `observed`."""
    observed: str
    """When a survey first found no quorum."""
    ended: str
    """The first verified write, otherwise the last time at which there certainly was no quorum."""
    end: Literal["write", "survey", "open"] = "open"
    """What shows that it is over: a write, a later survey, or nothing."""
    over_by: str = ""
    """The time of that later survey."""
    is_intended: bool = False
    """A restore stopped a cluster that had quorum. `began` is when too few members were left."""

    @property
    def is_start_estimated(self) -> bool:
        """Whether the start comes from a service log, or is that of the step that cost the quorum."""
        return self.began != self.observed


@dataclass(frozen=True, slots=True)
class Crossing:
    """Whether the point of no return was passed. `run`, `at` and `step` are empty if no journal shows that."""

    state: NoReturn = ""
    run: str = ""
    at: str = ""
    step: str = ""


@dataclass(frozen=True, slots=True)
class Recovery:
    """All runs of one recovery, up to and including that of the report."""

    runs: tuple[RunOutline, ...]
    outages: tuple[Outage, ...]
    no_return: Crossing
    attempts: tuple[RunOutline, ...] = ()
    """The incident's other runs, which were refused, failed before their first change or were rolled back."""

    @property
    def incident(self) -> tuple[RunOutline, ...]:
        """The runs and the attempts, oldest first."""
        earlier = sorted((*self.attempts, *self.runs[:-1]), key=lambda run: run.run)
        return (*earlier, self.runs[-1])

    @property
    def is_complete(self) -> bool:
        """Whether every run's journal was read to its end."""
        return all(run.availability != "damaged" and run.began for run in self.runs)

    def has_begun(self, report: Report) -> bool:
        """Return whether the recovery has begun, as opposed to being planned, refused or not needed."""
        return bool(report.effective_changes) or len(self.runs) > 1

    def concerns(self, report: Report) -> bool:
        """Return whether the report's run is about a recovery, rather than a check or a healthy cluster."""
        own = self.runs[-1]
        return own.mode not in ("checks", "trial") and (own.verdict != "healthy" or self.has_begun(report))

    @property
    def began(self) -> str:
        return next((run.began for run in self.runs if run.began), "")

    @property
    def operators(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(run.operator for run in self.incident if run.operator))

    @property
    def reasons(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(run.reason for run in self.incident if run.reason))

    @property
    def seconds_without_quorum(self) -> float | None:
        """The length of all outages; None if there is none, or the clocks contradict each other."""
        lengths = [between(outage.began, outage.ended) for outage in self.outages]
        return None if not lengths or None in lengths else sum(length or 0 for length in lengths)

    @property
    def accuracy(self) -> Literal["", "estimated", "at least"]:
        """How `seconds_without_quorum` is to be read. It is never exact: no run sees the quorum being lost."""
        if self.seconds_without_quorum is None:
            return ""
        is_whole = self.is_complete and all(
            outage.is_start_estimated and outage.end == "write" for outage in self.outages
        )
        return "estimated" if is_whole else "at least"


def recovery_of(report: Report) -> Recovery:
    runs = (*report.earlier, outline_of(report))
    run = report.run
    is_resumed = run is not None and run.mode in ("recovery", "abort") and run.recovery != run.run
    if run and is_resumed and not report.earlier:
        runs = (RunOutline(run.recovery, "unrecorded"), *runs)  # as in journals of the first release
    names = {outline.run for outline in runs}
    attempts = tuple(_outline_copy(copy) for copy in report.enclosed if copy.name not in names)
    return Recovery(runs, tuple(_outages(runs)), _crossing(runs), attempts)


def _outline_copy(copy: EnclosedRun) -> RunOutline:
    return replace(outline_of(copy.report), run=copy.name) if copy.report else RunOutline(copy.name, "damaged")


def found_quorum(run: RunOutline) -> bool:
    """Return whether the cluster had quorum when the run surveyed it."""
    is_serving = any(change.state == "serving" and change.at <= run.surveyed_at for change in run.states)
    return is_serving or run.verdict in ("healthy", "degraded")


def _starts_new_cluster(run: RunOutline) -> bool:
    return run.forces or run.verdict == RESTORE


def _has_no_quorum(run: RunOutline) -> bool:
    """Return whether the survey has observed an outage. Members can serve although the verdict is `lost`."""
    return _starts_new_cluster(run) and not found_quorum(run)


def _stopped_by_run(run: RunOutline) -> str:
    """Return when a restore or a chosen force had stopped the cluster that its survey found serving; empty if it did not."""
    if not _starts_new_cluster(run) or _has_no_quorum(run):
        return ""
    surveyed = _list_surveyed_states(run)
    serving = {host for host, state in surveyed.items() if state == "serving"}
    quorum = len(surveyed) // 2 + 1
    if len(serving) < quorum:  # Some hosts are not members of the serving cluster.
        quorum = len(serving) // 2 + 1
    for change in run.states:
        if change.at > run.surveyed_at and change.state in ("fenced", "stopped"):
            serving.discard(change.host)
            if len(serving) < quorum:
                return change.at
    return ""


def _restarted_by_abort(run: RunOutline) -> str:
    """Return when an abort began to start the member that completes a majority, or else when it surveyed the cluster."""
    surveyed = _list_surveyed_states(run)
    running = {host for host, state in surveyed.items() if state not in ("fenced", "stopped")}
    for action in sorted(run.actions, key=lambda action: action.began):
        meaning = MEANINGS.get(function_of(action.step))
        if meaning and meaning.after == "restored":
            running.add(action.host)
            if len(running) > len(surveyed) // 2:
                return action.began
    return run.surveyed_at


def _list_surveyed_states(run: RunOutline) -> dict[str, str]:
    return {change.host: change.state for change in run.states if change.at <= run.surveyed_at}


def _list_relapses(run: RunOutline) -> list[Outage]:
    """Return the outages of a resumed run that has found the cluster serving. Only its own steps can have caused one."""
    periods = [
        (action.began, run.writable_at) for action in run.actions if action.began < run.writable_at <= action.ended
    ]
    return [Outage(began, ended, ended, "write") for began, ended in (*periods[:1], *run.relapses)]


def _outages(runs: Sequence[RunOutline]) -> Iterator[Outage]:
    """Yield the periods without writes. `current` is the outage that is still open, and may span several runs."""
    current: Outage | None = None
    previous_end = ""
    for run in (run for run in runs if run.surveyed_at):
        was_writable = found_quorum(run) and not run.alarm_until
        # The survey of this run may show that the open outage has ended in the meantime.
        if current and found_quorum(run) and (was_writable or not run.writable_at):
            yield replace(current, end="survey", over_by=run.surveyed_at)
            current = None
            previous_end = run.surveyed_at
        # The run may cause an outage, or find one.
        if current is None and (stopped := _stopped_by_run(run)):
            current = Outage(stopped, stopped, stopped, is_intended=True)
        elif previous_end and was_writable:
            yield from _list_relapses(run)
        elif current is None and (_has_no_quorum(run) or (run.writable_at and not was_writable)):
            # A host whose clock is ahead can report a time after the survey.
            is_plausible = previous_end < run.leader_lost_at < run.surveyed_at
            current = Outage(run.leader_lost_at if is_plausible else run.surveyed_at, run.surveyed_at, run.surveyed_at)
        # The run may end the outage. Only a verified write closes it.
        if current and run.writable_at:
            yield replace(current, ended=run.writable_at, end="write")
            yield from (Outage(began, ended, ended, "write") for began, ended in run.relapses)
            current = None
            previous_end = run.writable_at
        elif current and current.is_intended and run.result == "aborted":
            current = replace(current, ended=_restarted_by_abort(run))
        elif current and _starts_new_cluster(run):  # the new cluster may have served writes that no run verified
            current = replace(current, ended=run.no_return_at or run.last)
    if current:
        yield current


def _crossing(runs: Sequence[RunOutline]) -> Crossing:
    """Return the first change of the member list. A later survey settles one whose result was not recorded."""
    crossing = Crossing()
    is_unseen = False
    for run in runs:
        if not run.began:
            is_unseen = True
        elif run.found_past_no_return is not None or _starts_new_cluster(run):
            is_unseen = False
        if is_unseen and run.no_return == "passed":  # a run without a journal may have done so before
            return Crossing("passed")
        if run.found_past_no_return:
            return replace(crossing, state="passed")
        if run.found_past_no_return is False or run.result == "aborted":
            crossing = Crossing()
        if run.no_return:
            crossing = Crossing(run.no_return, run.run, run.no_return_at, run.no_return_step)
        if crossing.state == "passed":
            break
    return crossing
