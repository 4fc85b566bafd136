"""Check alarms, quotas and disk space, so that the recovered cluster will accept writes.

When any member reaches its quota, etcd raises the NOSPACE alarm, and all members refuse writes until it is cleared,
even after a restart. `hosts.procedures.quota` repairs that.
"""

import re

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.wording import command, lines
from requorum.etcd.alarms import NOSPACE
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.values import UNLIMITED_QUOTA, parse_quota
from requorum.hosts.diagnosis.advice import advise_edit, advise_stop
from requorum.hosts.diagnosis.preflight.space import Use, check_space
from requorum.hosts.facts.bump import bump_stage
from requorum.hosts.facts.host import HostFacts
from requorum.remote.probes.space import SEGMENT

QUOTA = "quota-backend-bytes"
HEADROOM = 64 << 20
"""The bytes that must be free below a quota if NOSPACE was raised, or if the survivor's quota is larger."""
_NEW_WAL = Use("wal", 2 * SEGMENT, "a new WAL")
"""A running etcd has preallocated the next segment too."""
LARGE_BYTES = 100_000_000
"""From this size on, loading, sending or comparing a database takes seconds or more."""
LOAD_BYTES_PER_SECOND = 5_000_000
"""The lowest rate at which a member is assumed to receive or read a database: about half of 100 Mbit/s."""
_LARGEST_ADVISED_QUOTA = 8 << 30
_QUOTA_FLAG = re.compile(r"--?quota-backend-bytes(?:=| +)[\"']?([+-]?\d\w*)")


def nospace_remedy(conf: EtcdConfig) -> str:
    """Return how to clear the NOSPACE alarm of a cluster that has a quorum."""
    return lines(
        f"If the current keys need more room, raise {conf.locate(QUOTA)}. To free space and disarm the alarm, run:",
        command(invocation.plain("recovery")),
    )


def has_alarm(facts: HostFacts, kind: str) -> bool:
    """Return whether the member's status or its database, which is read when there is no quorum, has this alarm.

    The status alone is not enough, because etcd 3.2 and 3.3 do not list alarms in it.
    """
    status = facts.api.status
    if status is not None and any(kind in error for error in status.errors):
        return True
    if facts.data is None or facts.data.db is None:
        return False
    return any(alarm.kind == kind for alarm in facts.data.db.alarms)


def check_quota(facts: HostFacts, survivor: HostFacts) -> list[Problem]:
    """Return why the cluster forced from the survivor would refuse writes with this host as a member."""
    is_survivor = facts.name == survivor.name
    quota = configured_quota(facts)
    size = database_bytes(survivor)
    raised = has_alarm(survivor, NOSPACE)
    keeps_running = is_survivor and facts.api.is_healthy and not facts.forced
    # With too little room, a cleared alarm would return at once, and a joiner with a smaller quota would raise it for
    # the whole cluster. Otherwise a database may stay as close to its quota as it was before the outage.
    needs_headroom = raised or quota < configured_quota(survivor)
    headroom = HEADROOM if needs_headroom else 0
    if size + headroom < quota:
        return []
    if keeps_running and not raised:
        return []  # It is not restarted, and may be running with a larger quota than its files have.
    database = "The database" if is_survivor else f"The database of {survivor.name}"
    summary = f"{database} has {size} bytes, and the quota on this host is {quota}. "
    remedy = _raise_quota_advice(facts, size)
    if raised:
        summary += "The NOSPACE alarm is raised, so the recovered cluster would refuse writes."
        remedy += "\nThe recovery then clears the alarm."
    else:
        summary += "With that quota, etcd would soon raise NOSPACE, and the whole cluster would refuse writes."
        if facts.advisor.edits_settings:
            remedy += "\nOr let the recovery raise the quota on every member: rerun with --quota SIZE."
    return [Problem("quota-too-small", facts.name, summary, remedy)]


def _raise_quota_advice(facts: HostFacts, size: int) -> str:
    """Return how to set a quota for a database of this size. The run starts or restarts etcd with it."""
    if size + HEADROOM < _LARGEST_ADVISED_QUOTA:
        return advise_quota(facts, _LARGEST_ADVISED_QUOTA)
    edit = advise_quota(facts, 2 * size)
    return f"etcd recommends at most 8 GiB, so make sure that the host has the memory for more. {edit}"


