"""Judge members that have data and do not serve: whether a start can help, and what outside etcd prevents it.

Invariant: a failed start is no evidence against the data; only `DataDir.crash` and `DataDir.error` are. An earlier failure
prevents a start only while its cause is known to be still there.
"""

import hashlib
import re
from collections.abc import Sequence
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.etcd.config.editable import checksums
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.ending import causes_of, describe_ending, hints_of, remedy_for
from requorum.hosts.diagnosis.preflight.links import check_links
from requorum.hosts.diagnosis.preflight.requirements import check_user_access, denied_directories, new_owner_of
from requorum.hosts.diagnosis.preflight.running import is_in_quorum, quote_errors, unknown_cause_problem
from requorum.hosts.diagnosis.preflight.start_failures import check_not_masked, check_ownership, down_reasons
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.activity import Activity, State
from requorum.hosts.facts.machine.running import RESERVED_FILES
from requorum.hosts.facts.state.ending import Ending, NotStarted
from requorum.run.diagnosis import RepairWork

START = "start"
"""The name of the repair in markers."""
PERMISSIONS = "data-permissions"
EXITS = "member-exits"
LOCKED = "data-locked"

_MOMENT_SECONDS = 15
"""The survey is repeated for this long, so a failure that is still this recent has happened during the run."""
WAITING_SECONDS = 10
"""An etcd that has run for this long may have been ended only because it had no quorum."""
_IDLE_BYTES = 64 << 20
"""A memory limit that exceeds the database by less than this is tight."""
_REJECTED = re.compile(r"(?:not defined:|for flag|for|flags\b.*?) (?:--?|ETCD_)([A-Za-z][\w-]+)")
"""Matches the name of a setting that etcd rejects before it looks at anything else."""


def has_wrong_owner(facts: HostFacts) -> bool:
    """Return whether etcd's user is denied access to files or directories that can be given to it."""
    if not new_owner_of(facts):
        return False  # There is no known user to give them to.
    # A directory that has other uses keeps its owner. `check_user_access` reports it instead.
    if any(directory.is_dedicated for directory in denied_directories(facts, creates_wal=False)):
        return True
    if facts.machine.provisions.has_root_only_data:
        container_user, _ = facts.advisor.container_user(facts)
        if container_user:
            return True  # `check_ownership` misses this, because it knows only the unit's user.
    return bool(check_ownership(facts))


def is_stopped(facts: HostFacts) -> bool:
    """Return whether etcd has no process, or only one that hangs or that cannot open its data."""
    if facts.api.status is not None:
        return False
    # A process without arguments is just starting or exiting. It is usually the survey's own `etcd --version`.
    working = [process for process in facts.processes if process.has_arguments and process != facts.hung_process]
    return not working or has_wrong_owner(facts)


def is_to_start(facts: HostFacts) -> bool:
    """Return whether the run starts this member, provided that it keeps its data. A running etcd is only waited for."""
    if not facts.may_start:
        return False
    if facts.is_disturbed:
        return True  # A running copy of a member takes the connections, so waiting alone would not help.
    if facts.certificates.renewed:
        return True  # It has to load the certificates that this run renews.
    return is_stopped(facts)


def check_startable(facts: HostFacts) -> list[Problem]:
    """Return why a start would fail even after the owner and mode of the data are corrected."""
    causes = [problem for problem in down_reasons(facts) if problem.code != PERMISSIONS]
    return [*causes, *check_not_masked(facts), *check_user_access(facts, creates_wal=False)]


def has_failed(facts: HostFacts) -> bool:
    """Return whether etcd has failed with its present settings, for a reason that the diagnosis cannot name or repair."""
    if facts.api.is_healthy:
        return False
    if facts.data and facts.data.crash:
        return False  # The reason is known: it is the data.
    is_failing = bool(_recorded_failure(facts)) or is_crash_looping(facts) or _rejects_setting(facts)
    if not is_failing or _would_start_differently(facts):
        return False
    # A cause that a check can name is reported as that problem instead.
    return not check_startable(facts)


def _would_start_differently(facts: HostFacts) -> bool:
    """Return whether a possible cause is removed before the next start, so that earlier failures say nothing about it."""
    if has_wrong_owner(facts) or facts.certificates.renewed or facts.move:
        return True  # The run corrects the owner, the certificates and the address.
    if facts.is_disturbed:
        return True  # The run fences the copy, which makes even sound members fail.
    # The failures may be those of a forced start. Requorum removes its own setting, and `check_host` has the
    # operator remove any other.
    return bool(facts.unit.forced or facts.unit.forces)


