"""Members whose data directory was deleted, moved or replaced while etcd was running.

The disk then shows no data, or an older copy, and must not be trusted. The process may have the newest data of the
cluster in its open files, and that data is gone once the process exits.
"""

from __future__ import annotations

from collections.abc import Sequence

from requorum import invocation
from requorum.diagnosis.hazards.other_process import member_processes
from requorum.diagnosis.keep_stopped import emptied_voter_problems
from requorum.diagnosis.preflight.start_failures import lacks_usable_data, start_command
from requorum.diagnosis.verdict.unreachable import Survey, connection_problems, reached_hosts
from requorum.diagnosis.wording import RERUN, command, lines, names_of, restore_command
from requorum.facts.host import HostFacts
from requorum.facts.process import Process
from requorum.problems import Problem

PURGE_SECONDS = 30
"""etcd lists its directories at this interval to purge old files, and exits if they are missing."""

_REJOIN = lines(
    "Then replace such members one at a time, and only while all other members are healthy.",
    "For each, stop etcd, move the contents of its data directory away, and let the host rejoin:",
)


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


def find_deleted_data(survey: Survey) -> list[Problem]:
    """Return the members that do not respond and whose data exists only in open files, with the steps to save it.

    This also applies when other members have quorum: emptied hosts may have bootstrapped that cluster without the data.
    """
    reached = reached_hosts(survey)
    affected = [(f, process) for f in reached if not f.api.is_healthy and (process := process_with_detached_files(f))]
    if not affected:
        return _unread_wals(reached)
    problems = [_deleted(f, p, "This may be the newest data of the cluster.", _save_steps(f, p)) for f, p in affected]
    names = names_of(facts for facts, _ in affected)
    if healthy := names_of(f for f in reached if f.api.is_healthy):
        summary = f"The healthy members ({healthy}) may be emptied hosts that have bootstrapped a cluster of their own."
        remedy = lines(
            f"After the steps above, find out whether {healthy} have your data.",
            f"If it is all there, stop etcd on {names}. {RERUN}",
        )
        return [*problems, Problem("open-data-not-replicated", "", summary, remedy)]
    others = [f for f in reached if process_with_detached_files(f) is None]
    stopped = [
        (f.data.last or (0, 0), f) for f in others if f.data and not lacks_usable_data(f) and not f.unit.is_running
    ]
    stopped.sort(key=lambda pair: pair[0], reverse=True)
    catch_up = "After the steps above, start the other members that have data. With quorum, they get what they lack."
    remedy = lines(
        catch_up if stopped else "",
        *(f"{f.name}: {start_command(f)}" for _, f in stopped),
        *(
            f"If no quorum forms, stop etcd on {f.name}.\n{_restore_steps(f)}"
            for f, process in affected
            if not _repair_steps(f, process)
        ),
        RERUN,
    )
    summary = f"There is no quorum, so the other members may lack the data that etcd has open on {names}."
    return [
        *problems,
        *emptied_voter_problems(others),
        *connection_problems(survey),
        Problem("open-data-not-replicated", "", summary, remedy),
    ]


def check_data_directory(facts: HostFacts) -> list[Problem]:
    """Check that a healthy member still has its data directory."""
    process = process_with_detached_files(facts) if facts.api.is_healthy else None
    if process is None:
        return []
    alone = facts.api.members is not None and len(facts.api.members.voters) == 1
    replace_member = lines(_recreate_directories(facts), _REJOIN, command(invocation.command("recovery")))
    remedy = _repair_steps(facts, process) or (_self_restore_steps(facts, process) if alone else replace_member)
    return [_deleted(facts, process, "The member works now, but loses its data at its next restart.", remedy)]


def problems_before_join(anchor: HostFacts, leader: HostFacts, healthy: Sequence[HostFacts]) -> list[Problem]:
    """Check that the members that would send data to a joiner or a backup still have their data directories.

    etcd reads a snapshot from the directory. Without one it never sends anything, or it sends whatever was put there.
    """
    affected = [(f, process) for f in (leader, anchor) if (process := process_with_detached_files(f))]
    if not affected:
        return []
    facts, process = affected[0]
    successors = [
        f for f in healthy if process_with_detached_files(f) is None and f.api.status and not f.api.status.is_learner
    ]
    if repair := _repair_steps(facts, process):
        remedy = repair
    elif facts is leader and successors and anchor in (leader, *successors):
        remedy = lines(
            _recreate_directories(facts),
            f"Then make {successors[0].name} the leader:",
            command(f"ETCDCTL_API=3 etcdctl move-leader {successors[0].member_id:x}"),
            RERUN,
        )
    else:
        remedy = lines(_self_restore_steps(facts, process), RERUN)
    summary = "Without its data directory, the member cannot send its data to a joiner or a backup."
    return [Problem("data-dir-deleted", facts.name, summary, remedy)]


