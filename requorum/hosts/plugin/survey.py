"""What the terminal shows of the hosts: which of them a survey is waiting for, and the members table."""

from requorum.etcd.alarms import describe_alarms
from requorum.hosts.diagnosis.hazards.other_process import other_processes
from requorum.hosts.diagnosis.preflight.running import is_in_quorum
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import has_restored_data
from requorum.hosts.facts.without_member import EmptiedHost, HostWithoutMember
from requorum.hosts.recovery import locks
from requorum.hosts.recovery.run import Run
from requorum.run.performance.findings import Performance
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict

SLOW_HOST_SECONDS = 1.0
_READS = {"facts": "to respond", "data": "to send its WAL and database", "ports": "to probe the unreachable members"}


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


def list_members(run: Run) -> list[tuple[str, str, str]]:
    """Return a heading and one row for each host of the inventory. A dash stands for a value that was not read."""
    rows = [("host", "etcd", "data")]
    for name, facts in run.all_hosts.items():
        if isinstance(facts, EmptiedHost):
            rows.append((name, "stopped", "gone"))
        elif isinstance(facts, HostWithoutMember):
            rows.append((name, "unidentified", "-"))
        elif isinstance(facts, UnreachableHost):
            failure = "error" if facts.is_local else "SSH error"
            rows.append((name, failure if facts.alive and not facts.jump else "unreachable", "-"))
        elif isinstance(facts, HostFacts):
            rows.append(_describe_member(name, facts, run.current_diagnosis))
        else:
            rows.append((name, "client only", "-"))
    return rows


def _describe_member(name: str, facts: HostFacts, diagnosis: HostDiagnosis) -> tuple[str, str, str]:
    state = "too slow" if name in diagnosis.plan(Performance).too_slow else _etcd_state(facts)
    is_bare = facts.on_disk is not None and facts.on_disk.is_bare_control_plane
    if name in diagnosis.other_cluster or is_bare:
        return name, "serving" if facts.api.is_healthy else state, _with_revision("other cluster", facts)
    return name, state, _data_state(facts, diagnosis)


def _etcd_state(facts: HostFacts) -> str:
    status = facts.api.status
    if status is not None and status.is_learner:
        return "learner"
    if facts.api.is_healthy:
        return describe_alarms(status.errors if status else ()) or "healthy"
    if is_in_quorum(facts) or facts.serves_others:
        return "in quorum"
    if len(facts.processes) > len(other_processes(facts)):
        return "has no leader" if status is not None and not status.leader else "does not serve"
    if facts.fenced:
        return "fenced"
    if facts.unit.active == "activating":
        return "keeps restarting" if _was_seen_restarting(facts) else "not running"
    if facts.unit.runtime.runs_at_boot and facts.unit.runtime.node in ("inactive", "failed"):
        return "kubelet is down"
    return "has failed" if facts.unit.active == "failed" else "stopped"


def _was_seen_restarting(facts: HostFacts) -> bool:
    """Return whether etcd's starter restarts it. A unit or a pod is also `activating` before its first start."""
    if facts.unit.sub == "auto-restart":
        return True
    ending = facts.ending
    return ending is not None and (ending.times > 1 or ending.restarts > 0)


def _data_state(facts: HostFacts, diagnosis: HostDiagnosis) -> str:
    if facts.data is not None and facts.data.error:
        return "in use" if facts.data.busy else "unreadable"
    if not facts.has_data and diagnosis.is_planned and not facts.db_only_revision:
        return "none yet"
    if not facts.has_data:
        # etcd creates an empty database when it starts without data.
        return "only a database" if facts.machine.has_database and facts.db_only_revision else "gone"
    if facts.data is not None and facts.data.unwritten:
        return "has no writes"
    if has_restored_data(facts):
        return _with_revision("restored", facts)
    if facts.name in diagnosis.stale_members:
        return _with_revision("stale", facts)
    # Data is called intact only if it was read from disk, and the plan relies on it.
    is_kept = diagnosis.acts and not diagnosis.restore and facts.name in (*diagnosis.members, *diagnosis.to_start)
    return _with_revision("intact" if is_kept and facts.data is not None else "present", facts)


def _with_revision(state: str, facts: HostFacts) -> str:
    if facts.api.status is not None:
        return f"{state}, revision {facts.api.status.revision}"
    return f"{state}, revision {facts.data.revision}" if facts.data and facts.data.revision else state


def last_indexes(run: Run) -> dict[str, int]:
    """Return the index of each host's last WAL entry if its WAL was read, otherwise the Raft index that etcd reports."""
    indexes = {}
    for name, facts in run.reached.items():
        if facts.data is not None and facts.data.last is not None:
            indexes[name] = facts.data.last[1]
        elif facts.api.status is not None:
            indexes[name] = facts.api.status.raft_index
    return indexes
