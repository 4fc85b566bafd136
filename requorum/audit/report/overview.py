"""Word the facts that follow the account in report.html. A fact that does not apply to a run is left out. No I/O."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from requorum.audit.journal.records import RunOutline
from requorum.audit.report.model import Report
from requorum.audit.report.recovery import Recovery
from requorum.common.text import plural
from requorum.common.times import age, between, clock, date_and_clock, duration, whole_seconds


@dataclass(frozen=True, slots=True)
class Fact:
    """A label, its value, and an explanation in smaller type."""

    label: str
    value: str
    detail: str = ""
    link: str = ""
    style: Literal["", "broad"] = ""
    """A broad fact takes two columns."""


def key_facts(report: Report, recovery: Recovery, *, is_outage_stated: bool = False) -> list[Fact]:
    """Return the facts for the top of the page, the most important first.

    With `is_outage_stated`, the account already says how long writes were impossible, so no second length is given.
    """
    if report.run is None:
        return []
    work = "Planned work" if report.is_member_change else "Repair"
    facts = [
        *_time_without_quorum(report, recovery, is_outage_stated=is_outage_stated),
        *(_snapshot(report) if report.is_restore else _survivor(report, recovery)),
        *(Fact(work, repair.title, "\n".join(repair.hosts)) for repair in report.repairs),
        *_point_of_no_return(report, recovery),
        Fact("Operators" if len(recovery.operators) > 1 else "Operator", "\n".join(recovery.operators)),
        Fact("Reason", "\n".join(recovery.reasons)),
        _duration(report, recovery),
        *_members(report),
        Fact("Planned against done", report.plan.counts if report.plan else "", link="#plan"),
    ]
    return [fact for fact in facts if fact.value]


def absence(run: RunOutline) -> str:
    """Return why an earlier run is not shown in full; empty if it is."""
    return {
        "damaged": "Its journal is damaged or empty.",
        "unread": "Its journal was too large or too slow to read.",
        "unrecorded": "This run recorded only its name.",
        "missing": "Its directory was not on this control node.",
    }.get(run.availability, "")


def _time_without_quorum(report: Report, recovery: Recovery, *, is_outage_stated: bool) -> Iterator[Fact]:
    label = "Time without quorum"
    if not recovery.outages:
        if not recovery.is_complete:
            yield Fact(label, "unknown", "An earlier run's journal is not available.", "#runs")
        elif report.is_member_change:
            return  # The account says that every survey found a quorum.
        elif recovery.has_begun(report) and recovery.runs[-1].verdict in ("degraded", "unfinished"):
            yield Fact(label, "none observed", "No survey found the quorum lost.")
        return
    first, last = recovery.outages[0], recovery.outages[-1]
    if first.is_intended:
        start = f"The {'restore' if report.is_restore else 'recovery'} stopped the cluster at {date_and_clock(first.began)}."
    elif first.is_start_estimated:
        start = f"Start estimated from etcd's log: the leader was lost at {date_and_clock(first.began)}."
    else:
        start = f"Start not recorded; counted from the first survey, {date_and_clock(first.began)}."
    end = {
        "write": f"End measured: a write was verified at {_time_after(first.began, last.ended)}.",
        "survey": f"End not measured: a later run found a quorum at {_time_after(first.began, last.over_by)}.",
        "open": "No write had been verified when this run ended.",
    }[last.end]
    several = f" This is the sum of {len(recovery.outages)} periods." if len(recovery.outages) > 1 else ""
    prefix = "about" if recovery.accuracy == "estimated" else "at least"
    value = f"{prefix} {whole_seconds(recovery.seconds_without_quorum or 0)}" if recovery.accuracy else "unknown"
    if is_outage_stated and len(recovery.outages) == 1 and last.end == "write":
        since = f"from {clock(first.began)} " if first.is_intended or first.is_start_estimated else ""
        value = f"{since}until {_time_after(first.began, last.ended)}"
    yield Fact(label, value, f"{start} {end}{several}", style="broad")


def _time_after(earlier: str, at: str) -> str:
    """Format a time, with its date only if that differs from the earlier one's."""
    return clock(at) if at[:10] == earlier[:10] else date_and_clock(at)


def _survivor(report: Report, recovery: Recovery) -> Iterator[Fact]:
    if not recovery.concerns(report):
        return
    if not any(run.forces for run in recovery.runs):
        detail = "Membership changes go through it."
    elif recovery.no_return.state == "passed":
        detail = "The new cluster was forced from its data."
    else:
        detail = "Chosen as the source of a new cluster."
    yield Fact("Survivor", report.survivor, detail)


def _snapshot(report: Report) -> Iterator[Fact]:
    if snapshot := report.snapshot:
        details = [snapshot.source]
        if (seconds := between(snapshot.taken_at, report.began)) is not None:
            details.append(f"Taken {date_and_clock(snapshot.taken_at)}, {age(seconds)} before this run.")
        if snapshot.has_checksum is False:
            details.append("It has no checksum.")
        keys = "" if snapshot.keys is None else f", {plural(snapshot.keys, 'key', grouped=True)}"
        yield Fact("Snapshot", f"Revision {snapshot.revision}{keys}", "\n".join(details), "#snapshot", "broad")


def _point_of_no_return(report: Report, recovery: Recovery) -> Iterator[Fact]:
    label, crossing, own = "Point of no return", recovery.no_return, recovery.runs[-1]
    names = [run.run for run in recovery.incident]
    run = f", in run {names.index(crossing.run) + 1} of {len(names)}" if crossing.at and len(names) > 1 else ""
    where = f"{date_and_clock(crossing.at)}{run}. Step {crossing.step}."
    if crossing.state == "passed":
        yield Fact(label, "Passed", where if crossing.at else f"{report.terms.passed} No journal here shows when.")
    elif crossing.state == "possible":
        yield Fact(label, "May have been passed", f"{where} Its effect was not verified; the next run will find out.")
    elif not recovery.is_complete and own.found_past_no_return is None and own.result != "aborted":
        yield Fact(label, "unknown", "An earlier run's journal is not available.", "#runs")
    elif recovery.has_begun(report) and own.mode != "trial":
        yield Fact(label, "Not passed", report.terms.not_passed)


def _duration(report: Report, recovery: Recovery) -> Fact:
    runs = recovery.incident
    began = next((run.began for run in runs if run.began), "")
    span = f"{date_and_clock(began)} to {_time_after(began, report.last)}"
    length = duration(between(began, report.last))
    if len(runs) == 1:
        return Fact("Duration" if report.ended else "Duration to the last record", length, span)
    value = f"{'' if recovery.is_complete else 'at least '}{length} in {len(runs)} runs"
    return Fact("Duration", value, span, "#runs")


def _members(report: Report) -> Iterator[Fact]:
    if report.ended and report.ended.healthy and report.exercise != "preview":  # A preview only assumes its loss.
        healthy, missing = report.ended.healthy, report.ended.missing
        detail = f"Missing or unhealthy: {', '.join(missing)}" if missing else ""
        yield Fact("Healthy members", f"{len(healthy)} of {len(healthy) + len(missing)}", detail)
    elif report.effective_changes:
        was_checked = report.ended is not None and bool(report.ended.missing)
        yield Fact("Healthy members", "none" if was_checked else "not checked")
    elif report.verdict:
        yield Fact("Verdict at the start", report.verdict.verdict, link="#verdict")
