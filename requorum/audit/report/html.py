"""Render report.html from the template.

The page is one file with no scripts and no network access. The same journals always give the same bytes.
"""

import re
from collections.abc import Iterable
from functools import cache
from itertools import groupby

from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup, escape

from requorum.audit.journal.changes import ChangeReport, CommandReport
from requorum.audit.report.account import account_of
from requorum.audit.report.conclusion import conclude, rerun_command
from requorum.audit.report.findings import describe_confirmation
from requorum.audit.report.incident import find_new_clusters, list_runs, order_by_work
from requorum.audit.report.model import (
    AttachmentReport,
    Event,
    NoteReport,
    Report,
    SectionReport,
    StepReport,
    WaitReport,
)
from requorum.audit.report.overview import key_facts
from requorum.audit.report.performance import TICKS, draw_bars
from requorum.audit.report.scripts import Scripts
from requorum.audit.report.terms import BY_HAND, display_name, explain_variables
from requorum.audit.report.timeline import timeline_of
from requorum.common import text, times

_CODE = re.compile(r"(?<=^  )(.+)|(?<!`)`([^`\n]+)`(?!`)", re.MULTILINE)
"""An indented line, which is a command and keeps any backticks, or a phrase in backticks."""
_PROBLEM_CODE = re.compile(r"\[([a-z0-9-]+)\] ")
_EVENT_KINDS = {
    CommandReport: "commands",
    ChangeReport: "change",
    WaitReport: "wait",
    NoteReport: "note",
    SectionReport: "section",
    AttachmentReport: "attachment",
}


def render_page(report: Report, *, is_sealed: bool = True) -> str:
    """Return the page. Without `is_sealed`, it is for a directory that lacks the seal which the journal announces."""
    template = _environment().get_template("report.html.j2")
    account = account_of(report)
    recovery = account.recovery
    is_outage_stated = "is_over" in account.answers and account.seconds_without_writes is not None
    incident = list_runs(report, recovery)
    new_clusters = find_new_clusters(incident, recovery)
    return template.render(
        report=report,
        incident=incident,
        detailed=order_by_work(incident, new_clusters),
        new_clusters=new_clusters,
        recovery=recovery,
        facts=key_facts(report, recovery, is_outage_stated=is_outage_stated),
        timeline=timeline_of(report, recovery, account.loss.total.period if account.loss else None),
        account=account,
        conclusion=account.conclusion,
        is_sealed=is_sealed,
        scripts=Scripts(),
    )


def compile_templates() -> None:
    """Compile the templates in advance, which is about half the work of a page."""
    environment = _environment()
    for name in environment.list_templates():
        environment.get_template(name)


@cache
def _environment() -> Environment:
    environment = Environment(
        loader=PackageLoader("requorum.audit.report"),
        autoescape=True,
        finalize=_finalize,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters.update(
        visible=text.visible,
        prose=_prose,
        cause=_cause,
        host=display_name,
        excerpt=text.excerpt,
        shorten=text.shorten,
        size=text.size,
        draw_bars=draw_bars,
        command_title=text.command_title,
        readable_sizes=text.readable_sizes,
        plural=text.plural,
        conclude=conclude,
        group_stages=_group_stages,
        survey_labels=_list_survey_labels,
        css_string=_css_string,
        describe_confirmation=describe_confirmation,
        clock=times.clock,
        date_and_clock=times.date_and_clock,
        duration=times.duration,
        rerun_command=rerun_command,
        group_events=_group_events,
        found_without_rollback=_found_without_rollback,
    )
    environment.tests.update(diff=text.is_diff)
    environment.tests.update(short_diff=lambda shown: len(shown) <= text.DISPLAY_LIMIT and text.is_diff(shown))
    environment.globals.update(between=times.between, sync_ticks=TICKS)
    environment.globals.update(by_hand_heading=BY_HAND, explain_variables=explain_variables)
    return environment


def _finalize(value: object) -> object:
    """Apply `visible` to every value that a template prints, so that no template can forget it."""
    return text.visible(value) if isinstance(value, str) and not isinstance(value, Markup) else value


def _prose(message: str) -> Markup:
    """Escape a message, and show its commands and names as code."""
    escaped = str(escape(text.visible(message)))
    return Markup(_CODE.sub(lambda match: f"<code>{match[1] or match[2]}</code>", escaped))


def _cause(message: str) -> Markup:
    """Escape a cause, and move its problem code to the end, where it does not hold up a reader who does not know it."""
    code = _PROBLEM_CODE.match(message)
    if code is None:
        return _prose(message)
    return Markup('{} <code class="code">{}</code>').format(_prose(message[code.end() :]), code[1])


def _css_string(value: str) -> Markup:
    """Return a string literal for a style sheet, in which HTML's escapes do not apply."""
    escaped = re.sub(r"[^A-Za-z0-9 .,-]", lambda character: f"\\{ord(character[0]):06x} ", text.visible(value))
    return Markup(f'"{escaped}"')


def _group_events(events: Iterable[Event]) -> list[tuple[str, list[Event]]]:
    """Group consecutive events of one kind, so that a long series of commands can be folded."""
    return [(_EVENT_KINDS[kind], list(group)) for kind, group in groupby(events, key=type)]


def _group_stages(steps: Iterable[StepReport]) -> list[tuple[str, list[StepReport]]]:
    return [(stage, list(group)) for stage, group in groupby(steps, key=lambda step: step.stage)]


def _list_survey_labels(report: Report) -> list[str]:
    return list(dict.fromkeys(label for survey in report.hosts for label, _ in survey.record.found))


def _found_without_rollback(step: StepReport) -> str:
    """Return what the failed phase found, without the rollback note at its end.

    The page prints that note separately. Otherwise a long service log before it would push it out of the excerpt.
    """
    failure = step.failed_phase.found if step.failed_phase else ""
    return failure.replace(step.rollback.text, "").strip() if step.rollback else failure
