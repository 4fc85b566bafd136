"""Judge members that have data and do not serve: whether a start can help, and what outside etcd prevents it."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

from requorum import invocation
from requorum.decisions import Decisions
from requorum.diagnosis.preflight.links import check_links
from requorum.diagnosis.preflight.requirements import check_user_access, denied_directories, new_owner_of
from requorum.diagnosis.preflight.start_failures import check_not_masked, check_ownership, down_reasons
from requorum.diagnosis.wording import command, lines, rerun_with
from requorum.etcd.config.editable import checksums
from requorum.facts.host import HostFacts
from requorum.facts.machine.activity import State
from requorum.facts.marker import RepairWork
from requorum.facts.state.service_log import has_outside_cause
from requorum.problems import Problem

START = "start"
"""The name of the repair in markers."""
PERMISSIONS = "data-permissions"


def has_wrong_owner(facts: HostFacts) -> bool:
    """Return whether etcd's user is denied access to files or directories that can be given to it."""
    is_denied = any(one.is_dedicated for one in denied_directories(facts, creates_wal=False))
    is_denied |= facts.machine.provisions.has_root_only_data and bool(facts.advisor.container_user(facts)[0])
    return bool(new_owner_of(facts)) and (is_denied or bool(check_ownership(facts)))


def is_stopped(facts: HostFacts) -> bool:
    """Return whether etcd has no process, or only one that hangs or that cannot open its data."""
    if facts.api.status is not None:
        return False
    return not any(one.has_arguments and one != facts.hung_process for one in facts.processes) or has_wrong_owner(facts)


def is_to_start(facts: HostFacts) -> bool:
    """Return whether the run starts this member, provided that it keeps its data. A running etcd is only waited for."""
    return facts.may_start and (is_stopped(facts) or facts.is_disturbed or bool(facts.certificates.renewed))


def check_startable(facts: HostFacts) -> list[Problem]:
    """Return why a start would fail even after the owner and mode of the data are corrected."""
    causes = [problem for problem in down_reasons(facts) if problem.code != PERMISSIONS]
    causes += [*check_not_masked(facts), *check_user_access(facts, creates_wal=False)]
    reason = _recorded_failure(facts)
    return causes or ([exit_problem(facts, reason)] if has_outside_cause(reason) else [])


def has_failed_start(facts: HostFacts, hosts: Sequence[HostFacts]) -> bool:
    """Return whether a start has not helped and nothing outside etcd explains that, so that the next action is due."""
    return bool(_recorded_failure(facts)) and not check_startable(facts) and not check_running([facts], hosts)


def check_running(members: Sequence[HostFacts], hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return what the probes have found to keep `members` from serving. `hosts` includes their peers."""
    problems = []
    for name, seen in ((facts.name, facts.activity) for facts in members if facts.activity):
        if seen.state is State.BUSY:
            summary = "etcd does not serve yet. It is loading its data, defragmenting or receiving a snapshot."
            problems.append(Problem("member-busy", name, summary, "Let it finish, then rerun."))
        elif seen.state is State.STUCK_IN_IO:
            summary = (
                f"etcd is stuck in I/O on {' or '.join(seen.disks) or 'its data disk'}. A restart cannot end that."
            )
            remedy = "Make that disk respond, then rerun. If it is dead, power the host off and name it with `--lost`."
            problems.append(Problem("disk-not-responding", name, summary, remedy))
    return problems + check_links({facts.name for facts in members}, hosts)


def describe_failure(facts: HostFacts) -> str:
    """Return what is known about a member that does not serve, with the last distinct errors of its service log."""
    if is_stopped(facts):
        return lines("etcd is hung." if facts.hung_process else facts.unit.state_sentence, _recorded_failure(facts))
    errors = facts.activity.errors if facts.activity else ()
    return lines("etcd is running but does not serve." + " Its last errors are:" * bool(errors), *map(command, errors))


def _recorded_failure(facts: HostFacts) -> str:
    return dict(work.details).get(exit_key(facts), "") if (work := recorded_start(facts)) else ""


def recorded_start(facts: HostFacts) -> RepairWork | None:
    return next((work for work in facts.marker.repairs if work.name == START), None) if facts.marker else None


def exit_key(facts: HostFacts) -> str:
    """Return the key under which a marker records that a start has failed. Other settings or another binary change it."""
    inputs = (sorted(checksums(facts.conf).values()), facts.image or facts.machine.etcd_version)
    return f"exited {facts.name} {hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]}"


def exit_problem(facts: HostFacts, reason: str, *, is_data_at_fault: bool = False) -> Problem:
    """Return the problem that a member does not serve after Requorum started it. `reason` comes from its service log."""
    summary = lines(
        "Requorum has started etcd once, without success. Another start would fail in the same way.", reason
    )
    remedy = "The member has to be replaced, or the cluster rebuilt. Rerun to see that plan."
    if has_outside_cause(reason) and not is_data_at_fault:
        remedy = lines(
            "If that error is in etcd's settings or version, correct it and rerun.",
            f"If it is elsewhere on the host, correct it, end this repair with {invocation.name('abort')}, and rerun.",
            f"To replace the member instead, {rerun_with(Decisions(replace=(facts.name,)))}.",
        )
    return Problem("member-exits", facts.name, summary, remedy)
