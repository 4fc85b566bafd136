"""Judge members that have data and do not serve: whether a start can help, and what outside etcd prevents it.

Invariant: a failed start is no evidence against the data; only `DataDir.crash` and `DataDir.error` are. An earlier failure
prevents a start only while its cause is known to be still there.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.etcd.config.editable import checksums
from requorum.hosts.diagnosis.ending import causes_of, describe_ending, remedy_for
from requorum.hosts.diagnosis.preflight.links import check_links
from requorum.hosts.diagnosis.preflight.requirements import check_user_access, denied_directories, new_owner_of
from requorum.hosts.diagnosis.preflight.running import is_in_quorum, quote_errors, unknown_cause_problem
from requorum.hosts.diagnosis.preflight.start_failures import check_not_masked, check_ownership, down_reasons
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.activity import State
from requorum.hosts.facts.machine.running import RESERVED_FILES
from requorum.run.diagnosis import RepairWork

START = "start"
"""The name of the repair in markers."""
PERMISSIONS = "data-permissions"
EXITS = "member-exits"

_MOMENT_SECONDS = 15
"""The survey is repeated for this long, so a failure that is still this recent has happened during the run."""
_WAITING_SECONDS = 10
"""An etcd that has run for this long may have been ended only because it had no quorum."""
_IDLE_BYTES = 64 << 20
"""A memory limit that exceeds the database by less than this is tight."""
_REJECTED = re.compile(r"(?:not defined:|for flag|for|flags\b.*?) (?:--?|ETCD_)([A-Za-z][\w-]+)")
"""Matches the name of a setting that etcd rejects before it looks at anything else."""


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
    return [*causes, *check_not_masked(facts), *check_user_access(facts, creates_wal=False)]


def has_failed(facts: HostFacts) -> bool:
    """Return whether etcd has failed with its present settings, for a reason that the diagnosis cannot name or repair."""
    if facts.api.is_healthy or (facts.data and facts.data.crash):
        return False
    is_failing = bool(_recorded_failure(facts)) or is_crash_looping(facts) or _rejects_setting(facts)
    is_corrected = has_wrong_owner(facts) or facts.certificates.renewed or facts.move or facts.is_disturbed
    is_corrected = is_corrected or facts.unit.forced or facts.unit.forces
    return is_failing and not is_corrected and not check_startable(facts)


def has_crashed_again(facts: HostFacts) -> bool:
    """Return whether Requorum has started etcd, and it has crashed on data that its peers contradict."""
    return bool(facts.data and facts.data.crash and _recorded_failure(facts))


def is_exiting(facts: HostFacts) -> bool:
    """Return whether etcd has failed by exiting. One that keeps running has loaded its data."""
    return has_failed(facts) and (is_stopped(facts) or is_crash_looping(facts))


def is_crash_looping(facts: HostFacts) -> bool:
    """Return whether etcd's last runs have all failed in one way that its peers cannot have caused."""
    ending = facts.ending
    if ending is None or ending.changed or "permanently removed" in "".join(ending.errors):
        return False
    if causes_of(facts):  # A kubelet may keep no record of earlier ends.
        return ending.times > 1 or ending.is_restarted
    is_killed_early = not ending.errors and 0 < ending.seconds < _WAITING_SECONDS
    return ending.times > 1 and (not ending.has_loaded or is_killed_early)


def is_failing_now(facts: HostFacts) -> bool:
    """Return whether a crash loop is going on. Its cause may have gone if the last failure was a while ago."""
    ending = facts.ending
    return ending is not None and is_crash_looping(facts) and facts.machine.clock - ending.at < _MOMENT_SECONDS


def _rejects_setting(facts: HostFacts) -> bool:
    """Return whether etcd has failed because of a setting or a limit that it still has."""
    if (ending := facts.ending) is None or ending.changed:
        return False
    kinds = {cause.kind for cause in causes_of(facts)}
    if "open-files" in kinds and 0 < ending.open_files <= RESERVED_FILES:
        return True
    # Under a generous limit, the host may have lacked memory. A container's limit can change without a trace.
    size = facts.data.db.size if facts.data and facts.data.db and not facts.image else 0
    if "memory" in kinds and ending.times > 1 and size and 0 < ending.memory_limit <= size + _IDLE_BYTES:
        return True
    names = (name.lower().replace("_", "-") for line in ending.errors for name in _REJECTED.findall(line))
    return any(facts.has_flag(name) or name in facts.conf.settings for name in names)