def advise_quota(facts: HostFacts, quota: int) -> str:
    if has_quota_flag(facts) and not facts.has_flag(QUOTA):
        # The flag is in a variable that the unit expands. etcd would refuse to start with its own variable too.
        return f"In {facts.conf.path}, set `--{QUOTA}={quota}`."
    return advise_edit(facts, {QUOTA: str(quota)}, needs_restart=False)


def check_capacity(joiner: HostFacts, survivor: HostFacts) -> list[Problem]:
    """Return why a host cannot move its own data aside and store the survivor's next to it.

    A joining member receives the survivor's whole database file, including its free pages.
    """
    uses = [Use("data", database_bytes(survivor), f"the data of {survivor.name}"), _NEW_WAL]
    needs_backup = joiner.has_data or joiner.db_only_revision
    # With a marker, an earlier run may have made the backup. Counting it twice could keep that run from resuming.
    if needs_backup and joiner.marker is None:
        uses.append(Use("backup", joiner.machine.data_used, "the backup of its own data"))
    problems = _check_no_nested_mounts(joiner)
    return problems + check_space(joiner, [*uses, *_moved_wal(joiner)])


def check_room_for_bump(survivor: HostFacts, purpose: str = "a bumped copy of the data") -> list[Problem]:
    """Return why the survivor cannot keep a bumped copy of its data next to the old data and the backups."""
    used = survivor.machine.data_used
    backups = database_bytes(survivor)  # This is the snapshot.
    if not survivor.marker:  # Otherwise an earlier run may have backed up the data directory already.
        backups += used
    copy = 0 if bump_stage(survivor) else used + SEGMENT  # A new copy replaces a staged one.
    uses = [Use("data", copy, purpose), Use("backup", backups, "the backups")]
    problems = _check_no_nested_mounts(survivor)
    return problems + check_space(survivor, [*uses, *_moved_wal(survivor)])


def _moved_wal(facts: HostFacts) -> list[Use]:
    """Return the space that a WAL on another file system takes in the data directory, and frees, when it is moved aside."""
    size = facts.machine.provisions.wal_used
    return [Use("data", size, "the old WAL"), Use("wal", -size, "")] if size else []


def check_room_for_snapshot(facts: HostFacts, size: int, *, is_staged: bool) -> list[Problem]:
    """Return why a host cannot move its data aside and run on a snapshot of this size. `is_staged`: it has the copy."""
    problems = _check_no_nested_mounts(facts)
    if not is_staged:
        # With a marker, an earlier run may have uploaded the snapshot already.
        upload = Use("backup", 0 if facts.marker else size, "the copy of the snapshot")
        problems += check_space(facts, [Use("data", size, "the restored data"), _NEW_WAL, upload, *_moved_wal(facts)])
    quota = configured_quota(facts)
    if size >= quota:
        summary = (
            f"The snapshot has {size} bytes, and the quota on this host is {quota}. "
            "The restored cluster would refuse writes."
        )
        remedy = _raise_quota_advice(facts, size)
        problems.append(Problem("quota-too-small", facts.name, summary, remedy))
    return problems


def _check_no_nested_mounts(facts: HostFacts) -> list[Problem]:
    """Return the mounts that keep the data from being moved aside, innermost first, as they have to be unmounted."""
    return [_nested_mount(facts, path) for path in reversed(facts.machine.mounted_within)]


def _nested_mount(facts: HostFacts, path: str) -> Problem:
    conf = facts.conf
    stop = lines("Finish one host before you begin the next.", advise_stop(facts)) if facts.processes else ""
    if conf.own_wal_dir and f"{path}/".startswith(f"{conf.own_wal_dir}/"):
        reload = facts.advisor.reload_command(facts)
        # etcd creates a WAL in a sibling directory and renames that into place (wal.Create).
        return Problem(
            "wal-mount-point",
            facts.name,
            f"A file system is mounted at {path}, so etcd cannot create a new WAL there.",
            lines(
                stop,
                f"Move any WAL into a subdirectory {path}/wal. "
                f"Make etcd's user the owner of {path}, because etcd recreates that subdirectory.",
                f"Only then set {conf.locate('wal-dir')} to {path}/wal.",
                f"Then run:\n  {reload}" if reload else "",
            ),
        )
    unmount = sh(t"umount {path}")
    if _is_unrelated_mount(facts, path):
        return Problem(
            "data-nested-mount",
            facts.name,
            f"A file system without etcd data is mounted at {path}, inside the data directory. It cannot be moved aside.",
            f"Unmount it. You can mount it elsewhere, or in the same place after this host has joined.\n  {unmount}",
        )
    copy = sh(t"mkdir {path}.copy && cp -aT {path} {path}.copy")
    swap = sh(t"mv -T {path} {path}.below && mv -T {path}.copy {path}")
    alternative = (
        f"To keep using that disk instead, mount it at {conf.data_dir} with its contents in a directory `member`.\n"
    )
    return Problem(
        "data-nested-mount",
        facts.name,
        f"A file system is mounted at {path}, inside etcd's data. "
        "It cannot be moved aside, and it would hide the new data after the next boot.",
        lines(
            stop,
            "Replace the mount with a copy of its contents:\n"
            f"  {copy} && {unmount} && {swap}\n"
            f"{alternative if path.endswith('/member') else ''}"
            "Then remove its line from /etc/fstab and run:\n"
            "  systemctl daemon-reload",
        ),
    )


