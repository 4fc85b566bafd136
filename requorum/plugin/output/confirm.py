"""Describe what a run will do, and get the operator's confirmation before the first change."""

import sys
import time
from collections.abc import Iterator, Sequence

import pytest

from requorum.audit.journal.legacy import NOT_ASKED
from requorum.audit.journal.records import CONFIRMATION, Confirmed, PlannedStep, Record
from requorum.common import invocation
from requorum.common.wording import Routine
from requorum.etcd.versions import capabilities
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.layout import labelled, wrap
from requorum.plugin.output.pytest_output import uncaptured
from requorum.plugin.output.screen import Write
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.screens.plan import show_plan
from requorum.plugin.signals import STOP_SIGNALS, ignore_hang_up
from requorum.plugin.site.names import StepName, describe_skip
from requorum.plugin.site.pending import describe_pending
from requorum.plugin.site.selection import is_selected
from requorum.plugin.steps.definition import Step
from requorum.plugin.steps.failure import Failure
from requorum.remote.errors import AdvisedError
from requorum.run.base_run import BaseRun
from requorum.run.description import DATA_LOSS, NOT_BINDING, WARNING, Item
from requorum.run.site_history import MissingRuns, UnavailableSteps, history_of

FRESH_SECONDS = 5.0
"""For this long a survey counts as current, unless another run has been on the hosts."""


class SiteSteps(list[Step]):
    """The site's steps that are not skipped, in `Run.local_state`. The confirmation lists them before pytest collects them."""


class EarlyResults(dict[str, tuple[list[Record], Failure | None]]):
    """The records and the failure of each step that ran before the confirmation, by step ID, in `Run.local_state`."""


class NotConfirmedError(AdvisedError):
    """The operator did not confirm, or could not be asked."""


def check_version(run: BaseRun, *, will_change: bool) -> str:
    """Return a note on any etcd version that is not rehearsed. Raises NotConfirmedError if that forbids a change."""
    hosts = {version: names for version, names in cluster_of(run).versions().items() if capabilities(version).untested}
    if not hosts:
        return ""
    versions = "; ".join(f"{version} on {', '.join(names)}" for version, names in hosts.items())
    note = f"Requorum has not been rehearsed with this version of etcd: {versions}."
    if will_change and not run.request.allow_untested_version:
        raise NotConfirmedError(
            note,
            "To continue at your own risk, add --allow-untested-version. Every check and backup still applies.\n"
            "To rehearse your own binaries first, run `tox -e own-etcd -- DIRECTORY` as root in a checkout of Requorum.",
        )
    return note


def confirmation_text(run: BaseRun) -> str:
    """Return the text that the operator confirms: what will happen and what may be lost."""
    return _render([*_consequences(run), *_broken_locks(run)])


def describe_plan(run: BaseRun) -> str:
    """Return what the screen of `--plan` shows of the work. A plan never breaks a lock, so it names none."""
    return show_plan(run, list(_items(run)))


def plan_summary(run: BaseRun) -> str:
    """Return every item of that work, for plan.json and for -v."""
    noun = cluster_of(run).procedures.leading.planned
    return _render([("", f"Summary: what a {noun} of cluster {run.inventory.cluster} will do"), *_items(run)])


def _render(items: Sequence[Item]) -> str:
    return "\n".join(wrap(text, f"{label + ':':10} " if label else "") for label, text in items)


def _consequences(run: BaseRun) -> list[Item]:
    return [("", cluster_of(run).procedures.leading.heading()), *_items(run)]


def _binding_consequences(run: BaseRun) -> list[Item]:
    loss = run.current_diagnosis.possible_loss
    items = [item for item in _consequences(run) if item[0] not in NOT_BINDING]
    return [(DATA_LOSS, loss.untimed) if item == (DATA_LOSS, loss.statement) else item for item in items]


def _items(run: BaseRun) -> Iterator[Item]:
    """Yield what the procedures, the platforms and the site steps will do, and what can be undone."""
    procedures = cluster_of(run).procedures
    skipped = run.inventory.decisions.skip_step
    pending = [step for step in run.pending_steps if not StepName.parse(step.step).find_skip(skipped)]
    yield from (("Pending", line) for line in describe_pending(run, pending))
    skips = [("Skipped", f"{describe_skip(given)}, because of `--skip-step`.") for given in skipped]
    defined = sorted(run.local_state.get(SiteSteps) or (), key=lambda step: step.number)
    steps = [step for step in defined if is_selected(step, run) and (not step.on or run.hosts(step.on))]
    if run.has_only_pending_steps:
        yield from _describe_site_steps(run, steps, pending)
        yield from skips
        return
    for procedure in procedures.active:
        yield from procedure.consequences()
    if run.inventory.decisions and not procedures.leading.terms.is_rollback:
        yield "Decided", Routine(" ".join(f"`{flag}`" for flag in run.inventory.decisions.flags))
    yield from hooks_of(run).describe_commands()
    yield from hooks_of(run).describe_client_changes()
    yield from procedures.leading.exceptions()
    yield from _describe_site_steps(run, steps, pending)
    yield from skips
    if steps and not procedures.leading.terms.is_rollback:
        yield "", f"{invocation.name('abort')} does not undo what site steps change."
    for procedure in procedures.active:
        yield from procedure.closing(has_site_steps=bool(steps))