def is_start_futile(facts: HostFacts, *, may_lack_quorum: bool = False) -> bool:
    """Return whether etcd would fail again. With `may_lack_quorum`, this run gives it a quorum that it has not had."""
    if facts.ending is None or not has_failed(facts):
        return False
    causes = causes_of(facts)
    is_explained = any(cause.is_confirmed and cause.kind != "timeout" for cause in causes)
    if may_lack_quorum and facts.ending.seconds >= _WAITING_SECONDS and not is_explained:
        return False
    # A trial may work only after a run has extracted an image's etcd, so such a member is started once.
    is_untested = facts.data and facts.data.trial and facts.data.trial.obstacle and not _recorded_failure(facts)
    return _rejects_setting(facts) or (is_failing_now(facts) and bool(causes or not is_untested))


def has_start_failed(facts: HostFacts) -> bool:
    """Return whether Requorum has started etcd in vain, or knows that it would be."""
    return is_start_futile(facts, may_lack_quorum=True) or (bool(_recorded_failure(facts)) and has_failed(facts))


def check_running(members: Sequence[HostFacts], hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return what the probes have found to keep `members` from serving. `hosts` includes their peers."""
    problems = []
    for facts in members:
        name = facts.name
        seen = facts.activity
        if seen is None or is_in_quorum(facts):
            continue
        if seen.state is State.BUSY:
            summary = "etcd does not serve yet. It is loading its data, defragmenting or receiving a snapshot."
            problems.append(Problem("member-busy", name, summary, "Let it finish, then rerun."))
        elif seen.state is State.STUCK_IN_IO:
            summary = (
                f"etcd is stuck in I/O on {' or '.join(seen.disks) or 'its data disk'}. A restart cannot end that."
            )
            remedy = "Make that disk respond, then rerun. If it is dead, power the host off and rerun."
            problems.append(Problem("disk-not-responding", name, summary, remedy))
    return problems + check_links({facts.name for facts in members}, hosts)


def describe_failure(facts: HostFacts) -> str:
    """Return what is known about a member that does not serve, with the last distinct errors of its service log."""
    if is_stopped(facts):
        state = "etcd is hung." if facts.hung_process else facts.unit.state_sentence
        return lines(state, describe_ending(facts) or _recorded_failure(facts))
    return lines("etcd is running but does not serve.", quote_errors(facts))


def _recorded_failure(facts: HostFacts) -> str:
    return dict(work.details).get(exit_key(facts), "") if (work := recorded_start(facts)) else ""


def recorded_start(facts: HostFacts) -> RepairWork | None:
    return next((work for work in facts.marker.repairs if work.name == START), None) if facts.marker else None


def exit_key(facts: HostFacts) -> str:
    """Return the key under which a marker records that a start has failed. Other settings or another binary change it."""
    inputs = (sorted(checksums(facts.conf).values()), facts.image or facts.machine.etcd_version)
    return f"exited {facts.name} {hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]}"


def exit_problem(facts: HostFacts, reason: str = "") -> Problem:
    """Return the problem that etcd fails, and whether its data is the cause.

    Args:
        reason: What a failed start has shown, in case the supervisor and the service log do not tell how etcd ended.
    """
    ended, data = describe_ending(facts) or reason or describe_failure(facts), facts.data
    if data and (data.crash or (data.error and not data.unread and not data.busy)):
        summary = lines(ended, f"Its data is at fault: {data.crash.message if data.crash else data.error}")
        remedy = "The member has to be replaced, or the cluster rebuilt. Rerun to see that plan."
        return Problem(EXITS, facts.name, summary, remedy)
    if facts.hung_process:  # Its last end was Requorum's own attempt to restart it.
        return replace(unknown_cause_problem([facts], has_quorum=True, may_restart=False), code=EXITS)
    finding = "Nothing shows that its data is at fault."
    if data and data.trial and data.trial.has_started:
        finding = "A copy of its data starts in a sandbox, so the cause is outside the data."
    elif data and data.trial:
        finding += f" A copy could not be tested: {data.trial.obstacle.removesuffix('.')}."
    remedy = lines(remedy_for(facts), "Then rerun this command.")
    return Problem(EXITS, facts.name, lines(ended, finding), remedy)
