"""Describe what a run will do, and get the operator's confirmation before the first change."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator, Sequence

import pytest

from requorum import invocation, operations
from requorum.audit.records import CONFIRMATION, Confirmed
from requorum.diagnosis.verdict.diagnose import Diagnosis, Verdict
from requorum.diagnosis.verdict.lineage import is_freshly_bootstrapped
from requorum.diagnosis.verdict.unstarted import describe_unstarted
from requorum.engine.roles import Role
from requorum.engine.run import Run
from requorum.engine.survey.observed import is_past_no_return
from requorum.facts.marker import Restore
from requorum.plugin.output import restore as restore_output
from requorum.plugin.output.layout import wrap
from requorum.plugin.output.screen import Write
from requorum.plugin.output.survey import describe_abort
from requorum.plugin.output.uncaptured import uncaptured
from requorum.plugin.signals import STOP_SIGNALS
from requorum.plugin.site import steps as site_steps

FRESH_SECONDS = 5.0
"""For this long a survey counts as current, unless another run has been on the hosts."""

_OTHER_CLUSTER = "Discard"
"""The label of what another cluster contains. Its clients may keep writing, which does not void a confirmation."""
_PROTECTION = "Protect"
"""The label of what keeps that cluster away from the survivor. It depends on which of them is running at the moment."""

Item = tuple[str, str]
"""A label and its text. An item without a label is a paragraph of its own."""


class NotConfirmedError(Exception):
    """The operator did not confirm, or could not be asked."""

    def __init__(self, why: str, advice: str) -> None:
        super().__init__(why)
        self.advice = advice
        """How to confirm."""


def confirmation_text(run: Run) -> str:
    """Return the text that the operator confirms: what will happen and what may be lost."""
    return _render([*_consequences(run), *_broken_locks(run)])


def plan_summary(run: Run) -> str:
    """Return the summary that ends `--plan`. It is the confirmation without the locks, which a plan never breaks."""
    noun = "restore" if run.current_diagnosis.verdict is Verdict.RESTORE else "recovery"
    return _render([("", f"Summary: what a {noun} of cluster {run.inventory.cluster} will do"), *_recovery(run)])


def _render(items: Sequence[Item]) -> str:
    return "\n".join(wrap(text, f"{label + ':':10} " if label else "") for label, text in items)


def _consequences(run: Run) -> list[Item]:
    if run.mode == "abort":
        return list(_abort(run))
    if run.current_diagnosis.verdict is Verdict.RESTORE:
        return [("", f"This run will restore cluster {run.inventory.cluster} from a snapshot."), *_recovery(run)]
    verdict = run.current_diagnosis.verdict.value
    return [("", f"This run will recover cluster {run.inventory.cluster} (verdict: {verdict})."), *_recovery(run)]


def _binding_consequences(run: Run) -> list[Item]:
    return [
        item
        for item in _consequences(run)
        if item[0] not in (_OTHER_CLUSTER, _PROTECTION, restore_output.TAKEN, restore_output.REVISION)
    ]


def _abort(run: Run) -> Iterator[Item]:
    noun = "restore" if restore_output.restore_of(run) else "recovery"
    yield "", f"This run will roll back that {noun} of cluster {run.inventory.cluster}, as listed above."
    yield from run.planned_client_changes()
    yield from (("Unchanged", line) for line in run.rollback_plan.left)
    yield from _site_steps(run)
    if run.inventory.steps:
        yield "Unchanged", "What site steps changed during the recovery will not be undone."
    state = "same state" if noun == "restore" else "same failed state"  # a healthy cluster can be restored too
    yield "", f"The cluster will be in the {state} as before the {noun}. The backups will stay."


def _restore(run: Run, restore: Restore) -> Iterator[Item]:
    diagnosis = run.current_diagnosis
    yield from restore_output.snapshot_items(run, restore)
    yield "Data loss", diagnosis.loss
    yield "v2 data", restore_output.v2_loss(run)
    yield from restore_output.cluster_items(run, restore)
    yield from _second_cluster(run)
    yield from _unreachable_client_hosts(run)
    yield from _moves(run)
    yield from _joins(run, diagnosis)
    yield from _runtime_changes(run)
    yield from run.planned_client_changes()
    yield from _site_steps(run)
    yield "", _point_of_no_return(run, diagnosis)


def _recovery(run: Run) -> Iterator[Item]:
    diagnosis = run.current_diagnosis
    restore = restore_output.restore_of(run)
    if restore and diagnosis.verdict is Verdict.RESTORE:
        yield from _restore(run, restore)
        return
    if restore:
        yield "Restore", f"The cluster has started from {restore.source}. This run will finish that restore."
    elif diagnosis.verdict is Verdict.LOST:
        yield "Survivor", f"{diagnosis.survivor}. A new cluster will be forced from its data."
    else:
        yield "Survivor", f"{diagnosis.survivor}. Membership changes will go through it."
    yield "Data loss", diagnosis.loss
    if diagnosis.bump and (run.hosts(Role.BUMPED) or not diagnosis.bump.amount):  # not if it has been made already
        yield restore_output.REVISION, restore_output.bump_notice(diagnosis.bump)
    yield from _about(
        diagnosis.rejoined,
        "Rejoined",
        "It restored the quorum without its data, so clients may have seen writes that are lost. The cluster will be "
        "stopped for the revision bump, and keeps every write made since. To leave it running, set `bump_revision: false`.",
    )
    yield from _other_cluster(diagnosis)
    yield from _exclusions(run, diagnosis)
    yield from _second_cluster(run)
    yield from _stale_members(run, diagnosis)
    yield from _moves(run)
    yield from _joins(run, diagnosis)
    yield from _runtime_changes(run)
    yield from run.planned_client_changes()
    yield from _site_steps(run)
    yield "", _point_of_no_return(run, diagnosis)


def _second_cluster(run: Run) -> Iterator[Item]:
    """Yield the warning about unreached hosts that can form the old quorum."""
    if warning := run.second_cluster_warning():
        alternative = "\nWith `bump_revision: false` they would instead exit once they reach the survivor."
        yield "Warning", warning + (alternative if run.marker.bump and run.hosts(Role.BUMPED) else "")


def _site_steps(run: Run) -> Iterator[Item]:
    """Yield the site steps that will run."""
    steps = site_steps.applicable(run)
    yield from (("Site step", f"{step.number} {step.title}") for step in steps)
    if steps and run.mode != "abort":
        yield "", f"{invocation.name('abort')} does not undo what site steps change."


def _about(hosts: Sequence[str], label: str, text: str) -> list[Item]:
    """Return an item that lists hosts and says what will happen to them; nothing if there are no hosts."""
    return [(label, f"{', '.join(hosts)}. {text}")] if hosts else []


def _other_cluster(diagnosis: Diagnosis) -> Iterator[Item]:
    """Yield what the cluster contains that emptied hosts have bootstrapped, and what will happen to it."""
    yield from ((_OTHER_CLUSTER, text) for text in diagnosis.other_cluster_contents)
    yield from _about(
        diagnosis.other_cluster, "Backup", "The other cluster will be stopped first, and its data backed up."
    )
    if diagnosis.is_survivor_exposed:
        yield _PROTECTION, f"etcd on {diagnosis.survivor} will be stopped even before that, to protect its data."
    if diagnosis.stopped_after_abort:
        yield (
            _PROTECTION,
            f"{invocation.name('abort')} will not start the other cluster again. It could harm the survivor or its clients.",
        )


def _exclusions(run: Run, diagnosis: Diagnosis) -> Iterator[Item]:
    """Yield the hosts that will be fenced, are unreachable, or will lose their member."""
    to_fence = [name for name in diagnosis.others if not _is_fenced(run, name)]
    yield from _about(to_fence, "Fence", "etcd will stay stopped there, even across reboots, until the host rejoins.")
    if not to_fence:
        yield "Fence", "No further host will be fenced." if diagnosis.others else "No host will be fenced."
    yield from _about(
        [name for name in run.inventory.host_names if name not in run.reached],
        "No SSH",
        "An unreachable host cannot be fenced. If it returns with old data before this run ends, it will be fenced then.",
    )
    yield from _unreachable_client_hosts(run)
    removed = [member.name or member.hex_id for member in diagnosis.removals if member not in diagnosis.unstarted]
    yield from _about(removed, "Remove", "These entries will be removed from the member list.")
    yield from (("Remove", f"{describe_unstarted(member)} It will be dropped.") for member in diagnosis.unstarted)


def _unreachable_client_hosts(run: Run) -> list[Item]:
    later = "A later run will update the etcd endpoints there once the host is back."
    return _about(run.unreachable_client_hosts, "No SSH", later)


def _stale_members(run: Run, diagnosis: Diagnosis) -> Iterator[Item]:
    """Yield the hosts whose members were removed earlier: those with data of their own, and those without."""
    emptied = [n for n in diagnosis.stale_members if n in run.reached and is_freshly_bootstrapped(run.reached[n])]
    with_data = [name for name in diagnosis.stale_members if name not in emptied]
    for hosts, label, text in (
        (with_data, "Stale", "Removed earlier, but the old data is still there. Writes found only there will be "
                             "reported, not merged."),
        (emptied, "Emptied", "etcd started there by itself and contains no data."),
    ):  # fmt: skip
        first = "" if all(_is_fenced(run, name) for name in hosts) else " Fencing will come first."
        yield from _about(hosts, label, text + first)


def _moves(run: Run) -> Iterator[Item]:
    """Yield the members that will get a new address."""
    for name in run.hosts(Role.FINAL_MEMBERS):
        if name in run.reached and (move := run.reached[name].move):
            edit = " Its settings will be edited." if move.settings else ""
            yield "Address", f"{name}. Its member will move from {', '.join(move.old)} to {move.new}.{edit}"


def _is_fenced(run: Run, name: str) -> bool:
    return name in run.reached and run.reached[name].fenced


def _joins(run: Run, diagnosis: Diagnosis) -> Iterator[Item]:
    new = run.hosts(Role.NEW_MEMBERS)
    yield from _about(new, "Rejoin", "Old data there will be moved aside, never deleted.")
    listed = [name for name in diagnosis.joiners if name not in new]
    yield from _about(listed, "Rejoin", "Already in the member list. etcd will start with the data that is there.")
    for order in run.orders():
        if not order.problems:
            issued = f"New certificates ({', '.join(order.kinds)}) will be signed on {order.authority}."
            yield "Certs", f"{order.host}. {issued} The old ones will be backed up."


def _runtime_changes(run: Run) -> Iterator[Item]:
    """Yield the changes to liveness probes and to what starts at boot."""
    restore = "Restoring the probe at the end will restart the pod."
    restarted = run.hosts(Role.PROBED_SURVIVOR)
    running = [name for name in run.hosts(Role.PROBED_MEMBERS) if run.reached[name].unit.probed]
    stopped = [n for n in run.hosts(Role.PODS) if run.reached[n].unit.probed and n not in (*running, *restarted)]
    yield from _about(
        restarted, "Pods", f"etcd will restart without its liveness probe before its data is copied. {restore}"
    )
    yield from _about(stopped, "Pods", f"The liveness probe will be removed while etcd is stopped. {restore}")
    yield from _about(
        running,
        "Pods",
        "The liveness probe fails unless every member is up. It will be removed before a host joins and restored at the "
        "end. Each edit will restart the pod, one host at a time.",
    )
    staying = [name for name in run.hosts(Role.FINAL_MEMBERS) if name not in run.hosts(Role.JOINERS)]
    units = {name: run.reached[name].unit for name in staying if name in run.reached}
    disabled = [name for name, unit in units.items() if unit.file_state == "disabled" and unit.runtime.runs_at_boot]
    names = ", ".join(sorted({units[name].runtime.short for name in disabled}))
    yield from _about(disabled, "At boot", f"The unit {names} is disabled there and will be enabled.")


def _point_of_no_return(run: Run, diagnosis: Diagnosis) -> str:
    if restore_output.restore_of(run):
        return restore_output.point_of_no_return(run, has_site_steps=bool(site_steps.applicable(run)))
    survivor = run.reached.get(diagnosis.survivor)
    if is_past_no_return(survivor):
        return "The point of no return has passed: the member list has changed. This recovery cannot be rolled back."
    if diagnosis.verdict is Verdict.LOST:
        what = "forcing the new cluster"
    elif diagnosis.removals:
        what = "removing the first member"
    elif survivor and survivor.api.is_healthy and operations.membership.update_peer_urls(survivor):
        what = f"correcting the peer URL of {diagnosis.survivor} in the member list"
    elif (
        survivor
        and survivor.api.is_healthy
        and operations.membership.update_moved_members(survivor, run.reached.values())
    ):
        what = "writing the first new address into the member list"
    elif diagnosis.joiners:
        what = "adding the first member"
    else:
        return "The member list will not change."
    but = " else" if site_steps.applicable(run) else ""
    undone = f"{invocation.name('abort')} undoes everything{but}"
    return f"The point of no return is {what}.\nUntil then, {undone}. After that, it cannot."


def _broken_locks(run: Run) -> Iterator[Item]:
    """Yield the locks that `--break-lock` breaks. Any other lock has already made the run refuse."""
    for holder, hosts in run.holders().items():
        yield from _about(hosts, "Unlock", f"The lock of {holder} will be broken.")


def confirm(run: Run, config: pytest.Config, write: Write) -> None:
    """Show what will happen, get the confirmation and record it with the text.

    The text is shown even if the confirmation comes from the command line or the inventory.

    Raises:
        NotConfirmedError: the operator typed something else, or there is no terminal.
    """
    cluster, text = run.inventory.cluster, confirmation_text(run)
    write(f"\n{text}", "")
    if run.mode == "abort":  # the text refers to this list, which is already on the screen
        text = f"{describe_abort(run)}\n\n{text}"
    file = run.keep(CONFIRMATION, f"{text}\n".encode(errors="backslashreplace"))

    def record(how: str, *, given: bool) -> None:
        run.journal.add(Confirmed(how, run.operator, given, text, file))

    if not run.inventory.confirm or config.option.confirm == cluster:
        how = f"--confirm {cluster}" if run.inventory.confirm else "`confirm: false` in the inventory"
        write(f"\nConfirmed by {how}.", "")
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
            f"Read above what it will do. Then run the same command with `--confirm {cluster}`.",
        )
    record("typed on the terminal", given=typed == cluster)
    if typed != cluster:
        raise NotConfirmedError(
            f"You typed {typed!r}, but the cluster's name is {cluster!r}.",
            "Run the same command again and type the cluster's name.",
        )


def resurvey_if_stale(run: Run, breaking: str) -> None:
    """Survey again if the confirmed survey may be out of date. Call this while holding the hosts' locks.

    The operator may have taken a long time to confirm. Or another run may have lost its connections and continued under
    a lock that looked abandoned.

    Raises:
        NotConfirmedError: the run would now do something other than what was confirmed.
        RemoteError: the survey failed.
    """
    is_fresh = time.monotonic() - run.surveyed_at <= FRESH_SECONDS
    if is_fresh and not any(facts.lock.run for facts in run.all_reached.values()):
        return
    confirmed, recovery = _binding_consequences(run), run.recovery
    run.inspect_hosts(breaking)
    run.record_verdict()
    current = _binding_consequences(run)
    if current == confirmed and run.acts and run.recovery == recovery:
        return
    news = [f"Recovery {run.recovery} is now in progress."] if run.recovery != recovery else []
    if run.acts:
        news += [f"{label}: {text}" if label else text for label, text in current[1:] if (label, text) not in confirmed]
    if current[0] != confirmed[0]:
        news.insert(0, f"The verdict is now {run.current_diagnosis.verdict.value}.")
    raise NotConfirmedError(
        "\n".join(["The cluster has changed since you confirmed.", *(news or ["There is less to do now."])]),
        "Run the same command again. It will survey the hosts and ask again.",
    )


def _prompt(question: str, config: pytest.Config) -> str | None:
    """Return what the operator typed, stripped; empty at the end of input; None if there is no terminal."""
    with uncaptured(config):  # needed for isatty too: pytest's replacement for stdin is not a terminal
        try:
            return input(question).strip() if sys.stdin.isatty() else None
        except EOFError:
            return ""
