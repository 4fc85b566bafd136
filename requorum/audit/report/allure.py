"""Write allure-results/ from the report model, with one result per run, step and host, and one per answer of the account.

Allure's pytest plugin would report an interrupted step as passed and omit the steps that were not reached, so the
results are derived from the journal instead. File names and IDs depend only on the run and the step, so rebuilding
produces the same files.
"""

import hashlib
import json
import uuid
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import attr
from allure_commons.model2 import (
    Attachment,
    Label,
    Parameter,
    Status,
    StatusDetails,
    TestResult,
    TestStepResult,
)

from requorum.audit.journal.changes import ChangeReport, CommandReport
from requorum.audit.journal.records import ATTACHMENTS, Attached, Run
from requorum.audit.report.account import Account, Answer, account_of
from requorum.audit.report.conclusion import rerun_command
from requorum.audit.report.incident import IncidentRun, find_new_clusters, list_runs
from requorum.audit.report.model import (
    AttachmentReport,
    Event,
    NoteReport,
    Outcome,
    PhaseReport,
    Report,
    SectionReport,
    StepReport,
    WaitReport,
)
from requorum.audit.report.terms import BY_HAND, display_name, explain_variables
from requorum.common.text import command_title, plural, visible
from requorum.common.times import clock, date_and_clock, duration, milliseconds

_NAMESPACE = uuid.UUID("6d1c0f0e-6a4b-5c56-9a0e-3f8f1f6f2b11")
"""An arbitrary, fixed UUID from which the result IDs are derived."""

_STATUS: dict[Outcome, str] = {
    "passed": Status.PASSED, "failed": Status.FAILED, "interrupted": Status.BROKEN, "blocked": Status.SKIPPED,
    "deferred": Status.SKIPPED, "skipped": Status.SKIPPED, "not reached": Status.SKIPPED,
}  # fmt: skip

_STATUS_OF_TONE = {"good": Status.PASSED, "neutral": Status.PASSED, "warn": Status.UNKNOWN, "bad": Status.BROKEN}
"""Allure gives `unknown` a colour of its own, but does not count it as a failure."""

_CATEGORIES = (
    ("Needs attention", Status.BROKEN, "(?s)^NEEDS ATTENTION.*"),
    ("To be noted", Status.UNKNOWN, "(?s)^NEEDS ATTENTION.*"),
    ("Stopped an earlier attempt", Status.UNKNOWN, "(?s)^EARLIER ATTEMPT.*"),
    ("Blocked: an earlier step failed", Status.SKIPPED, "(?s)^BLOCKED.*"),
    ("Skipped: not evaluated", Status.SKIPPED, "(?s)^SKIPPED.*"),
    ("Not reached", Status.SKIPPED, "(?s)^NOT REACHED.*"),
    ("Interrupted: the state may be unknown", Status.BROKEN, "(?s)^(?!NEEDS ATTENTION).*"),
    ("Precondition: the step changed nothing", Status.FAILED, "(?s)^precondition.*"),
    ("Action: the state may be unknown", Status.FAILED, "(?s)^action.*"),
    ("Postcondition: verification failed", Status.FAILED, "(?s)^postcondition.*"),
)


def _id(*names: str) -> str:
    return str(uuid.uuid5(_NAMESPACE, "\n".join(names)))


def _item(name: str, status: str, began: str, ended: str) -> TestStepResult:
    item = TestStepResult(name=visible(name), status=status)
    item.start, item.stop = milliseconds(began), milliseconds(ended)
    return item


