"""Members whose data directory was deleted, moved or replaced while etcd was running.

The disk then shows no data, or an older copy, and must not be trusted. The process may have the newest data of the
cluster in its open files, and that data is gone once the process exits. A recovery therefore puts those files back before
it does anything else.
"""

from __future__ import annotations

from collections.abc import Sequence

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import RERUN, command, lines, rerun_with
from requorum.hosts.diagnosis.hazards.other_process import member_processes
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.process import Process


def process_with_detached_files(facts: HostFacts) -> Process | None:
    """Return the member's etcd process if it has files open that are not in its directories; otherwise None.

    Two other causes are reported separately: a WAL that is configured to be elsewhere (`has_wal_elsewhere`), and a
    container whose data directory has a different path on the host (`Machine.bound`).
    """
    for process in member_processes(facts):
        elsewhere, bound = has_wal_elsewhere(facts, process), facts.machine.bound
        if any(file.is_deleted or not (bound or (elsewhere and not file.is_database)) for file in process.only_open):
            return process
    return None


def has_wal_elsewhere(facts: HostFacts, process: Process) -> bool:
    """Return whether a process was started with another WAL directory than the settings have now."""
    is_shown = process.has_arguments and not process.config_file
    return is_shown and process.setting("wal-dir") != facts.conf.get("wal-dir")


def find_v2_loss(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return the members whose v2 keys may exist only in memory, because etcd does not keep its Raft snapshots open."""
    sound = {f.cluster_id for f in reached if f.api.is_healthy and not process_with_detached_files(f)}
    accept = flags_for(LossKind.OPEN_FILES)
    summary = "Its files were deleted while etcd was running. Older v2 keys may exist only in that process's memory."
    remedy = f"Do not stop or restart etcd. Save the v2 keys that you need with etcdctl, then {rerun_with(accept)}."
    return [
        Problem("data-dir-deleted", facts.name, summary, remedy, accept, Evidence.MISSING_DATA)
        for facts in reached
        if (facts.v2.has_keys or facts.v2.denied) and not (facts.api.is_healthy and facts.cluster_id in sound)
        if (process := process_with_detached_files(facts)) and any(file.is_deleted for file in process.only_open)
    ]


def processes_to_save(reached: Sequence[HostFacts], *, accepts_loss: bool = False) -> dict[str, Process]:
    """Return, by host, the processes whose open files a recovery puts back. That ends each of them.

    A follower that the quorum needs is left until the cluster is whole again. It sends its data to nobody.
    """
    if not accepts_loss and find_v2_loss(reached):
        return {}
    affected = {f.name: process for f in reached if (process := process_with_detached_files(f))}
    healthy = [f for f in reached if f.api.is_healthy]
    sound = {f.member_id for f in healthy if f.name not in affected}

    def has_to_wait(facts: HostFacts) -> bool:
        listed, status = facts.api.members, facts.api.status
        if not (facts.api.is_healthy and listed and status) or facts.own_marker or facts.forced_by:
            return False
        is_whole = len(healthy) >= max(len(reached), len(listed.voters))
        return status.leader in sound and len(sound) < listed.quorum and not is_whole

    return {
        f.name: affected[f.name]
        for f in reached
        if f.name in affected and not _is_mount_at_fault(f, affected[f.name]) and not has_to_wait(f)
    }


def check_can_be_ended(facts: HostFacts) -> list[Problem]:
    """Check that the member's container outlasts its process. Putting data back ends that process."""
    return [
        problem for problem in facts.advisor.restart_obstacles(facts) if problem.code == "container-removed-on-stop"
    ]


def find_deleted_data(survey: Survey) -> list[Problem]:
    """Return the members that do not respond and whose data exists only in open files, and what prevents a rescue.

    This also applies when other members have quorum: emptied hosts may have bootstrapped that cluster without the data.
    """
    reached = reached_hosts(survey)
    down = [facts for facts in reached if not facts.api.is_healthy]
    problems = _deleted(down, "This may be the newest data of the cluster.") or _unread_wals(down)
    for facts in filter(process_with_detached_files, reached):
        problems += check_can_be_ended(facts)
    return problems


def check_data_directory(facts: HostFacts) -> list[Problem]:
    """Check that a member's data is on its host and, if it is healthy, that it still has its data directory."""
    consequence = "The member works now, but loses its data at its next restart."
    return facts.advisor.volume_problems(facts) or (_deleted([facts], consequence) if facts.api.is_healthy else [])


def problems_before_join(anchor: HostFacts, leader: HostFacts) -> list[Problem]:
    """Check that the members that would send data to a joiner or a backup still have their data directories.

    etcd reads a snapshot from the directory. Without one it never sends anything, or it sends whatever was put there.
    """
    return _deleted((leader, anchor), "The member cannot send its data to a joiner or a backup.")[:1]


def _unread_wals(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return the members whose WAL is intact but not where the survey looked, so that they appear to have no data."""
    found = [
        (f, process, file.path.rpartition("/")[0])
        for f in reached
        for process in member_processes(f)
        for file in process.only_open[-1:]
        if not file.is_hidden and has_wal_elsewhere(f, process)
    ]
    return [
        Problem(
            "wal-dir-differs",
            f.name,
            f"etcd (process {process.pid}) writes its WAL to {directory}, but the settings specify "
            f"{f.conf.wal_dir}. Its WAL was not read.",
            lines("Do not stop or restart etcd.", f"Set {f.conf.locate('wal-dir')} to {directory}. {RERUN}"),
        )
        for f, process, directory in found
    ]


def _deleted(hosts: Sequence[HostFacts], consequence: str) -> list[Problem]:
    return [
        Problem(
            "data-dir-deleted",
            facts.name,
            f"The data directory was deleted, moved or replaced while etcd (process {process.pid}) was running. "
            f"It still has {', '.join(file.path for file in process.only_open)} open. {consequence}",
            lines("Do not stop or restart etcd or the host.", _remedy(facts, process)),
        )
        for facts in hosts
        if (process := process_with_detached_files(facts))
    ]


def _is_mount_at_fault(facts: HostFacts, process: Process) -> bool:
    return bool(facts.machine.data_hidden) or any(file.is_hidden for file in process.only_open)


def _remedy(facts: HostFacts, process: Process) -> str:
    if not _is_mount_at_fault(facts, process):
        if check_can_be_ended(facts):
            return (
                "Give its `start_command` and `stop_command` at once, so that a recovery can put the open files back."
            )
        return lines("Run a recovery at once. It puts the open files back:", command(invocation.command("recovery")))
    directories = filter(None, (facts.conf.data_dir, facts.conf.own_wal_dir))
    return facts.machine.data_hidden or lines(
        "Its file system was unmounted or mounted over. Restore that mount. To see the present one, run:",
        *(command(f"findmnt -T {directory}") for directory in directories),
    )
