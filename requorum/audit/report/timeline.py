"""Lay out the timeline picture: one lane per member, and one for the cluster's writes. No I/O.

Positions are in percent of the width, so that the picture fits any screen while its text keeps its size.

The scale is linear, except that a long period in which nothing happens is cut to a narrow, marked break.
"""

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import groupby, pairwise

from requorum.audit.journal.records import Action, LossPeriod, RunOutline
from requorum.audit.report.model import Report
from requorum.audit.report.outline import MEANINGS, function_of
from requorum.audit.report.recovery import Recovery, found_quorum
from requorum.audit.report.terms import display_name
from requorum.common.times import clock, duration, parse_time

IDLE_SECONDS = 90.0
"""A longer period without activity is cut."""

_BREAK, _ALL_BREAKS, _MARGIN_SECONDS = 9.0, 36.0, 1.0
_TICK_SECONDS = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 86400)

STATES = {
    "serving": "serving",
    "not-serving": "not serving",
    "stopped": "stopped",
    "fenced": "fenced",
    "forced": "forced",
    "joining": "joining",
    "restarting": "restarting",
    "started": "started",
    "restored": "rolled back",
    "unreachable": "unreachable",
    "unknown": "state unknown",
    "writable": "accepts writes",
    "no-writes": "no writes",
    "paused": "writes paused",
    "estimated": "no writes (estimated)",
    "missing": "writes may be missing",
}
"""The name of each state of a lane, in the order of the legend."""

WIDTHS = {"wide": 1000, "medium": 670, "narrow": 330}
"""Labels are placed once for each of these smallest widths, in pixels. The style sheet shows one set."""

_CHARACTER, _PADDING = 7.0, 10.0


@dataclass(frozen=True, slots=True)
class Stretch:
    """A period in Unix time, and where it is drawn."""

    began: float
    ended: float
    left: float
    right: float
    is_cut: bool


class Axis:
    """The time axis for some periods of activity, of which there must be at least one."""

    def __init__(self, active: Iterable[tuple[float, float]]) -> None:
        periods: list[list[float]] = []
        for began, ended in sorted(active):
            if periods and began - periods[-1][1] <= IDLE_SECONDS:
                periods[-1][1] = max(periods[-1][1], ended + _MARGIN_SECONDS)
            else:
                periods.append([began, max(began, ended) + _MARGIN_SECONDS])
        breaks = len(periods) - 1
        cut = min(_BREAK, _ALL_BREAKS / breaks) if breaks else 0.0
        self._scale = (100 - cut * breaks) / sum(ended - began for began, ended in periods)
        self.stretches: list[Stretch] = []
        left = 0.0
        for index, (began, ended) in enumerate(pairwise(edge for period in periods for edge in period)):
            is_cut = index % 2 == 1
            right = left + (cut if is_cut else (ended - began) * self._scale)
            self.stretches.append(Stretch(began, ended, left, right, is_cut))
            left = right

    def position(self, time: float) -> float:
        """Return where a time is drawn. One outside of the axis is drawn at its edge."""
        for stretch in self.stretches:
            if time <= stretch.ended:
                return stretch.left + (stretch.right - stretch.left) * max(0.0, time - stretch.began) / (
                    stretch.ended - stretch.began
                )
        return 100.0

    def ticks(self, spacing: float) -> Iterator[float]:
        """Yield the times to label: the start of each stretch if there are cuts, then round times `spacing` percent apart."""
        step = next((seconds for seconds in _TICK_SECONDS if seconds * self._scale >= spacing), None)
        step = step or math.ceil(spacing / self._scale)
        linear = [stretch for stretch in self.stretches if not stretch.is_cut]
        if len(linear) > 1:
            yield from (stretch.began for stretch in linear)
        for stretch in linear:
            yield from range(math.ceil(stretch.began / step) * step, math.ceil(stretch.ended - _MARGIN_SECONDS), step)


@dataclass(frozen=True, slots=True)
class Bar:
    """A period on a lane. `kind` is a key of STATES, or the outcome of an action."""

    left: float
    width: float
    kind: str
    text: str
    began: str
    ended: str


@dataclass(frozen=True, slots=True)
class Label:
    """Text that starts at `left`, on screens of the given size. `at` is the position that it refers to."""

    left: float
    text: str
    size: str
    at: float
    kind: str = ""


