"""Build the report model from the entries of a journal. No I/O.

Several processes write to one journal, so the entries of different steps are interleaved. Each entry names its step.
The entries of one step are in order, because one process runs it.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from requorum.audit.journal import records
from requorum.audit.journal.changes import ChangeLog, ChangeReport, CommandReport
from requorum.audit.journal.file import START, Entry
from requorum.audit.plan_comparison import compare
from requorum.audit.report.discarded import merge_alike
from requorum.audit.report.model import (
    AttachmentReport,
    Chain,
    Event,
    Gap,
    NoteReport,
    PhaseReport,
    Report,
    SectionReport,
    StepReport,
    Timed,
    WaitReport,
)
from requorum.common.times import between

GAP_SECONDS = 60.0
"""A period without a record is reported if it is longer than this."""


@dataclass(slots=True)
class _Step:
    """The report of a step, and those of its parts whose end has not been read."""

    report: StepReport
    log: ChangeLog = field(default_factory=ChangeLog)
    open_sections: dict[str, tuple[SectionReport, PhaseReport | None]] = field(default_factory=dict)
    """Each with the phase that contains it. The events of a phase inside a section stay with that phase."""
    open_writes: dict[tuple[str, str], ChangeReport] = field(default_factory=dict)
    """By host and key, the test writes that have not succeeded yet."""

    @property
    def _open_phase(self) -> PhaseReport | None:
        phases = self.report.phases
        return phases[-1] if phases and not phases[-1].ended else None

    @property
    def _open_events(self) -> list[Event]:
        """The events of the innermost open section or phase."""
        phase = self._open_phase
        sections = (section for section, within in reversed(self.open_sections.values()) if within is phase)
        return (next(sections, None) or phase or self.report).events

    def add(self, entry: Entry) -> None:
        record, events = entry.record, self._open_events
        if not isinstance(record, (records.CommandRan, records.ProbeWritten)):  # polling does not end a wait
            last = next((event for event in reversed(events) if not _is_polling(event)), None)
            if isinstance(last, WaitReport):
                last.until = last.until or entry.at
        match record:
            case records.PhaseBegan():
                self.report.phases.append(PhaseReport(record.word, record.text, entry.at))
            case records.PhaseEnded():
                self._end_phase(entry, record)
            case records.CommandRan():
                self._add_command(entry, record)
            case records.ChangeIntended() | records.ChangeEnded():
                known = len(self.log.changes)
                self.log.add(record, entry.number, entry.at)
                events.extend(self.log.changes[known:])
            case records.ProbeWritten():
                self._add_test_write(entry, record)
            case records.WaitBegan():
                events.append(WaitReport(entry.at, "", record.what, record.seconds))
            case records.Noted():
                events.append(
                    NoteReport(
                        entry.at, record.host, record.text, record.topic, record.is_lasting, record.code, record.cause
                    )
                )
            case records.HostAwaited():
                full = f" Run {record.found_by} found it unreachable." if record.found_by else ""
                text = f"{record.host} has not responded to SSH for {record.seconds:.1f} s of this run.{full}"
                events.append(NoteReport(entry.at, record.host, text, ""))
            case records.Remembered():
                text = f"was set to {record.value}" if record.value else "was deleted"
                events.append(NoteReport(entry.at, record.host, f"memory[{record.name!r}] {text}.", ""))
            case records.Attached():
                events.append(AttachmentReport(entry.at, record))
            case records.SectionBegan():
                section = SectionReport(record.title, entry.at)
                self.open_sections[record.section] = section, self._open_phase
                events.append(section)
            case records.SectionEnded() if record.section in self.open_sections:
                section, _ = self.open_sections.pop(record.section)
                section.ended, section.outcome = entry.at, record.outcome

    def _add_command(self, entry: Entry, record: records.CommandRan) -> None:
        result = (record.exit, record.milliseconds, record.stdout, record.stderr)
        command = CommandReport(entry.number, entry.at, record.host, record.command, *result)
        change = next((begun for begun in reversed(self.log.running) if begun.host == record.host), None)
        (change.commands if change else self._open_events).append(command)

    def _add_test_write(self, entry: Entry, record: records.ProbeWritten) -> None:
        """Add a write of a test key. The attempts up to the first success are shown as one write."""
        place = record.host, record.key
        write = self.open_writes.get(place)
        if write is None:
            title = f"Write and delete the test key {record.key}"
            if record.is_in_copy:
                title += " in the copy, if etcd accepts writes there"
            write = ChangeReport(entry.number, record.step, record.host, record.key, title, entry.at, title=title)
            write.is_test_write = True
            write.detail = "No attempt is known to have succeeded. The key may still exist."
            self.open_writes[place] = write
            self._open_events.append(write)
        if record.result == "done":
            write.ended = entry.at
            write.result = "done"
            write.detail = ""
            del self.open_writes[place]

    def _end_phase(self, entry: Entry, record: records.PhaseEnded) -> None:
        phase = self._open_phase
        if phase is None or (phase.kind, phase.text) != (record.word, record.text):
            phase = PhaseReport(record.word, record.text, entry.at)
            self.report.phases.append(phase)
        phase.ended, phase.outcome = entry.at, record.outcome
        phase.expected, phase.found, phase.advice = record.expected, record.found, record.advice
        phase.codes = record.codes


def _is_polling(event: Event) -> bool:
    return isinstance(event, CommandReport) or (isinstance(event, ChangeReport) and event.is_test_write)


class _Builder:
    """Fill in the report of one run. The planned steps come first, then any others in order of appearance."""

    def __init__(self, report: Report, planned: Iterable[records.PlannedStep]) -> None:
        self._report = report
        self._steps = {
            step.step: _Step(
                StepReport(
                    step.step, step.number, step.title, step.host, step.stage, step.section, by_hand=step.by_hand
                )
            )
            for step in planned
        }
        report.steps = [step.report for step in self._steps.values()]
        self._steps[""] = _Step(StepReport("", 0, "", "", "", "", events=report.survey))  # outside of the steps

    def _step(self, name: str) -> _Step:
        if name not in self._steps:
            self._steps[name] = _Step(StepReport(name, 0, name, "", "not in the plan", ""))
            self._report.steps.append(self._steps[name].report)
        return self._steps[name]

    def add(self, entry: Entry) -> None:
        record, report = entry.record, self._report
        match record:
            case records.Run():
                report.run = report.run or record
            case records.HostSurveyed():
                report.hosts.append(Timed(entry.at, record))
            case records.VerdictGiven():
                if report.run and record.recovery:
                    report.run = replace(report.run, recovery=record.recovery)
                report.verdicts.append(Timed(entry.at, record))
            case records.RepairFound():
                report.repairs += (record,)
            case records.StoreMeasured():
                report.measured[record.moment] = record
            case records.PerformanceMeasured():
                report.performance = record
            case records.SnapshotGiven():
                report.snapshot = record
            case records.RestoreTested():
                report.restore_test = record
            case records.Confirmed():
                report.confirmation = Timed(entry.at, record)
            case records.RunOutline():
                report.earlier += (record,)
            case records.Planned() | records.PlanRecorded() | records.FetchPending() | records.SiteHistory():
                pass  # the plan has been read already, and a fetch shows only once it is verified
            case records.StepBegan():
                step = self._step(record.step).report
                step.began, step.host = step.began or entry.at, step.host or record.host
                step.outcome = step.outcome if step.ended else "interrupted"
            case records.StepEnded():
                step = self._step(record.step).report
                step.ended, step.host, step.record = entry.at, step.host or record.host, entry.number
                step.outcome, step.reason = record.outcome, record.reason
            case records.Printed():
                self._step(record.step).report.printed[record.stream] = record.text
            case records.BackupVerified():
                _add_backup(report.backups, record)
            case records.KeysDiscarded():
                report.discarded = merge_alike([*report.discarded, record])
            case records.Ended():
                report.ended = record
            case records.CommandRan() if record.step not in self._steps:  # the run ended before its steps were planned
                self._step("").add(entry)
            case _:
                self._step(record.step).add(entry)


def _add_backup(backups: list[records.BackupVerified], record: records.BackupVerified) -> None:
    """Add a backup, or join the record of its archive with that of the copy on the host."""
    for at, other in enumerate(backups):
        if (other.host, other.place) == (record.host, record.place) and bool(other.copy) != bool(record.copy):
            fetched, on_host = (other, record) if other.copy else (record, other)
            backups[at] = replace(on_host, copy=fetched.copy, sha256=fetched.sha256)
            return
    backups.append(record)


def build_report(entries: Iterable[Entry], line: int = 0, fault: str = "") -> Report:
    """Return the report of a run from its entries, given in journal order.

    If the journal fails verification, `line` and `fault` say where and why, and `entries` are those before that line.
    """
    entries = list(entries)
    recorded = [entry.record for entry in entries]
    report = Report(Chain(0, START, line, fault), plan=compare(recorded))
    builder = _Builder(
        report, (step for record in recorded if isinstance(record, records.Planned) for step in record.steps)
    )
    for entry in entries:
        if (between(report.last, entry.at) or 0.0) > GAP_SECONDS:
            report.gaps.append(Gap(report.chain.records, report.last, entry.at))
        builder.add(entry)
        report.began, report.last = report.began or entry.at, entry.at
        report.chain = Chain(entry.number, entry.hash, line, fault)
    return report