@dataclass(frozen=True, slots=True)
class _Writer:
    """Write the results and attachments of one run into a directory."""

    directory: Path
    cluster: str
    run: str
    last: str
    suite: str
    """The suite that has the run's stages."""
    folder: str = ""
    """Where an earlier run of the incident has its files; empty for the directory's own run."""
    is_superseded: bool = False
    """A later run has finished the work, so what stopped this one is no longer a failure."""

    def attachment(self, record: int, name: str, text: str) -> Attachment:
        """Write the full text to a file named after its record, and return the reference to it."""
        source = f"{_id(self.run, str(record), name)}-attachment.txt"
        (self.directory / source).write_text(visible(text), encoding="utf-8")
        return Attachment(name=name, source=source, type="text/plain")

    def copy(self, attached: Attached) -> Attachment:
        """Copy a site's attachment from the run's directory. If it is missing or altered, attach that fact instead."""
        source = f"{_id(self.run, attached.file)}-attachment{Path(attached.file).suffix}"
        content = None
        with suppress(OSError):
            content = (self.directory.parent / self.folder / ATTACHMENTS / Path(attached.file).name).read_bytes()
        if content is None or hashlib.sha256(content).hexdigest() != attached.sha256:
            fault = (
                f"{self.folder}{ATTACHMENTS}/{attached.file} is missing or does not match its checksum in the journal."
            )
            return self.attachment(0, f"{visible(attached.name)} (unavailable)", fault)
        (self.directory / source).write_bytes(content)
        return Attachment(name=visible(attached.name), source=source, type=attached.media_type)

    def add_events(self, item: TestResult | TestStepResult, events: Iterable[Event]) -> None:
        for event in events:
            if isinstance(event, AttachmentReport):
                item.attachments.append(self.copy(event.attached))
            else:
                item.steps.append(self.event(event))

    def result(self, result: TestResult) -> None:
        """Write one result in Allure's format, which omits empty fields."""
        data = attr.asdict(result, filter=lambda _, value: bool(value) or value is False or value == 0)
        text = json.dumps(data, ensure_ascii=True, sort_keys=True)  # with an indent, json is several times slower
        (self.directory / TestResult.file_pattern.format(prefix=result.uuid)).write_text(text, encoding="utf-8")

    def command(self, command: CommandReport) -> TestStepResult:
        code = "no exit status" if command.exit is None else f"exit {command.exit}"
        item = _item(f"{clock(command.at)} UTC  {command_title(command.command)}  → {code}",
                     Status.BROKEN if command.exit is None else Status.PASSED, command.at, command.at)  # fmt: skip
        item.start = item.stop - command.milliseconds
        text = f"{command.command}\n\n{code}, {duration(command.milliseconds / 1000)}, {command.host}, ended {command.at}\n"
        text += "".join(f"\n{n}:\n{s}" for n, s in (("stdout", command.stdout), ("stderr", command.stderr)) if s)
        item.attachments.append(self.attachment(command.record, "command and output", text))
        return item

    def change(self, change: ChangeReport) -> TestStepResult:
        statuses = {"failed": Status.FAILED, "unknown": Status.BROKEN, "skipped": Status.SKIPPED}
        status = statuses.get(change.result, Status.PASSED)
        item = _item(
            f"{clock(change.began)} UTC  {change.title}: {change.result}",
            status,
            change.began,
            change.ended or self.last,
        )
        item.statusDetails = StatusDetails(message=visible(change.detail)) if change.detail else None
        shown = _item("what was changed", Status.PASSED, change.began, change.began)
        shown.attachments.append(self.attachment(change.record, "command or diff", change.shown))
        item.steps = [shown, *map(self.command, change.commands)]
        return item

    def event(self, event: CommandReport | ChangeReport | WaitReport | NoteReport | SectionReport) -> TestStepResult:
        match event:
            case SectionReport():
                item = _item(event.title, _STATUS[event.outcome], event.began, event.ended or self.last)
                self.add_events(item, event.events)
                return item
            case CommandReport():
                return self.command(event)
            case ChangeReport():
                return self.change(event)
            case WaitReport():
                limit = duration(event.seconds)
                name = f"{clock(event.began)} UTC  waited: {event.what}, timeout {limit}"
                return _item(
                    name, Status.PASSED if event.until else Status.BROKEN, event.began, event.until or self.last
                )
            case NoteReport():
                return _item(f"{clock(event.at)} UTC  note: {event.text}", Status.PASSED, event.at, event.at)

    def phase(self, phase: PhaseReport) -> TestStepResult:
        name = f"{clock(phase.began)} UTC  {phase.kind}: {phase.text}"
        item = _item(name, _STATUS[phase.outcome], phase.began, phase.ended or self.last)
        item.statusDetails = _details(phase)
        self.add_events(item, phase.events)
        return item

    def step(self, step: StepReport, order: int) -> TestResult:
        began = step.began or step.ended or self.last
        title = f"{step.name} [{display_name(step.host)}]"
        result = self._result(step.id, title, [self.suite, step.stage or "Steps"], step.host, order)
        result.status = _STATUS[step.outcome]
        result.start, result.stop = milliseconds(began), milliseconds(step.ended or self.last)
        result.statusDetails = _reason(step)
        if self.is_superseded and result.status in (Status.FAILED, Status.BROKEN):
            result.status = Status.UNKNOWN
            result.name = visible(f"{title}: {step.outcome}")
            reason = result.statusDetails.message if result.statusDetails else ""
            result.statusDetails = StatusDetails(
                message=f"EARLIER ATTEMPT: A later run has finished the work.\n{reason}"
            )
        result.description = visible(_describe_step(step)) or None
        result.steps = [self.phase(phase) for phase in step.phases]
        self.add_events(result, step.events)
        result.attachments += [self.attachment(order, stream, text) for stream, text in step.printed.items()]
        result.steps.sort(key=lambda item: item.start)
        return result

    def survey(self, report: Report, host: str, events: list[Event]) -> TestResult:
        result = self._result(f"survey[{host}]", f"Survey [{host}]", [self.suite, "Survey"], host, 0)
        surveyed = next((s for s in report.hosts if s.record.host == host), None)
        reached = surveyed is None or surveyed.record.reached
        result.status = Status.PASSED if reached else Status.SKIPPED
        if surveyed and surveyed.record.is_without_member:
            result.statusDetails = StatusDetails(message="No etcd member could be identified on the host.")
        elif not reached:
            result.statusDetails = StatusDetails(message="The host is unreachable over SSH.")
        self.add_events(result, events)
        first = min((step.start for step in result.steps), default=milliseconds(report.began))
        stop = milliseconds(surveyed.at) if surveyed else first
        result.start = min([stop, *(step.start for step in result.steps)])
        result.stop = max([stop, *(step.stop for step in result.steps)])
        if surveyed:
            description = "".join(f"{label}: {value}\n" for label, value in surveyed.record.found)
            facts = _item("what was found", Status.PASSED, surveyed.at, surveyed.at)
            facts.attachments.append(self.attachment(0, f"facts of {host}", description))
            result.steps.insert(0, facts)
        return result

    def answer(self, name: str, answer: Answer, start: int) -> TestResult:
        """Return an answer as a suite of its own, because Allure's first page shows only the names of the suites."""
        title = f"{answer.label}: {answer.headline}"
        result = self._result(f"account[{name}]", title, [title], "", 0)
        result.status = _STATUS_OF_TONE[answer.tone]
        prefix = "NEEDS ATTENTION: " if answer.needs_attention else ""
        result.statusDetails = StatusDetails(message=visible(f"{prefix}{answer}"))
        result.start = result.stop = start  # Allure sorts by start time
        return result

    def start(self, run: IncidentRun, report: Report) -> TestResult:
        """Return the first result of a run's suite, which says who ran which command."""
        title = f"Command: {run.command}"
        result = self._result("account[command]", title, [self.suite, title], "", 0)
        result.status = Status.PASSED
        details = [f"Started by {run.outline.operator} at {date_and_clock(report.began)}.", *run.outline.decisions]
        details += [f"Reason: {run.outline.reason}"] if run.outline.reason else []
        result.statusDetails = StatusDetails(message=visible("\n".join(details)))
        result.start = result.stop = milliseconds(report.began)
        return result

    def _result(self, name: str, title: str, suites: list[str], host: str, order: int) -> TestResult:
        # Allure would hide a result as a retry if a later one had the same identity.
        identity = f"{name} in run {self.run}" if self.folder else name
        result = TestResult(uuid=_id(self.run, name), name=visible(title), fullName=f"{self.cluster}: {identity}")
        result.testCaseId = result.historyId = _id(self.cluster, identity)
        result.titlePath = [visible(suite) for suite in suites]
        labels = dict(zip(("parentSuite", "suite"), suites, strict=False))
        labels |= {"target": host, "order": str(order), "framework": "requorum"}
        result.labels = [Label(name=key, value=visible(value)) for key, value in labels.items() if value]
        result.parameters = [Parameter(name="host", value=visible(host))] if host else []
        return result