@dataclass(frozen=True, slots=True)
class Lane:
    name: str
    role: str
    states: tuple[Bar, ...]
    state_labels: tuple[Label, ...]
    actions: tuple[Bar, ...]
    action_labels: tuple[Label, ...]


@dataclass(frozen=True, slots=True)
class Timeline:
    lanes: tuple[Lane, ...]
    runs: tuple[Bar, ...]
    run_labels: tuple[Label, ...]
    breaks: tuple[Bar, ...]
    break_labels: tuple[Label, ...]
    ticks: tuple[Label, ...]
    no_return: float | None
    """The position of the point of no return, if it was or may have been passed."""
    legend: dict[str, str]


def timeline_of(report: Report, recovery: Recovery, period: LossPeriod | None = None) -> Timeline | None:
    """Return the picture of a recovery, with the period of its loss; None if no run has changed anything."""
    runs = [run for run in recovery.runs if run.surveyed_at]
    if not runs or not (report.effective_changes or any(run.actions for run in report.earlier)):
        return None
    # Without evidence of their end, the lost members may have taken writes until the new cluster replaced them.
    missing = (period.since, period.until or recovery.no_return.at or runs[-1].last) if period else ()
    axis = Axis([*_activity(runs, recovery), *((_unix(at), _unix(at)) for at in missing)])
    members = dict.fromkeys(change.host for run in runs for change in run.states)
    actions = [action for run in runs for action in run.actions]
    cluster_actions = [action for action in actions if action.host not in members]
    lanes = [_lane(axis, "Cluster", "", _writes(axis, runs, recovery), cluster_actions)]
    if period is not None:
        role = f"{clock(period.since)} to {clock(period.until)}" if period.until else f"after {clock(period.since)}"
        lanes.append(_lane(axis, "Data loss", role, [_bar(axis, "missing", STATES["missing"], *missing)], []))
    for host in members:
        states = (bar for run in runs for bar in _states(axis, run, host))
        role = "survivor" if host == report.survivor else ""
        lanes.append(_lane(axis, host, role, states, [action for action in actions if action.host == host]))
    numbered = [(recovery.incident.index(run) + 1, run) for run in recovery.runs if run.began]
    bars = tuple(_bar(axis, "run", f"run {number}", run.began, run.last) for number, run in numbered)
    breaks = tuple(
        Bar(stretch.left, stretch.right - stretch.left, "break", duration(stretch.ended - stretch.began), "", "")
        for stretch in axis.stretches
        if stretch.is_cut
    )
    used = {bar.kind for lane in lanes for bar in lane.states}
    if len(recovery.runs) <= 1:
        bars = ()  # The runs are marked only if there are several.
    return Timeline(
        lanes=tuple(lanes),
        runs=bars,
        run_labels=_captions(bars),
        breaks=breaks,
        break_labels=_captions(breaks),
        ticks=tuple(label for size in WIDTHS for label in _ticks(axis, size)),
        no_return=axis.position(_unix(recovery.no_return.at)) if recovery.no_return.at else None,
        legend={state: name for state, name in STATES.items() if state in used},
    )


def _captions(bars: tuple[Bar, ...]) -> tuple[Label, ...]:
    return tuple(label for size in WIDTHS for label in _place([(b.left, b.text, b.kind) for b in bars], size))


def _unix(at: str) -> float:
    return parse_time(at).timestamp()


def _activity(runs: Iterable[RunOutline], recovery: Recovery) -> Iterator[tuple[float, float]]:
    moments = [outage.began for outage in recovery.outages]
    for run in runs:
        moments += [run.began, run.last, *(change.at for change in run.states)]
        yield from ((_unix(action.began), _unix(action.ended)) for action in run.actions)
    yield from ((_unix(at), _unix(at)) for at in moments)


def _bar(axis: Axis, kind: str, text: str, began: str, ended: str) -> Bar:
    left = axis.position(_unix(began))
    return Bar(left, max(axis.position(_unix(ended)) - left, 0.2), kind, text, began, ended)


def _states(axis: Axis, run: RunOutline, host: str) -> Iterator[Bar]:
    """Yield a member's states during one run. Nothing is known about the time between runs."""
    own = (change for change in run.states if change.host == host)
    changes = [(next(same).at, state) for state, same in groupby(own, key=lambda change: change.state)]
    for (began, state), (ended, _) in pairwise([*changes, (run.last, "unknown")]):
        yield _bar(axis, state, STATES.get(state, state), began, ended)


