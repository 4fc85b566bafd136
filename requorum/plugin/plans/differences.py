"""Describe how a recovery differs from an approved plan. No I/O. Each result is a list of lines, empty if it does not."""

import difflib
import re
from collections.abc import Iterator, Sequence

from requorum.audit.plan_comparison import COMMIT_WAL
from requorum.audit.plan_file import Basis, PlannedChange, with_hidden_differences
from requorum.audit.report.terms import display_name
from requorum.common.decisions import Decisions
from requorum.run.loss import JOIN_ROLLBACK_LOSS, Loss
from requorum.run.roles import FENCED, REJOINS, REPAIR_ROLE, RESTORED, STALE
from requorum.run.verdict import Verdict

_BEFORE_MARKER = "test_fence_stale_member["
"""The one step that changes a host before the marker is written. If it was interrupted, less of it is left to do."""


def at_start(planned: Basis, now: Basis) -> list[str]:
    """Return how the cluster differs from the one that was planned for."""
    lines = [
        *_changed("The cluster ID", planned.cluster_id, now.cluster_id),
        *_changed("The verdict", planned.verdict, now.verdict),
        *_snapshot(planned, now),
    ]
    if not (planned.snapshot or now.snapshot):
        lines += _changed("The survivor", planned.survivor, now.survivor)
    for host in dict.fromkeys([*planned.roles, *now.roles]):
        lines += _changed(f"The role of {host}", _roles(planned, host), _roles(now, host))
    lines += _diff("The member list", planned.members, now.members)
    lines += _diff("The members to remove", planned.removals, now.removals)
    lines += _diff("The possible data loss", planned.data_loss, now.data_loss)
    if (planned.survivor, planned.verdict) == (now.survivor, now.verdict):
        lines += _changed(f"The last WAL entry of {now.survivor}", planned.last_wal_index, now.last_wal_index)
        if finished := sorted(set(now.finished_recoveries) - set(planned.finished_recoveries)):
            host = now.survivor or next(name for name, roles in now.roles.items() if RESTORED in roles)
            lines.append(f"A recovery has finished since the plan was made: {host} has its {finished[-1]}.")
    if lines:  # the flags may explain those differences; by themselves they are only another way to write the keys
        lines += _diff("The flags", planned.decisions, now.decisions)
    return [*lines, *_site_files(planned, now)]


def on_resume(planned: Basis, now: Basis, loss: Loss) -> list[str]:
    """Return what a resumed recovery would do beyond its plan. It may do less, and may repeat its own unfinished work.

    Args:
        loss: What the resumed recovery may lose.
    """
    if planned.snapshot or now.snapshot:
        return _on_resumed_restore(planned, now)
    lines = [*_changed("The cluster ID", planned.cluster_id, now.cluster_id)] if now.cluster_id else []
    forces, was_to_force = (basis.verdict == Verdict.LOST.value for basis in (now, planned))
    is_join_rollback = loss.known == JOIN_ROLLBACK_LOSS.known
    if forces and not was_to_force and not is_join_rollback:
        lines.append("The quorum is lost now. The plan does not force a new cluster.")
    if forces or now.removals or any(REJOINS in roles for roles in now.roles.values()):
        lines += _changed("The survivor", planned.survivor, now.survivor)
    if forces and not is_join_rollback:
        approved = {_without_numbers(line) for line in planned.data_loss}
        losses = [line for line in loss.stable_losses if _without_numbers(line) not in approved]
        lines += _diff("The data loss", [], losses)
    for host, roles in now.roles.items():
        before = set(planned.roles.get(host, ()))
        is_taken_out = bool({FENCED, STALE} & set(roles)) and not {FENCED, STALE, REJOINS} & before
        has_new_work = any(role == REJOINS or role.startswith(REPAIR_ROLE) for role in set(roles) - before)
        if is_taken_out or has_new_work or host not in planned.roles:
            lines += _changed(f"The role of {host}", _roles(planned, host), _roles(now, host))
    quotas = [Decisions.parse(basis.decisions).quota for basis in (planned, now)]
    if quotas[1] not in (0, quotas[0]):
        lines += _diff("The flags", planned.decisions, now.decisions)
    if not was_to_force:
        kept = {line.partition(" ")[0] for line in planned.members} - set(planned.removals)
        lines += [f"Member {member} would be removed. The plan keeps it." for member in now.removals if member in kept]
    return [*lines, *_site_files(planned, now)]


