"""What the hosts add to the notes and failures of steps."""

from contextlib import suppress
from dataclasses import replace

from requorum.audit.journal.file import JournalError
from requorum.common.wording import LogAdvice
from requorum.hosts.diagnosis.ending import describe_ending, hints_of
from requorum.hosts.diagnosis.preflight.stopped import EXITS
from requorum.hosts.facts.state import service_log
from requorum.hosts.plugin import full_disks
from requorum.hosts.recovery.run import Run
from requorum.plugin.output.layout import unique
from requorum.plugin.steps.failure import Failure
from requorum.plugin.steps.step import FIX_AND_RERUN, INSPECT_HOST
from requorum.remote import RemoteError
from requorum.run.verdict import Verdict


def reword_writable(run: Run, text: str) -> str:
    """Return the note on a verified write if the cluster had quorum before this run; otherwise nothing."""
    serving = [facts.api for facts in run.reached.values() if facts.api.is_healthy]
    if not serving or _replaces_cluster(run):
        return ""
    had_alarm = any(api.status and api.status.errors for api in serving)
    return text if had_alarm else "The cluster accepts writes, as it did before this run."


def _replaces_cluster(run: Run) -> bool:
    """Return whether the run stops the cluster that was serving, so that its quorum before the run does not count."""
    diagnosis = run.diagnosis
    if diagnosis is None:
        return False
    is_given_up = diagnosis.verdict is Verdict.LOST and bool(diagnosis.other_cluster or diagnosis.rejoined)
    return is_given_up or (diagnosis.verdict is Verdict.RESTORE and diagnosis.survivor in diagnosis.others)


def with_logged_errors(failure: Failure, run: Run) -> Failure:
    """Add how etcd has ended during this run, or else its last errors, if the failure's advice shows its service log."""
    facts, errors = run.reached.get(failure.host), list[str]()
    if facts is not None and any(isinstance(advice, LogAdvice) for advice in failure.next_steps):
        with suppress(RemoteError, JournalError):  # The failure itself matters more.
            ended = replace(facts, ending=run.surveyor.ending(facts))
            if ended.ending and ended.ending.at > facts.machine.clock:
                return replace(failure, details=(*failure.details, describe_ending(ended)))
            log = run.remotes[facts.name].run(service_log.ERRORS_COMMAND, seconds=15).stdout
            running = next(iter(run.surveyor.again(facts, "process").processes), None)
            errors = [error for error in service_log.parse_errors(log, running) if error not in failure.found]
    quoted = "\n  ".join(
        ["These are the last errors in etcd's service log. Some may be from before this step:", *errors]
    )
    return replace(failure, details=(*failure.details, quoted)) if errors else failure


def with_recurring_causes(failure: Failure, run: Run) -> Failure:
    """Add the logged cause of each started member that has ended again. Any later step can fail because of that."""
    if run.diagnosis is None or EXITS in failure.codes:
        return failure
    for name in run.diagnosis.to_start:
        facts = run.reached[name]
        with suppress(JournalError):  # The failure itself matters more.
            ended = replace(facts, ending=run.surveyor.ending(facts))
            hints = hints_of(ended)
            if hints and ended.ending and ended.ending.at > facts.machine.clock:
                details = [f"etcd on {name} has ended during this run.", describe_ending(ended)]
                failure = _with_cause(failure, details, [hint.remedy for hint in hints])
    return failure


def with_full_disks(failure: Failure, run: Run) -> Failure:
    """Add any full disks to a failure. Freeing space becomes the first thing to do."""
    if {"data-no-space", "backup-no-space"} & set(failure.codes):  # These say more precisely what is missing.
        return failure
    full = full_disks.find(run, failure.host, failure.found)
    return _with_cause(failure, [full.description], [full.advice]) if full.description else failure


def _with_cause(failure: Failure, details: list[str], remedies: list[str]) -> Failure:
    """Add an observed cause. Its remedies come first, and the failure no longer says that no cause is known."""
    further = (FIX_AND_RERUN if advice == INSPECT_HOST else advice for advice in failure.next_steps)
    return replace(failure, details=unique([*failure.details, *details]), next_steps=unique([*remedies, *further]))
