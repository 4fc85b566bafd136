"""Members whose data directory was deleted, moved or replaced while etcd was running.

The disk then shows no data, or an older copy, and must not be trusted. The process may have the newest data of the
cluster in its open files, and that data is gone once the process exits. A recovery therefore puts those files back before
it does anything else.
"""

from collections.abc import Sequence

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import RERUN, command, lines, rerun_with
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import (
    has_deleted_files,
    has_wal_elsewhere,
    member_processes,
    process_with_detached_files,
)
from requorum.hosts.launchers.facts.process import Process


def find_v2_loss(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return the members whose v2 keys may exist only in memory, because etcd does not keep its Raft snapshots open."""
    healthy = [facts for facts in reached if facts.api.is_healthy]
    sound_clusters = {facts.cluster_id for facts in healthy if not process_with_detached_files(facts)}
    accept = flags_for(LossKind.OPEN_FILES)
    summary = "Its files were deleted while etcd was running. Older v2 keys may exist only in that process's memory."
    remedy = f"Do not stop or restart etcd. Save the v2 keys that you need with etcdctl, then {rerun_with(accept)}."
    problems = []
    for facts in reached:
        # A request that was denied does not show that there are no keys.
        if not facts.v2.has_keys and not facts.v2.denied:
            continue
        if facts.api.is_healthy and facts.cluster_id in sound_clusters:
            continue  # Another member of its quorum has the same keys on disk.
        process = process_with_detached_files(facts)
        if process and has_deleted_files(process):  # A directory that was only moved still has its snapshots.
            problems.append(Problem("data-dir-deleted", facts.name, summary, remedy, accept, Evidence.MISSING_DATA))
    return problems


def processes_to_save(reached: Sequence[HostFacts], *, accepts_loss: bool = False) -> dict[str, Process]:
    """Return, by host, the processes whose open files a recovery puts back. That ends each of them."""
    if not accepts_loss and find_v2_loss(reached):
        return {}  # The operator must first have the chance to save the v2 keys.
    healthy = [facts for facts in reached if facts.api.is_healthy]
    sound_ids = {facts.member_id for facts in healthy if not process_with_detached_files(facts)}
    to_save = {}
    for facts in reached:
        process = process_with_detached_files(facts)
        if process is None:
            continue
        if _is_mount_at_fault(facts, process):
            continue  # The files would be copied to the wrong file system. The mount has to be restored instead.
        if not _has_to_wait(facts, reached, sound_ids):
            to_save[facts.name] = process
    return to_save


def _has_to_wait(facts: HostFacts, reached: Sequence[HostFacts], sound_ids: set[int]) -> bool:
    """Return whether this is a follower that the quorum needs, which is left running until the cluster is whole again.

    `sound_ids` are the healthy members that still have their files.
    """
    listed = facts.api.members
    status = facts.api.status
    if not facts.api.is_healthy or listed is None or status is None:
        return False  # It serves nobody, and may have the only copy of its writes.
    if facts.own_marker or facts.forced_by:
        return False  # The survivor of a recovery needs its files to send its data to a backup.
    if status.leader not in sound_ids:
        return False  # A leader without its files cannot send data to a joiner, so the wait might never end.
    if len(sound_ids) >= listed.quorum:
        return False  # The quorum holds without it.
    # Once every host and every voter is healthy, there is nothing left to wait for.
    healthy = sum(host.api.is_healthy for host in reached)
    return healthy < max(len(reached), len(listed.voters))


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
    healthy = [facts for facts in reached if facts.api.is_healthy]
    if all(map(_has_two_stores, healthy)):  # No member that serves has the data at its path.
        problems += _deleted(healthy, "")
    for facts in filter(process_with_detached_files, reached):
        problems += check_can_be_ended(facts)
    return problems


def check_data_directory(facts: HostFacts) -> list[Problem]:
    """Check that a member's data is on its host and, if it is healthy, that it still has its data directory."""
    problems = facts.advisor.volume_problems(facts)
    if problems:
        return problems
    if not facts.api.is_healthy:
        return []  # `find_deleted_data` reports such a member.
    return _deleted([facts], "The member works now, but loses its data at its next restart.")


def problems_before_join(anchor: HostFacts, leader: HostFacts) -> list[Problem]:
    """Check that the members that would send data to a joiner or a backup still have their data directories.

    etcd reads a snapshot from the directory. Without one it never sends anything, or it sends whatever was put there.
    """
    # The two are often the same host, and one problem is enough to stop the run.
    return _deleted((leader, anchor), "The member cannot send its data to a joiner or a backup.")[:1]


def _unread_wals(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return the members whose WAL is intact but not where the survey looked, so that they appear to have no data."""
    problems = []
    for facts in reached:
        for process in member_processes(facts):
            if not process.only_open or not has_wal_elsewhere(facts, process):
                continue
            segment = process.only_open[-1]
            if segment.is_hidden:
                continue  # Its path does not lead to it on the host, so the advice would not work.
            directory = segment.path.rpartition("/")[0]
            summary = (
                f"etcd (process {process.pid}) writes its WAL to {directory}, but the settings specify "
                f"{facts.conf.wal_dir}. Its WAL was not read."
            )
            remedy = lines(
                "Do not stop or restart etcd.", f"Set {facts.conf.locate('wal-dir')} to {directory}. {RERUN}"
            )
            problems.append(Problem("wal-dir-differs", facts.name, summary, remedy))
    return problems


def _deleted(hosts: Sequence[HostFacts], consequence: str) -> list[Problem]:
    problems = []
    for facts in hosts:
        process = process_with_detached_files(facts)
        if process is None:
            continue
        if facts.unused_data and _has_two_stores(facts):
            problems.append(_describe_two_stores(facts, process, facts.unused_data))
            continue
        summary = (
            f"The data directory was deleted, moved or replaced while etcd (process {process.pid}) was running. "
            f"It still has {', '.join(file.path for file in process.only_open)} open. {consequence}"
        )
        remedy = lines("Do not stop or restart etcd or the host.", _remedy(facts, process))
        problems.append(Problem("data-dir-deleted", facts.name, summary, remedy))
    return problems


def _has_two_stores(facts: HostFacts) -> bool:
    """Return whether a mount has separated etcd from the data at its path, which has writes of its own."""
    process = process_with_detached_files(facts)
    if process is None or not _is_mount_at_fault(facts, process):
        return False
    return facts.unused_data is not None and not facts.unused_data.unwritten


def _describe_two_stores(facts: HostFacts, process: Process, unused: DataDir) -> Problem:
    """Return the problem of a process that uses other files than the data at its path. Undoing the mount would hide that."""
    directory = facts.conf.data_dir
    served = facts.api.status.revision if facts.api.status else None
    state = f"at revision {unused.revision}" if unused.revision else "that could not be read"
    summary = lines(
        f"etcd (process {process.pid}) does not use the data in {directory}, "
        "because a file system was mounted or unmounted there after it had started.",
        f"That directory has other data, {state}.",
        f"The files that etcd has open are at revision {served}." if served else "",
    )
    if served and served > (unused.revision or 0):
        summary += " Either may be the one that clients need."
    remedy = lines(
        "Leave the mounts as they are, and first save any key that you need from the running etcd.",
        f"To continue with the data in {directory}, stop etcd on every host that has this problem:",
        command(facts.advisor.keep_stopped_command(facts)),
        "The files that it has used stay where they are. The next plan shows how it is started again.",
    )
    return Problem("data-dir-deleted", facts.name, summary, remedy)


def _is_mount_at_fault(facts: HostFacts, process: Process) -> bool:
    return bool(facts.machine.data_hidden) or any(file.is_hidden for file in process.only_open)


def _remedy(facts: HostFacts, process: Process) -> str:
    if facts.machine.data_hidden:
        return facts.machine.data_hidden  # This names the mount, and says how to restore it.
    if _is_mount_at_fault(facts, process):
        directories = filter(None, (facts.conf.data_dir, facts.conf.own_wal_dir))
        return lines(
            "Its file system was unmounted or mounted over. Restore that mount. To see the present one, run:",
            *(command(f"findmnt -T {directory}") for directory in directories),
        )
    if check_can_be_ended(facts):
        return "Give its `start_command` and `stop_command` at once, so that a recovery can put the open files back."
    return lines("Run a recovery at once. It puts the open files back:", command(invocation.command("recovery")))