def _on_resumed_restore(planned: Basis, now: Basis) -> list[str]:
    """Compare what a restore keeps fixed. The cluster ID, the member list and the data are what it replaces."""
    lines = _snapshot(planned, now)
    for host, roles in now.roles.items():
        before = planned.roles.get(host)
        if before is None or {RESTORED, FENCED, REJOINS} & set(roles) - set(before):
            lines += _changed(f"The role of {host}", _roles(planned, host), _roles(now, host))
    return [*lines, *_site_files(planned, now)]


def _snapshot(planned: Basis, now: Basis) -> list[str]:
    return _changed("The SHA-256 of the snapshot", planned.snapshot or "no restore", now.snapshot or "no restore")


def in_changes(planned: Sequence[PlannedChange], now: Sequence[PlannedChange]) -> list[str]:
    """Return the changes that differ, by step, as a diff from the plan to the present."""
    before, after = _by_step(planned), _by_step(now)
    titles = {
        change.step: f"Step {change.number} ({change.title}) on {_step_host(change)}" for change in (*planned, *now)
    }
    lines = []
    for step, title in titles.items():
        old, new = before.get(step, []), after.get(step, [])
        old_keys = [change.key for change in old]
        new_keys = [change.key for change in new]
        if old_keys == new_keys:
            continue
        if step.startswith(COMMIT_WAL) and not new:
            continue  # `at_start` compares the last WAL entry and the data loss, so the same entries are kept.
        if step.startswith(_BEFORE_MARKER) and set(new_keys) <= set(old_keys):
            continue
        lines += _describe_step(title, old, new)
    if not lines and [step for step in before if step in after] != [step for step in after if step in before]:
        lines.append("The steps or their hosts are in another order.")
    return lines


def _by_step(changes: Sequence[PlannedChange]) -> dict[str, list[PlannedChange]]:
    steps: dict[str, list[PlannedChange]] = {}
    for change in changes:
        steps.setdefault(change.step, []).append(change)
    return steps


def _describe_step(title: str, planned: Sequence[PlannedChange], now: Sequence[PlannedChange]) -> list[str]:
    """Return a diff of the descriptions of only those changes whose values differ. It is never empty."""
    matcher = difflib.SequenceMatcher(
        None, [change.key for change in planned], [change.key for change in now], autojunk=False
    )
    lines = []
    for tag, old, old_end, new, new_end in matcher.get_opcodes():
        if tag != "equal":
            before = planned[old:old_end]
            after = now[new:new_end]
            lines += _diff_lines(_describe(before, after), _describe(after, before))
    return [_headline(title, planned, now), *(lines or ["  Its changes have the same descriptions, but other values."])]


def _describe(changes: Sequence[PlannedChange], others: Sequence[PlannedChange]) -> list[str]:
    """Return the lines that describe changes which take the place of the others."""
    lines = []
    for index, change in enumerate(changes):
        text = change.text
        if index < len(others):
            text = with_hidden_differences(text, change.values, others[index].values)
        if display_name(change.host) != _step_host(change):
            text = f"on {display_name(change.host)}: {text}"
        lines += text.split("\n")
    return lines


def _step_host(change: PlannedChange) -> str:
    return display_name(change.step.rpartition("[")[2].rstrip("]"))


def _without_numbers(line: str) -> str:
    return re.sub(r"(?<= )\d+", "", line)


def _roles(basis: Basis, host: str) -> str:
    return ", ".join(basis.roles.get(host, ["not in the inventory"])) or "none"


def _site_files(planned: Basis, now: Basis) -> Iterator[str]:
    for name in sorted(planned.site_files.keys() | now.site_files.keys()):
        before, after = planned.site_files.get(name), now.site_files.get(name)
        if before != after:
            yield f"The site file {name} was {'edited' if before and after else 'removed' if before else 'added'}."


def _changed(what: str, planned: object, now: object) -> list[str]:
    return (
        [] if planned == now else [f"{what}:", f"  planned: {planned or 'unknown'}", f"  now:     {now or 'unknown'}"]
    )


def _diff(what: str, planned: Sequence[str], now: Sequence[str]) -> list[str]:
    lines = _diff_lines(planned, now)
    return [_headline(what, planned, now), *lines] if lines else []


def _headline(what: str, planned: Sequence[object], now: Sequence[object]) -> str:
    note = " (not in the plan)" if not planned else " (no longer)" if not now else ""
    return f"{what}{note}:"


def _diff_lines(planned: Sequence[str], now: Sequence[str]) -> list[str]:
    """Return the lines that only one side has. They are labelled with words, because they may be lines of a diff."""
    lines = []
    for tag, old, old_end, new, new_end in difflib.SequenceMatcher(None, planned, now, autojunk=False).get_opcodes():
        if tag != "equal":
            lines += [f"  planned: {line}" for line in planned[old:old_end]]
            lines += [f"  now:     {line}" for line in now[new:new_end]]
    return lines
