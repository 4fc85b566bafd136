"""What the terminal shows of the hosts: which of them a survey is waiting for, and the members table."""

from __future__ import annotations

from requorum.etcd.alarms import describe_alarms
from requorum.hosts.diagnosis.hazards.other_process import other_processes
from requorum.hosts.diagnosis.preflight.running import is_in_quorum
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import has_restored_data
from requorum.hosts.facts.without_member import EmptiedHost, HostWithoutMember
from requorum.hosts.recovery import locks
from requorum.hosts.recovery.run import Run
from requorum.plugin.output.layout import table
from requorum.run.performance.findings import Performance
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict

SLOW_HOST_SECONDS = 1.0
_READS = {"facts": "to respond", "data": "to send its WAL and database", "ports": "to probe the unreachable members"}
_ETCD_WORDS = {"unhealthy": "does not serve", "failed": "has failed", "restarting": "keeps restarting"}
_DATA_WORDS = {"none": "gone", "no WAL": "only a database", "empty": "has no writes"}


def describe_wait(run: Run, began: float, now: float) -> list[str]:
    """Return what a survey is waiting for and for how long, one line per slow host. Times are monotonic."""
    slow = [
        f"for {name} {_READS[read.what]} ({now - read.since:.0f} s so far)"
        for name, read in run.pending_hosts().items()
        if now - read.since >= SLOW_HOST_SECONDS
    ]
    if slow:
        return slow
    if run.diagnosis is not None and run.diagnosis.settling:
        what = (
            "the members to serve"
            if run.diagnosis.reported_verdict is Verdict.DEGRADED
            else "the members to elect a leader"
        )
    elif run.changes and (busy := [name for name, facts in run.all_reached.items() if facts.lock.busy]):
        what = f"another run's change on {', '.join(busy)} to finish"
    elif run.changes and (locked := [name for names in locks.holders(run).values() for name in names]):
        what = f"another run to unlock {', '.join(locked)}"
    else:
        what = "the survey to finish"
    return [f"for {what} ({now - began:.0f} s so far)"]


def members_table(run: Run) -> str:
    """Return a table with one row per host of the inventory. A dash stands for a value that was not read."""
    return table([("host", "reachable", "etcd state", "data", "last index"), *_list_rows(run)])


def list_members(run: Run) -> list[tuple[str, str, str]]:
    """Return that table in the operator's words, with the revision in place of the index."""
    rows = [("host", "etcd", "data")]
    for name, reachable, state, data, _ in _list_rows(run):
        facts = run.reached.get(name)
        status = facts.api.status if facts else None
        if reachable != "yes":
            rows.append((name, "unreachable" if reachable == "no" else reachable, "-"))
        elif state == "unhealthy" and status is not None and not status.leader:
            rows.append((name, "has no leader", _describe_data(run, facts, data)))
        else:
            rows.append((name, _ETCD_WORDS.get(state, state), _describe_data(run, facts, data)))
    return rows


def _describe_data(run: Run, facts: HostFacts | None, state: str) -> str:
    if facts is not None and state == "no WAL" and not facts.db_only_revision:
        return "gone"  # etcd creates an empty database when it starts without data.
    if facts is None or state not in ("present", "stale", "restored", "other cluster"):
        return _DATA_WORDS.get(state, state)
    diagnosis = run.current_diagnosis
    # Data is called intact only if it was read from disk, and the plan relies on it.
    is_kept = diagnosis.acts and not diagnosis.restore and facts.name in (*diagnosis.members, *diagnosis.to_start)
    if state == "present" and is_kept and facts.data is not None:
        state = "intact"
    if facts.api.status is not None:
        return f"{state}, revision {facts.api.status.revision}"
    return f"{state}, revision {facts.data.revision}" if facts.data and facts.data.revision else state


def _list_rows(run: Run) -> list[tuple[str, str, str, str, str]]:
    rows = []
    for name, facts in run.all_hosts.items():
        if isinstance(facts, EmptiedHost):
            rows.append((name, "yes", "stopped", "none", "-"))
        elif isinstance(facts, HostWithoutMember):
            rows.append((name, "yes", "unidentified", "-", "-"))
        elif isinstance(facts, UnreachableHost):
            failure = "error" if facts.is_local else "SSH error"
            reachable = failure if facts.alive and not facts.jump else "no"
            rows.append((name, reachable, "-" if name in run.survey else "client only", "-", "-"))
        elif isinstance(facts, HostFacts):
            diagnosis = run.current_diagnosis
            is_stale = name in diagnosis.stale_members
            state, data = _etcd_state(facts), _data_state(facts, is_stale)
            if name in diagnosis.plan(Performance).too_slow:
                state = "too slow"
            is_bare = facts.on_disk is not None and facts.on_disk.is_bare_control_plane
            if name in diagnosis.other_cluster or is_bare:
                state, data = "serving" if facts.api.is_healthy else state, "other cluster"
            rows.append((name, "yes", state, data, _last_index(facts)))
        else:
            rows.append((name, "yes", "client only", "-", "-"))
    return rows


def _etcd_state(facts: HostFacts) -> str:
    status = facts.api.status
    if status is not None and status.is_learner:
        return "learner"
    if facts.api.is_healthy:
        return describe_alarms(status.errors if status else ()) or "healthy"
    if is_in_quorum(facts) or facts.serves_others:
        return "in quorum"
    if len(facts.processes) > len(other_processes(facts)):
        return "unhealthy"
    if facts.fenced:
        return "fenced"
    if facts.unit.active == "activating":
        return "restarting" if _was_seen_restarting(facts) else "not running"
    if facts.unit.runtime.runs_at_boot and facts.unit.runtime.node in ("inactive", "failed"):
        return "kubelet is down"
    return "failed" if facts.unit.active == "failed" else "stopped"


def _was_seen_restarting(facts: HostFacts) -> bool:
    """Return whether etcd's starter restarts it. A unit or a pod is also `activating` before its first start."""
    if facts.unit.sub == "auto-restart":
        return True
    ending = facts.ending
    return ending is not None and (ending.times > 1 or ending.restarts > 0)


def _data_state(facts: HostFacts, is_stale: bool) -> str:
    if facts.data is not None and facts.data.error:
        return "in use" if facts.data.busy else "unreadable"
    if not facts.has_data:
        return "no WAL" if facts.machine.has_database else "none"
    if facts.data is not None and facts.data.unwritten:
        return "empty"
    if has_restored_data(facts):
        return "restored"
    return "stale" if is_stale else "present"


def _last_index(facts: HostFacts) -> str:
    """Return the index of the last WAL entry if the WAL was read, otherwise the Raft index that etcd reports."""
    if facts.data is not None and facts.data.last is not None:
        return str(facts.data.last[1])
    return str(facts.api.status.raft_index) if facts.api.status is not None else "-"
