"""Say how etcd last ended, and what could explain that. A limit is a certain cause only if the supervisor says so."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timezone

from requorum.common.wording import command, lines
from requorum.hosts.diagnosis.wording import read_only_advice
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.ending import NO_FILES, Ending


@dataclass(frozen=True, slots=True)
class Cause:
    kind: str
    """`memory`, `timeout`, `probe`, `open-files`, `access` or `read-only`."""
    summary: str
    remedy: str
    is_confirmed: bool = True


def describe_state(facts: HostFacts) -> str:
    """Return the state of etcd, and how and when it last ended."""
    if (end := facts.ending) is None:
        return facts.unit.state_sentence
    at = datetime.fromtimestamp(end.at, timezone.utc)
    often = f" It has ended like that {end.times} times in a row." if end.times > 1 else ""
    return f"{facts.unit.state_sentence} At {at:%Y-%m-%d %H:%M:%S} UTC, {_describe_end(end)}.{often}"


def describe_ending(facts: HostFacts) -> str:
    """Return how etcd ended, with its errors and their possible causes. Hosts that fail alike get the same text."""
    if (end := facts.ending) is None:
        return ""
    how = f"The last time that it ran, {_describe_end(end)}{'. It logged:' if end.errors else '.'}"
    changed = f"This has changed since: {', '.join(end.changed)}." if end.changed else ""
    return lines(how, *map(command, end.errors), *(cause.summary for cause in causes_of(facts)), changed)


def remedy_for(facts: HostFacts) -> str:
    """Return what the operator can do about the last end."""
    if facts.ending and facts.ending.result == "timeout":
        task = (
            "etcd is ready only once it has a leader and has applied its WAL. Check that it can reach the other members. "
            f"If it needs more time, raise TimeoutStartSec in {definition_of(facts)}"
        )
    elif facts.ending and facts.ending.errors:
        task = "Correct that error"
    else:
        task = "Find out what ends etcd"
    look = lines(f"{task}. This shows the service log:", command(facts.advisor.log_command(facts)))
    return lines(*(cause.remedy for cause in causes_of(facts))) or look


def causes_of(facts: HostFacts) -> list[Cause]:
    """Return the limits and permissions that could explain the last end."""
    return [*_find_limits(facts, facts.ending), *_find_denials(facts, facts.ending)] if facts.ending else []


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
    else:
        how = "failed" if end.status is None else f"exited with status {end.status}"
    is_telling = end.result not in ("", "success", "exit-code", "signal", "control")
    return f"{subject} {how}" + f" ({end.result})" * is_telling


def _find_limits(facts: HostFacts, end: Ending) -> Iterator[Cause]:
    place = definition_of(facts)
    limit = _mebibytes(end.memory_limit) or facts.unit.memory_limit
    size = _mebibytes(facts.data.db.size if facts.data and facts.data.db else 0)
    database = f", and its database has {size}" if size else ""
    if end.result == "oom-kill" or (limit and end.signal == "KILL" and end.result not in ("timeout", "control")):
        is_confirmed = end.result == "oom-kill"
        summary = f"It {'ran' if is_confirmed else 'may have run'} out of memory. "
        summary += f"Its memory limit is {limit}{database}." if limit else f"It has no limit of its own{database}."
        remedy = f"Raise the memory limit in {place}." if limit else "Free memory on the host, or add some."
        yield Cause("memory", summary, remedy, is_confirmed)
    if end.result == "timeout" and not end.has_loaded:  # Without a quorum, a member that has loaded times out too.
        summary = f"Its start timeout is {end.start_timeout}{database}."
        yield Cause("timeout", summary, f"Raise TimeoutStartSec in {place}.")
    # On SIGTERM, the first process of a container exits with 2 while etcd is loading.
    could_be_killed = not (end.errors or end.has_loaded or end.result) and (end.signal or end.status in (0, 2))
    probe, seconds = facts.unit.first_probe
    if could_be_killed and 0 < seconds <= end.seconds:
        summary = f"The kubelet may have killed it: its {probe} probe can do that after {seconds} s{database}."
        yield Cause("probe", summary, f"Raise the failureThreshold of that probe in {place}.", is_confirmed=False)
    if any(re.search(NO_FILES, error) for error in end.errors):
        is_units = end.open_files and not facts.image
        summary = f"It may open {end.open_files} files." if is_units else "It could not open any more files."
        yield Cause("open-files", summary, f"Raise the limit on open files (LimitNOFILE or ulimit) in {place}.")


def _find_denials(facts: HostFacts, end: Ending) -> Iterator[Cause]:
    if end.denied:
        user = facts.advisor.owner(facts)
        summary = f"{f'The user {user}' if user else 'It'} was denied access to {' and '.join(end.denied[::-1])}."
        yield Cause("access", summary, "Give etcd's user access with chown or chmod. If it has access, check SELinux.")
    is_data_affected = not {facts.conf.data_dir, facts.conf.wal_dir}.isdisjoint(facts.machine.unwritable)
    for mount in facts.machine.read_only if is_data_affected else ():
        yield Cause("read-only", f"The file system at {mount} is read-only.", read_only_advice([mount]))


def _mebibytes(size: int) -> str:
    return f"{max(1, round(size / 2**20))} MiB" if size else ""