def _describe_site_steps(run: BaseRun, steps: Sequence[Step], pending: Sequence[PlannedStep]) -> Iterator[Item]:
    """Yield the site steps that are not listed as pending, and those that may repeat although they run once."""
    listed = {(step.number, step.title) for step in pending}
    for step in steps:
        if (step.number, step.title) not in listed:
            remark = ", unless an earlier run has done it" if step.once and history_of(run).done else ""
            if step.last:
                remark += ", at the end, whatever happens"
            yield "Site step", f"{step.number} {step.title}{remark}"
    if unavailable := run.local_state.get(UnavailableSteps):
        titles = ", ".join(dict.fromkeys(f'"{step.title}"' for step in unavailable))
        yield (
            WARNING,
            f"An earlier run has left these site steps pending, but this run does not have them: {titles}. "
            "To run them, name their directory in the inventory's `steps`.",
        )
    missing = run.local_state.get(MissingRuns)
    if steps and missing:
        titles = ", ".join(f'"{step.title}"' for step in steps if step.once)
        repeated = f" These steps will repeat, even if they have already run: {titles}." if titles else ""
        yield (
            WARNING,
            f"An earlier run of this recovery is not on this machine ({', '.join(missing)}), "
            f"so what its site steps did and remembered is unknown.{repeated}"
            + (" To leave one out, add `--skip-step NAME`." if titles else ""),
        )


def _broken_locks(run: BaseRun) -> Iterator[Item]:
    """Yield the locks that `--break-lock` breaks. Any other lock has already made the run refuse."""
    for holder, hosts in cluster_of(run).lock_holders().items():
        yield "Unlock", (f"{', '.join(hosts)}. The lock of {holder} will be broken.")


def confirm(run: BaseRun, config: pytest.Config, write: Write, *, is_verbose: bool = False) -> None:
    """Show what will happen, get the confirmation and record it with the full text, which only -v shows.

    The plan is shown even if the confirmation comes from the command line or the inventory.

    Raises:
        NotConfirmedError: the operator typed something else, or there is no terminal.
    """
    text = confirmation_text(run)
    if is_verbose:
        write(f"\n{text}\n", "")
    write(show_plan(run, [*_items(run), *_broken_locks(run)]), "")
    listing = (labelled(*item) for item in cluster_of(run).procedures.leading.listing())
    text = "\n\n".join((*listing, text))  # the text refers to the listing, which is already on the screen
    ask(run, config, write, text, run.keep(CONFIRMATION, f"{text}\n".encode(errors="backslashreplace")))


def ask(run: BaseRun, config: pytest.Config, write: Write, text: str, file: str = "") -> None:
    """Get and record the confirmation of a text that has been shown. Raises NotConfirmedError."""
    cluster = run.inventory.cluster

    def record(how: str, *, given: bool) -> None:
        if given:
            ignore_hang_up()  # A run that stopped halfway could leave every member down.
        run.journal.add(Confirmed(how, run.operator, given, text, file))

    if not run.inventory.confirm or run.request.confirm == cluster:
        how = f"--confirm {cluster}" if run.inventory.confirm else NOT_ASKED
        said = f"Confirmed by {how}." if run.inventory.confirm else f"Nobody is asked, because of {how}."
        write(said, "")
        record(how, given=True)
        return
    try:
        typed = _prompt(f"\nType the cluster's name to continue ({cluster}): ", config)
    except KeyboardInterrupt:
        record(f"interrupted at the prompt by {STOP_SIGNALS}", given=False)
        raise
    if typed is None:
        record("no terminal to ask on", given=False)
        raise NotConfirmedError(
            "This run needs confirmation, but there is no terminal to ask on.",
            f"Read above what it will do. Then run:\n  {_confirmed_command(cluster)}",
        )
    record("typed on the terminal", given=typed == cluster)
    if typed != cluster:
        raise NotConfirmedError(
            f"You typed {typed!r}, but the cluster's name is {cluster!r}.",
            "Run the same command again and type the cluster's name.",
        )


def _confirmed_command(cluster: str) -> str:
    words = invocation.typed()
    end = words.index("--") if "--" in words else len(words)
    return invocation.repeated([*words[:end], "--confirm", cluster, *words[end:]])


def resurvey_if_stale(run: BaseRun) -> None:
    """Survey again if the confirmed survey may be out of date. Call this while holding the hosts' locks.

    The operator may have taken a long time to confirm. Or another run may have lost its connections and continued under
    a lock that looked abandoned.

    Raises:
        NotConfirmedError: the run would now do something other than what was confirmed.
        RemoteError: the survey failed.
    """
    confirmed = _binding_consequences(run)
    recovery = run.recovery
    cluster_of(run).examine_again(is_stale=time.monotonic() - run.surveyed_at > FRESH_SECONDS)
    current = _binding_consequences(run)
    if current == confirmed and run.acts and run.recovery == recovery:
        return
    news = [f"Recovery {run.recovery} is now in progress."] if run.recovery != recovery else []
    if run.acts:
        news += [f"{label}: {text}" if label else text for label, text in current[1:] if (label, text) not in confirmed]
    if current[0] != confirmed[0]:
        news.insert(0, f"The verdict is now {run.current_diagnosis.reported_verdict.value}.")
    raise NotConfirmedError(
        "\n".join(["The cluster has changed since you confirmed.", *(news or ["There is less to do now."])]),
        "Run the same command again. It will survey the hosts and ask again.",
    )


def _prompt(question: str, config: pytest.Config) -> str | None:
    """Return what the operator typed, stripped; empty at the end of input; None if there is no terminal."""
    with uncaptured(config):  # needed for isatty too: pytest's replacement for stdin is not a terminal
        try:
            return input(question).strip() if sys.stdin.isatty() else None
        except EOFError, OSError:  # A terminal that has closed gives either.
            return ""