def find_active_writers(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return the members that do not respond but keep writing to their database.

    Without quorum etcd has nothing to write. So a quorum may exist and serve clients that were already connected.
    """
    return [
        Problem(
            "writing-but-not-responding",
            facts.name,
            "etcd keeps writing to its database, so a quorum may exist. "
            f"But a linearizable read fails ({facts.api.error or 'no response'}).",
            lines(
                "Stop nothing and force nothing.",
                f"Find out why etcdctl gets no response: check certificates, firewall and load. Fix that. {RERUN}",
            ),
        )
        for facts in reached
        if facts.data is not None and facts.data.busy
    ]


def _unread_wals(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return the members whose WAL is intact but not where the survey looked, so that they appear to have no data."""
    found = [
        (f, process, file.path.rpartition("/")[0])
        for f in reached
        for process in member_processes(f)
        for file in process.only_open[-1:]
        if not (f.api.is_healthy or file.is_hidden) and has_wal_elsewhere(f, process)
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


def _deleted(facts: HostFacts, process: Process, consequence: str, remedy: str) -> Problem:
    files = ", ".join(file.path for file in process.only_open)
    summary = (
        f"The data directory was deleted, moved or replaced while etcd (process {process.pid}) was running. "
        f"etcd has files open that are not in {_directories(facts)}: {files}. {consequence}"
    )
    return Problem("data-dir-deleted", facts.name, summary, remedy)


def _directories(facts: HostFacts) -> str:
    return " or ".join(filter(None, (facts.conf.data_dir, facts.conf.own_wal_dir)))


def _save_steps(facts: HostFacts, process: Process) -> str:
    """Return what to do at once so that nothing in the open files is lost."""
    warning = "Do not stop or restart etcd or the host. The open files are lost when the process exits."
    if repair := _repair_steps(facts, process):
        return lines(warning, repair)
    return lines(
        warning,
        _recreate_directories(facts),
        "Save the open files. `etcdctl snapshot save` cannot do this, because it reads the directory:",
        command(_copy_command(process)),
    )


def _self_restore_steps(facts: HostFacts, process: Process) -> str:
    """Return how a member gets its directory back without help from other members.

    The files of a frozen process are in the same state as after a power loss, which etcd survives.
    """
    # The files must be in place before the kill, because systemd or the kubelet restarts etcd at once.
    kill = lines(
        "Then kill the frozen process:", command(f"kill -KILL {process.pid}"), "Start etcd unless it restarts."
    )
    return lines(
        _recreate_directories(facts),
        "No other member can supply this data. Freeze etcd and save its open files:",
        command(f"kill -STOP {process.pid} && {_copy_command(process)}"),
        "Continue only if that succeeded.",
        _restore_steps(facts, kill),
    )


def _recreate_directories(facts: HostFacts) -> str:
    """Return how to make empty directories. etcd would send its peers any file that it finds at its database's path."""
    member, owner = f"{facts.conf.data_dir}/member", facts.unit.user or "root"
    clear = f"mv -T {member} {member}.found && " if facts.machine.data_has_wal else ""
    return lines(
        f"Recreate the directories at once. Without them, etcd exits within {PURGE_SECONDS} s:",
        command(f"{clear}install -d -m 700 -o {owner} {member} {member}/snap {facts.conf.wal_dir}"),
    )


def _copy_command(process: Process) -> str:
    target = f"/root/etcd-{process.pid}"
    copies = (f"cp /proc/{process.pid}/fd/{file.number} {target}/{file.name}" for file in process.only_open)
    return " && ".join((f"mkdir -p {target}", *copies))


def _restore_steps(facts: HostFacts, start: str = "Then start etcd.") -> str:
    return lines(
        f"Put the saved db into {facts.conf.data_dir}/member/snap and the saved *.wal into {facts.conf.wal_dir}.",
        f"These directories must contain nothing else. The files must belong to {facts.unit.user or 'root'}.",
        start,
        "If etcd does not run on this data, restore from the saved db:",
        restore_command(f"{facts.name}:SAVED_DB"),
    )


def _repair_steps(facts: HostFacts, process: Process) -> str:
    """Return how to get the open files back into their directories while etcd runs; empty if they were deleted."""
    files = process.only_open
    if any(file.is_deleted for file in files):
        return ""
    if any(file.is_hidden for file in files):
        return lines(
            f"While etcd keeps running, fix what is mounted at {_directories(facts)}. To see the mount, run:",
            command(f"findmnt -T {facts.conf.data_dir}"),
        )
    member, sources = f"{facts.conf.data_dir}/member", dict[str, str]()
    for file in sorted(files, key=lambda file: not file.is_database):
        directory = file.path.rpartition("/")[0]
        if file.is_database:
            sources[member] = directory.removesuffix("/snap")
        elif not directory.startswith(f"{sources.get(member)}/"):
            sources[facts.conf.wal_dir] = directory
    return lines(
        f"Move away anything that is now at {' or '.join(sources)}. Then move the data back while etcd keeps running:",
        command(" && ".join(f"mv -T {source} {target}" for target, source in sources.items())),
    )