def _writes(axis: Axis, runs: list[RunOutline], recovery: Recovery) -> list[Bar]:
    periods = []
    for outage in recovery.outages:
        if outage.is_start_estimated:
            periods.append((outage.began, outage.observed, "estimated"))
        periods.append((outage.observed, outage.ended, "no-writes"))
    for run in runs:
        if run.alarm_until and not run.writable_at:
            periods.append((run.surveyed_at, run.alarm_until, "no-writes"))
            if run.alarm_until == run.last:
                continue
        if since := run.writable_at or run.alarm_until or (run.surveyed_at if found_quorum(run) else ""):
            # A member that an action left in an unknown state may have taken the quorum with it.
            doubts = (change.at for change in run.states if change.state == "unknown" and change.at > since)
            until = min(doubts, default=run.last)
            pauses = [(began, ended) for began, ended in _pauses(run) if since <= began and ended <= until]
            periods += [(began, ended, "paused") for began, ended in pauses]
            edges = [since, *(edge for gap in sorted([*run.relapses, *pauses]) for edge in gap), until]
            periods += [(began, ended, "writable") for began, ended in zip(edges[::2], edges[1::2], strict=True)]
    return [_bar(axis, kind, STATES[kind], began, ended) for began, ended, kind in sorted(periods)]


def _pauses(run: RunOutline) -> Iterator[tuple[str, str]]:
    """Yield the restarts during which the other members were too few for a quorum."""
    states: dict[str, str] = {}
    for index, change in enumerate(run.states):
        # With faulty certificates, members vote although they cannot be queried.
        voting = ("serving", "started", "not-serving") if states.get(change.host) == "not-serving" else ("serving",)
        states[change.host] = change.state
        if change.state == "restarting" and sum(state in voting for state in states.values()) < 2:
            yield (
                change.at,
                next((later.at for later in run.states[index + 1 :] if later.host == change.host), run.last),
            )


def _lane(axis: Axis, name: str, role: str, states: Iterable[Bar], actions: list[Action]) -> Lane:
    bars = tuple(states)
    inside = tuple(
        Label(bar.left, bar.text, size, bar.left, bar.kind)
        for size in WIDTHS
        for bar in bars
        if _width(bar.text, size) <= bar.width
    )
    marks = tuple(_bar(axis, action.outcome, _describe(action, name), action.began, action.ended) for action in actions)
    order = list(MEANINGS)
    named = sorted(
        (
            -1 if action.outcome != "passed" else order.index(function_of(action.step)),
            mark.left,
            _short(action),
            action.outcome,
        )
        for action, mark in zip(actions, marks, strict=True)
        if action.outcome != "passed" or function_of(action.step) in MEANINGS
    )
    labels = tuple(label for size in WIDTHS for label in _place([ranked[1:] for ranked in named], size))
    return Lane(name, role, bars, inside, marks, labels)


def _describe(action: Action, lane: str) -> str:
    host = "" if action.host == lane else f", {display_name(action.host)}"
    return f"{action.name}{host}" + ("" if action.outcome == "passed" else f" ({action.outcome})")


def _short(action: Action) -> str:
    meaning = MEANINGS.get(function_of(action.step))
    words = [meaning.label] if meaning else []
    return " ".join(words if action.outcome == "passed" else [*words, action.outcome])


def _width(text: str, size: str) -> float:
    return (len(text) * _CHARACTER + _PADDING) * 100 / WIDTHS[size]


def _place(wanted: Iterable[tuple[float, str, str]], size: str) -> list[Label]:
    """Place labels, given as position, text and kind. One that would overlap an earlier one is left out."""
    placed: list[Label] = []
    for at, text, kind in wanted:
        width = _width(text, size)
        left = min(at, 100 - width)
        if all(left + width <= other.left or other.left + _width(other.text, size) <= left for other in placed):
            placed.append(Label(left, text, size, at, kind))
    return placed


def _ticks(axis: Axis, size: str) -> Iterator[Label]:
    """Yield the labels of the axis. Their `kind` is the date, for the first label of each day."""
    moments = [datetime.fromtimestamp(time, UTC) for time in axis.ticks(_width("00:00:00 ", size))]
    wanted = ((axis.position(moment.timestamp()), f"{moment:%H:%M:%S}", f"{moment:%Y-%m-%d}") for moment in moments)
    day = ""
    for label in sorted(_place(wanted, size), key=lambda label: label.at):
        if label.left == label.at:
            yield Label(label.left, label.text, size, label.at, "" if label.kind == day else label.kind)
            day = label.kind
