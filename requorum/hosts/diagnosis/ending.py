"""Say how etcd last ended, and what could explain that. A limit is a certain cause only if the supervisor says so."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from requorum.common.wording import command, lines
from requorum.hosts.diagnosis.drift import advise_undo
from requorum.hosts.diagnosis.wording import read_only_advice
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.ending import NO_FILES, RECENT_SECONDS, Ending
from requorum.offline.logs.causes import LoggedCause, find_logged_causes


@dataclass(frozen=True, slots=True)
class Cause:
    kind: str
    """`memory`, `timeout`, `probe`, `open-files`, `access`, `read-only` or, if only the log shows it, `logged`."""
    summary: str
    remedy: str
    is_confirmed: bool = True


def describe_state(facts: HostFacts) -> str:
    """Return the state of etcd, and how and when it last ended."""
    end = facts.ending
    if end is None:
        return facts.unit.state_sentence
    at = datetime.fromtimestamp(end.at, UTC)
    often = f" It has ended like that {end.times} times in a row." if end.times > 1 else ""
    return f"{facts.unit.state_sentence} At {at:%Y-%m-%d %H:%M:%S} UTC, {_describe_end(end)}.{often}"


def describe_ending(facts: HostFacts) -> str:
    """Return how etcd ended, with its errors and their possible causes. Hosts that fail alike get the same text."""
    end = facts.ending
    if end is None:
        return ""
    how = f"The last time that it ran, {_describe_end(end)}{'. It logged:' if end.errors else '.'}"
    changed = f"This has changed since that run: {', '.join(end.changed)}." if end.changed else ""
    causes = [*hints_of(facts), *causes_of(facts)]
    return lines(how, *map(command, end.errors), *(cause.summary for cause in causes), changed)


def remedy_for(facts: HostFacts) -> str:
    """Return what the operator can do about the last end."""
    hints = hints_of(facts)
    if causes := causes_of(facts):
        needs_edit = any(cause.kind in ("memory", "timeout", "open-files") for cause in causes)
        return lines(*(cause.remedy for cause in (*hints, *causes)), _advise_reload(facts) if needs_edit else "")
    if undo := advise_undo(facts):
        return lines(
            undo, "If that is not the cause, this shows the service log:", command(facts.advisor.log_command(facts))
        )
    if hints:
        task = lines(*(hint.remedy for hint in hints)).removesuffix(".")
    elif facts.ending and facts.ending.result == "timeout":
        task = (
            "etcd is ready only once it has a leader and has applied its WAL. Check that it can reach the other members. "
            f"If it needs more time, raise TimeoutStartSec in {definition_of(facts)}"
        )
    elif facts.ending and facts.ending.errors:
        task = "Correct that error"
    else:
        task = "Correct what keeps etcd from running"
    reload = _advise_reload(facts) if facts.advisor.keeps_old_settings else ""
    return lines(f"{task}. This shows the service log:", command(facts.advisor.log_command(facts)), reload)


def _advise_reload(facts: HostFacts) -> str:
    if facts.advisor.volume_problems(facts):
        return ""  # The command may replace the container, which has the data.
    reload = facts.advisor.reload_command(facts)
    return lines("After an edit of etcd's definition, run:", command(reload)) if reload else ""


def causes_of(facts: HostFacts) -> list[Cause]:
    """Return the limits and permissions that could explain the last end."""
    end = facts.ending
    if end is None:
        return []
    return [
        *_check_memory(facts, end),
        *_check_start_timeout(facts, end),
        *_check_probe(facts, end),
        *_check_open_files(facts, end),
        *_find_denials(facts, end),
    ]


def hints_of(facts: HostFacts) -> list[Cause]:
    """Return what only the log says about the last end. Unlike `causes_of`, this never prevents a start."""
    end = facts.ending
    if end is None:
        return []
    # The host has shown the cause more precisely. A timeout, however, does not say what etcd was waiting for.
    if any(cause.is_confirmed and cause.kind != "timeout" for cause in causes_of(facts)):
        return []
    logged = end.logged_causes
    if not end.changed:
        # The host has not confirmed a denial. That happens if a container has other paths, or if the path is missing.
        logged += tuple(cause for cause in find_logged_causes(end.errors) if cause.situation == "no-access")
    return [*explain_logged(facts, logged, end.errors), *_check_repeated_stops(facts, end)]


def is_stopped_repeatedly(end: Ending) -> bool:
    """Return whether something seems to keep stopping an etcd that has not failed."""
    if not end.was_told_to_stop or end.result in ("timeout", "control"):
        return False
    # One stop, or one after a long run, was probably meant.
    return max(end.times, end.restarts) >= 2 and end.seconds < RECENT_SECONDS


def explain_logged(facts: HostFacts, logged: Sequence[LoggedCause], quoted: Sequence[str]) -> list[Cause]:
    """Return the causes in a log with their remedies. Each has its line, unless that is `quoted` already."""
    causes = []
    for cause in logged:
        causes.append(Cause("logged", cause.describe(quoted), cause.advise(definition_of(facts)), is_confirmed=False))
    return causes


def definition_of(facts: HostFacts) -> str:
    """Return where etcd's limits and environment are set."""
    return facts.unit.runtime.manifest or f"etcd's definition (`{facts.advisor.definition_command(facts)}`)"