def may_fail_again(facts: HostFacts) -> bool:
    """Return whether etcd's last start has failed, and nothing is known to have changed since."""
    ending = facts.ending
    if ending is None or ending.changed or ending.has_served:
        return False
    return not _would_start_differently(facts)


def has_crashed_again(facts: HostFacts) -> bool:
    """Return whether Requorum has started etcd, and it has crashed on data that its peers contradict."""
    return bool(facts.data and facts.data.crash and _recorded_failure(facts))


def is_exiting(facts: HostFacts) -> bool:
    """Return whether etcd has failed by exiting. One that keeps running has loaded its data."""
    return has_failed(facts) and (is_stopped(facts) or is_crash_looping(facts))


def is_crash_looping(facts: HostFacts) -> bool:
    """Return whether etcd's last runs have all failed in one way that its peers cannot have caused."""
    ending = facts.ending
    if ending is None:
        return False
    if ending.changed:
        return False  # The operator may have removed the cause since.
    if "permanently removed" in "".join(ending.errors):
        return False  # Its peers have made it exit. Nothing is wrong with this host.
    if causes_of(facts):
        # A kubelet may keep no record of earlier ends. With a known cause, one end and a restart are enough.
        return ending.times > 1 or ending.is_restarted
    if ending.times <= 1:
        return False
    if not ending.has_loaded:
        return True  # etcd does not talk to its peers until it has loaded its data.
    # A process that is killed so soon, without an error of its own, cannot have been waiting for a quorum.
    return not ending.errors and 0 < ending.seconds < WAITING_SECONDS


def is_failing_now(facts: HostFacts) -> bool:
    """Return whether a crash loop is going on. Its cause may have gone if the last failure was a while ago."""
    ending = facts.ending
    return ending is not None and is_crash_looping(facts) and facts.machine.clock - ending.at < _MOMENT_SECONDS


def _rejects_setting(facts: HostFacts) -> bool:
    """Return whether etcd has failed because of a setting or a limit that it still has."""
    ending = facts.ending
    if ending is None or ending.changed:
        return False
    kinds = {cause.kind for cause in causes_of(facts)}
    # etcd refuses to start under so low a limit. A higher one may have been used up by clients that have gone since.
    if "open-files" in kinds and 0 < ending.open_files <= RESERVED_FILES:
        return True
    if "memory" in kinds and _has_tight_memory_limit(facts, ending):
        return True
    if _blames_changed_setting(facts, ending):
        return True
    for line in ending.errors:
        for spelling in _REJECTED.findall(line):
            name = spelling.lower().replace("_", "-")
            if facts.has_flag(name) or name in facts.conf.settings:
                return True
    return False


def _blames_changed_setting(facts: HostFacts, ending: Ending) -> bool:
    """Return whether a setting has changed since etcd last served, and its error is about that one or about its settings."""
    if ending.has_loaded:
        return False  # etcd has accepted its settings.
    changed = facts.drift.settings
    if changed and any(cause.situation == "settings-wrong" for cause in ending.logged_causes):
        return True
    return any(setting.is_named_in(error) for setting in changed for error in ending.errors)


def _has_tight_memory_limit(facts: HostFacts, ending: Ending) -> bool:
    """Return whether the limit that has killed etcd would do so again, however long ago that was."""
    if ending.times <= 1:
        return False  # A single kill may have been a peak of load.
    if facts.image:
        return False  # A container's limit can change without a trace.
    size = facts.data.db.size if facts.data and facts.data.db else 0
    if not size:
        return False  # There is nothing to compare the limit with.
    # Under a generous limit or none, it may have been the host that lacked memory.
    return 0 < ending.memory_limit <= size + _IDLE_BYTES


def is_start_futile(facts: HostFacts, *, may_lack_quorum: bool = False) -> bool:
    """Return whether etcd would fail again. With `may_lack_quorum`, this run gives it a quorum that it has not had."""
    if facts.ending is None or not has_failed(facts):
        return False
    causes = causes_of(facts)
    # A timeout explains nothing here, because a member that waits for a quorum times out too.
    is_explained = any(cause.is_confirmed and cause.kind != "timeout" for cause in causes)
    if may_lack_quorum and facts.ending.seconds >= WAITING_SECONDS and not is_explained:
        return False  # It may have been ended only because it had no quorum.
    if _rejects_setting(facts):
        return True
    if not is_failing_now(facts):
        return False  # The cause may have gone, and only a start can show that.
    if causes or _recorded_failure(facts):
        return True
    # A trial on a copy may work only after a run has extracted an image's etcd, so such a member is started once.
    trial = facts.data.trial if facts.data else None
    return trial is None or not trial.obstacle