def _details(phase: PhaseReport) -> StatusDetails | None:
    lines = [f"{phase.kind}: {phase.text}"]
    lines += [f"expected: {phase.expected}"] if phase.expected else []
    lines += [f"found: {phase.found}"] if phase.found else []
    lines += [f"next: {phase.advice}"] if phase.advice else []
    lines += [f"problem codes: {', '.join(phase.codes)}"] if phase.codes else []
    return StatusDetails(message=visible("\n".join(lines))) if phase.is_failure else None


def _describe_step(step: StepReport) -> str:
    """Return a step's explanation and its commands for an operator. Allure shows an indented block as code."""
    if not step.by_hand:
        return step.description
    commands = "\n".join(f"    {line}" for line in step.by_hand)
    return "\n\n".join([step.description, f"{BY_HAND}:", commands, explain_variables(step.by_hand)]).strip()


def _reason(step: StepReport) -> StatusDetails | None:
    if step.outcome == "passed":
        return None
    if step.failed_phase:
        details = _details(step.failed_phase)
        if details and step.outcome == "interrupted":
            details.message = f"INTERRUPTED in {details.message}"
        return details
    prefix = step.outcome.upper()
    reason = (
        step.reason if step.reason.upper().startswith(prefix) else f"{prefix}: {step.reason}" if step.reason else prefix
    )
    return StatusDetails(message=visible(reason))