def _describe_end(end: Ending) -> str:
    subject = "a command that its unit runs before or after etcd" if end.result == "control" else "etcd"
    if end.result == "timeout":
        stopped = "systemd stopped etcd because it was not ready in time"
        if not end.has_loaded:
            return stopped
        limit = f" (its start timeout is {end.start_timeout})" if end.start_timeout else ""
        return f"{stopped} after loading its data{limit}"
    if end.signal:
        how = f"was killed by {'signal ' if end.signal.isdecimal() else 'SIG'}{end.signal}"
    elif end.status is None:
        how = "failed"
    else:
        how = f"exited with status {end.status}"
    if end.result in ("", "success", "exit-code", "signal", "control"):  # These results add nothing to the sentence.
        return f"{subject} {how}"
    return f"{subject} {how} ({end.result})"


def _check_memory(facts: HostFacts, end: Ending) -> Iterator[Cause]:
    limit = _mebibytes(end.memory_limit) or facts.unit.memory_limit
    is_confirmed = end.result == "oom-kill"
    # The kernel enforces a limit with SIGKILL. After a timeout or another command's failure, that signal shows nothing.
    is_kill_unexplained = end.signal == "KILL" and end.result not in ("timeout", "control")
    if is_confirmed:
        summary = "It ran out of memory."
    elif limit and is_kill_unexplained:
        summary = "It may have run out of memory."
    else:
        return
    if limit:
        summary += f" Its memory limit is {limit}{_database_clause(facts)}."
        remedy = f"Raise the memory limit in {definition_of(facts)}."
    else:
        summary += f" It has no limit of its own{_database_clause(facts)}."
        remedy = "Free memory on the host, or add some."
    yield Cause("memory", summary, remedy, is_confirmed)


def _check_start_timeout(facts: HostFacts, end: Ending) -> Iterator[Cause]:
    if end.result == "timeout" and not end.has_loaded:  # Without a quorum, a member that has loaded times out too.
        summary = f"Its start timeout is {end.start_timeout}{_database_clause(facts)}."
        yield Cause("timeout", summary, f"Raise TimeoutStartSec in {definition_of(facts)}.")


def _check_probe(facts: HostFacts, end: Ending) -> Iterator[Cause]:
    """Yield the kubelet's probe if it may have killed etcd while that was loading its data."""
    if end.errors or end.result:
        return  # etcd or its supervisor has given another reason.
    if end.has_loaded:
        return  # More time to load would not have helped.
    # On SIGTERM, the first process of a container exits with 2 while etcd is loading.
    could_be_killed = end.signal or end.status in (0, 2)
    probe, seconds = facts.unit.first_probe
    if could_be_killed and 0 < seconds <= end.seconds:
        database = _database_clause(facts)
        summary = f"The kubelet may have killed it: its {probe} probe can do that after {seconds} s{database}."
        remedy = f"Raise the failureThreshold of that probe in {definition_of(facts)}."
        yield Cause("probe", summary, remedy, is_confirmed=False)


def _check_repeated_stops(facts: HostFacts, end: Ending) -> Iterator[Cause]:
    """Yield what may be stopping an etcd that has not failed."""
    if not is_stopped_repeatedly(end):
        return
    summary = "It did not fail, but was stopped with SIGTERM soon after its start."
    remedy = "Find what sends that signal, such as a watchdog, a timer or configuration management."
    if end.restarts:
        summary += (
            " The kubelet has restarted it repeatedly, as it does if a probe fails or the pod's sandbox has ended."
        )
        remedy = (
            "Check that the kubelet (cgroupDriver) and the container runtime (SystemdCgroup in containerd) use the same "
            f"cgroup driver. If they do, check the probes in {definition_of(facts)}."
        )
    yield Cause("logged", summary, remedy, is_confirmed=False)


def _check_open_files(facts: HostFacts, end: Ending) -> Iterator[Cause]:
    if not any(re.search(NO_FILES, error) for error in end.errors):
        return
    if end.open_files and not facts.image:  # The number is the unit's limit, which a container does not inherit.
        summary = f"It may open {end.open_files} files."
    else:
        summary = "It could not open any more files."
    remedy = f"Raise the limit on open files (LimitNOFILE or ulimit) in {definition_of(facts)}."
    yield Cause("open-files", summary, remedy)


def _database_clause(facts: HostFacts) -> str:
    """Return a clause with the size of the database, by which the operator can judge a limit; empty if it is unknown."""
    if facts.data and facts.data.db and facts.data.db.size:
        return f", and its database has {_mebibytes(facts.data.db.size)}"
    return ""


def _find_denials(facts: HostFacts, end: Ending) -> Iterator[Cause]:
    if end.denied:
        user = facts.advisor.owner(facts)
        subject = f"The user {user}" if user else "It"
        summary = f"{subject} was denied access to {' and '.join(reversed(end.denied))}."
        yield Cause("access", summary, "Give etcd's user access with chown or chmod. If it has access, check SELinux.")
    if {facts.conf.data_dir, facts.conf.wal_dir}.isdisjoint(facts.machine.unwritable):
        return  # A read-only file system explains nothing while etcd can write its data.
    for mount in facts.machine.read_only:
        yield Cause("read-only", f"The file system at {mount} is read-only.", read_only_advice([mount]))


def _mebibytes(size: int) -> str:
    return f"{max(1, round(size / 2**20))} MiB" if size else ""