def has_start_failed(facts: HostFacts) -> bool:
    """Return whether Requorum has started etcd in vain, or knows that it would be."""
    return is_start_futile(facts, may_lack_quorum=True) or (bool(_recorded_failure(facts)) and has_failed(facts))


def check_running(members: Sequence[HostFacts], hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return what the probes have found to keep `members` from serving. `hosts` includes their peers."""
    problems = []
    for facts in members:
        name = facts.name
        activity = facts.activity
        if activity is None:
            continue
        if is_in_quorum(facts):
            continue  # It takes part in Raft, so it is neither loading nor stuck, however busy it looks.
        if activity.state is State.BUSY:
            summary = "etcd does not serve yet, but it is newly started, or busy with CPU or disk. It may be loading its data."
            problems.append(Problem("member-busy", name, summary, "Let it finish, then rerun."))
        elif activity.state is State.STUCK_IN_IO:
            summary = (
                f"etcd is stuck in I/O on {' or '.join(activity.disks) or 'its data disk'}. A restart cannot end that."
            )
            remedy = "Make that disk respond, then rerun."
            if not any(map(_is_stuck_in_io, (other for other in members if other.name != name))):
                remedy += " If it is dead, power the host off and rerun."  # Several disks rarely die together.
            problems.append(Problem("disk-not-responding", name, summary, remedy))
        elif activity.state is State.LOCKED_OUT:
            problems.append(_lock_problem(facts, activity))
    return problems + check_links({facts.name for facts in members}, hosts)


def _is_stuck_in_io(facts: HostFacts) -> bool:
    return facts.activity is not None and facts.activity.state is State.STUCK_IN_IO


def _lock_problem(facts: HostFacts, activity: Activity) -> Problem:
    if activity.lock_holder:
        holder = f"Process {activity.lock_holder} holds it."
        remedy = "Let that process finish, or stop it if it does not write to the database."
    else:
        holder = "This host does not show which process holds it."
        remedy = (
            f"If {' or '.join(activity.disks) or 'the disk'} is shared storage, such as NFS, make sure that no other "
            "machine runs etcd on this data. Then release the lock on the storage server. "
            "On a local disk, look for a process that has the file open."
        )
    summary = f"etcd waits for the lock on its database, {facts.conf.snap_dir}/db. {holder} A restart cannot end that."
    return Problem(LOCKED, facts.name, summary, lines(remedy, "etcd then continues by itself. Do not delete the file."))


def describe_failure(facts: HostFacts) -> str:
    """Return what is known about a member that does not serve, with the last distinct errors of its service log."""
    if is_stopped(facts):
        state = "etcd is hung." if facts.hung_process else facts.unit.state_sentence
        return lines(state, describe_ending(facts) or _recorded_failure(facts))
    return lines("etcd is running but does not serve.", quote_errors(facts))


def _recorded_failure(facts: HostFacts) -> str:
    """Return how Requorum's own start has failed with the present settings and binary; empty if it has not."""
    work = recorded_start(facts)
    return dict(work.details).get(exit_key(facts), "") if work else ""


def recorded_start(facts: HostFacts) -> RepairWork | None:
    if facts.marker is None:
        return None
    return next((work for work in facts.marker.repairs if work.name == START), None)


def exit_key(facts: HostFacts) -> str:
    """Return the key under which a marker records that a start has failed. Other settings or another binary change it."""
    inputs = (sorted(checksums(facts.conf).values()), facts.image or facts.machine.etcd_version)
    return f"exited {facts.name} {hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]}"


def _is_at_fault(data: DataDir) -> bool:
    """Return whether there is evidence against the data, which justifies replacing the member."""
    if data.crash:
        return True
    if data.unread or data.busy:
        return False  # The error says only that the data could not be fetched, or kept changing while it was read.
    return bool(data.error)


def exit_problem(facts: HostFacts, reason: str = "") -> Problem:
    """Return the problem that etcd fails, and whether its data is the cause.

    Args:
        reason: What a failed start has shown, in case the supervisor and the service log do not tell how etcd ended.
    """
    is_explained = bool(causes_of(facts) or hints_of(facts))
    if isinstance(reason, NotStarted) and not is_explained:
        facts = replace(facts, ending=None)  # It was not etcd that failed, and the reason quotes its starter.
    ended = describe_ending(facts) or reason or describe_failure(facts)
    if facts.ending and not facts.ending.errors and not is_explained:
        ended = lines(ended, reason or "The cause is not known.")
    data = facts.data
    if data and _is_at_fault(data):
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