def _property(text: str) -> str:
    return visible(text).replace("\\", "\\\\").replace("\n", " ")


def _describe_incident(incident: Sequence[IncidentRun], account: Account) -> dict[str, Answer]:
    """Return who began a new cluster, and which evidence is missing. One run alone needs neither."""
    if len(incident) == 1:
        return {}
    answers = {}
    for new in find_new_clusters(incident, account.recovery):
        detail = f"The operator's command was: {new.run.command}" if new.run.command else ""
        answers[f"new_cluster_{new.run.number}"] = Answer("New cluster", new.sentence.removesuffix("."), detail)
    for run in incident:
        if run.fault:
            label = f"Evidence of run {run.number}"
            answers[f"evidence_{run.number}"] = Answer(label, "Missing or damaged", run.fault, "bad")
    return answers


def _describe_run(account: Account, incident: Sequence[IncidentRun]) -> Answer:
    """Return the counts of the other reports. Allure's own count includes the account and the surveys."""
    outcomes = ", ".join(f"{count} {outcome}" for outcome, count in account.step_counts.items())
    steps = plural(sum(account.step_counts.values()), "step") + (f" ({outcomes})" if outcomes else "")
    headline = f"{steps}, {plural(account.change_count, 'change')}, {duration(account.seconds or 0)}"
    if len(incident) > 1:
        return Answer(f"Last of {len(incident)} runs", headline, "Each run has a suite of its own.")
    return Answer("This run", headline, "Allure's other results are the account and the surveys.")


def _title(cluster: str, account: Account) -> str:
    """Return the report's name: the outcome, and the loss, the tasks and the unfinished runs if there are any."""
    answers = (account.answers.get(name) for name in ("data_loss", "left_to_do"))
    warnings = [f"{answer.label}: {answer.headline}" for answer in answers if answer and answer.needs_attention]
    earlier = Counter(run.result for run in account.recovery.incident[:-1] if run.result not in ("", "recovered"))
    if earlier:
        warnings.append(f"Earlier runs: {', '.join(f'{count} {result}' for result, count in earlier.items())}")
    return ". ".join((f"{cluster}: {account.conclusion.title}", *warnings))