def _is_unrelated_mount(facts: HostFacts, path: str) -> bool:
    """Return whether a mount point is in the data directory but has none of etcd's files.

    Such mounts are used for snapshots, because a pod can write nowhere else.
    """
    data_dir = facts.conf.data_dir
    wal_dir = f"{facts.conf.wal_dir}/"
    mount = f"{path}/"
    if mount.startswith((f"{data_dir}/member/", wal_dir)):
        return False  # Unmounting it would take some of etcd's files away.
    if wal_dir.startswith(mount):
        return False  # The WAL is on it.
    return path.startswith(f"{data_dir}/")


def database_bytes(facts: HostFacts) -> int:
    """Return the size of the database that this member sends to a joining member."""
    if facts.api.status is not None:
        return facts.api.status.db_bytes
    return facts.data.db.size if facts.data is not None and facts.data.db is not None else 0


def quota_bytes(facts: HostFacts) -> int | None:
    """Return the member's quota; None if the limit is disabled."""
    quota = configured_quota(facts)
    return None if quota == UNLIMITED_QUOTA else quota


def has_large_database(facts: HostFacts) -> bool:
    return database_bytes(facts) >= LARGE_BYTES


def seconds_to_load(through: HostFacts) -> int:
    """Return how long this member may take to read its whole database, or a joining member to receive and load it."""
    return database_bytes(through) // LOAD_BYTES_PER_SECOND


def has_quota_flag(facts: HostFacts) -> bool:
    """Return whether the quota is a flag on a command line that is not among the settings that Requorum can edit."""
    return facts.conf.launch is None and bool(facts.has_flag(QUOTA) or _configured_flag(facts))


def _configured_flag(facts: HostFacts) -> str:
    """Return the value of a quota flag in ExecStart, or in a configuration variable that ExecStart expands; else empty.

    This concerns only a source that does not include etcd's command. Otherwise the flag is among the settings.
    """
    if facts.conf.launch is not None:
        return ""
    lines = (line for line in facts.conf.text.splitlines() if not line.lstrip().startswith("#"))
    match = _QUOTA_FLAG.search("\n".join((facts.unit.exec_start, *lines)))
    return match[1] if match else ""


def configured_quota(facts: HostFacts) -> int:
    """Return the quota in bytes at etcd's next start. If no file sets it, a flag of the running process counts."""
    in_files = _configured_flag(facts) or facts.conf.get(QUOTA)  # A flag overrides the variable.
    if in_files:
        return parse_quota(in_files)
    # The flag may come from a variable or a wrapper that was not read. The remedy would then ask for it forever.
    words: list[str] = []
    for process in facts.processes:
        words += process.argv
    flag = _QUOTA_FLAG.search(" ".join(words))
    return parse_quota(flag[1] if flag else "")


def running_quota(facts: HostFacts) -> int | None:
    """Return the quota that etcd was started with; None if it is stopped, or its process does not show its settings."""
    # A process that shows its data directory but no quota has the default. One that shows neither may read a YAML file.
    showing = [process for process in facts.processes if process.setting(QUOTA) or process.data_dir]
    if len(showing) != 1:
        return None
    return parse_quota(showing[0].setting(QUOTA))


def is_out_of_space(facts: HostFacts) -> bool:
    """Return whether a member has the NOSPACE alarm, or will raise it at the next write."""
    # A member that serves keeps the quota with which it started, even if its files have changed since.
    quota = running_quota(facts) if facts.api.is_healthy else configured_quota(facts)
    return has_alarm(facts, NOSPACE) or (quota is not None and database_bytes(facts) >= quota)