def _write_run(directory: Path, report: Report, run: Run, account: Account, answers: Iterable[Answer]) -> None:
    environment = {
        **{answer.label: str(answer) for answer in answers},  # Allure shows only the first lines unless asked
        "answer": account.conclusion.title, "cluster": run.cluster, "run": run.run, "recovery": run.recovery, "mode": run.mode,
        "operator": run.operator, "command": rerun_command(run), "inventory": run.inventory,
        "inventory.sha256": run.inventory_sha256, "began": report.began, "last.record": report.last,
        "verdict": report.verdict.verdict if report.verdict else "none",
        **({} if report.is_restore else {"survivor": report.survivor or "none"}),
        **({"snapshot": report.snapshot.source, "snapshot.sha256": report.snapshot.sha256} if report.snapshot else {}),
        "journal.head": report.chain.head, "versions": ", ".join(run.versions),
    }  # fmt: skip
    escaped = {key.replace(" ", "\\ "): _property(value) for key, value in environment.items()}
    text = "".join(f"{key} = {value}\n" for key, value in escaped.items())
    (directory / "environment.properties").write_text(text, encoding="utf-8")
    executor = {
        "name": "Requorum",
        "type": "requorum",
        "buildName": run.run,
        "reportName": _title(run.cluster, account),
    }
    _write_json(directory / "executor.json", executor)


def _write_json(path: Path, data: object) -> None:
    path.write_text(json.dumps(data, indent=1, ensure_ascii=True) + "\n", encoding="utf-8")


def _survey(report: Report) -> Iterable[tuple[str, list[Event]]]:
    hosts: dict[str, list[Event]] = {surveyed.record.host: [] for surveyed in report.hosts}
    for event in report.survey:
        host = event.host if isinstance(event, (CommandReport, ChangeReport, NoteReport)) else ""
        hosts.setdefault(host or "control node", []).append(event)
    return hosts.items()


def write_results(report: Report, directory: Path) -> None:
    """Write the results of an incident's runs into an existing, empty directory inside the run's directory.

    Raises OSError if a file cannot be written.
    """
    if report.run is None:
        return
    cluster = report.run.cluster
    writer = _Writer(directory, cluster, report.run.run, report.last, suite=cluster)
    account = account_of(report)
    incident = list_runs(report, account.recovery)
    answers = account.answers | _describe_incident(incident, account) | {"run": _describe_run(account, incident)}
    start = milliseconds(next(run.report.began for run in incident if run.report))
    if len(incident) > 1:
        start -= len(answers)  # so that the answers precede the first run's command
    for position, (name, answer) in enumerate(answers.items()):
        result = writer.answer(name, answer, start + position)
        if name == "run":  # so that Allure's duration is that of the incident
            result.stop = max(result.start, milliseconds(report.last))
        writer.result(result)
    if len(incident) == 1:
        _write_steps(writer, report)
    else:
        for run in incident:
            _write_suite(directory, cluster, run, is_superseded=not run.is_last and account.conclusion.tone != "bad")
    _write_run(directory, report, report.run, account, answers.values())
    categories = [{"name": n, "matchedStatuses": [s], "messageRegex": r} for n, s, r in _CATEGORIES]
    _write_json(directory / "categories.json", categories)


def _write_suite(directory: Path, cluster: str, run: IncidentRun, *, is_superseded: bool) -> None:
    """Write the results of one of several runs."""
    if run.report is None:
        return
    suite = f"Run {run.number} by {run.outline.operator}: {run.outline.result or 'outcome unknown'}"
    writer = _Writer(directory, cluster, run.outline.run, run.report.last, suite, run.folder, is_superseded)
    writer.result(writer.start(run, run.report))
    _write_steps(writer, run.report)


def _write_steps(writer: _Writer, report: Report) -> None:
    for host, events in _survey(report):
        writer.result(writer.survey(report, host, events))
    latest = 0
    for order, step in enumerate(report.steps, start=1):
        result = writer.step(step, order)
        if not step.began:  # Allure sorts by start time, and steps that did not run end in the same millisecond
            result.start = result.stop = max(result.start, latest + 1)
        latest = max(latest, result.start)
        writer.result(result)
