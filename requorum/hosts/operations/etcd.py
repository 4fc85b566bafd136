"""Stop, start and force one etcd member, and change its settings, WAL and data directory."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from requorum.common.parsing.backup_names import ASIDE_PREFIX, BACKUP_PREFIX
from requorum.etcd.alarms import NOSPACE
from requorum.etcd.api.responses import Member
from requorum.etcd.config.editable import without_discovery
from requorum.etcd.config.model import ConfigError
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.replayed import ExpectedState
from requorum.etcd.storage.wal.log import Log
from requorum.etcd.storage.wal.segment import state_record
from requorum.etcd.versions import Capabilities, capabilities
from requorum.hosts.changes.data_dir import CreateDataDir, GiveDirectory, MoveAside, MoveBack
from requorum.hosts.changes.membership import DisarmNoSpace
from requorum.hosts.changes.put_back import PutBackCopy, PutBackOpenFiles
from requorum.hosts.changes.service import DisableEtcd, StallRestart, Start
from requorum.hosts.changes.settings import EditSettings, ReloadSettings
from requorum.hosts.changes.wal import Append, CommitWal, RestoreWal, VerifyOnCopy
from requorum.hosts.diagnosis.preflight.capacity import has_alarm, seconds_to_load
from requorum.hosts.diagnosis.preflight.requirements import denied_directories, new_owner_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.system import COPY_PREFIX
from requorum.hosts.launchers.facts.process import Process
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.runtimes.registry import runtime_of
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError


def stop(facts: HostFacts) -> list[Change]:
    """Stop etcd cleanly, so that it writes its commit index."""
    return list(runtime_of(facts).stop(facts))


def stop_failing_pod(facts: HostFacts) -> list[Change]:
    """Stop a joiner that does not serve, if it must not start while it is prepared. Its next start has no back-off then."""
    must_be_stopped = facts.advisor.restarts_on_edit or not facts.advisor.edits_settings
    return stop(facts) if must_be_stopped and not facts.api.is_healthy else []


def start_without_quorum(facts: HostFacts) -> list[Change]:
    """Start etcd and wait only for its process. Without quorum it never becomes ready."""
    return runtime_of(facts).run(facts)


def commit_wal(
    facts: HostFacts, data: DataDir, paths: BackupPaths, *, whole: bool, proof: ExpectedState | None = None
) -> list[Change]:
    """Raise the commit index on disk, unless it is high enough already.

    A forced start truncates the WAL at that index, which lags behind what the member has acknowledged. The host is fenced
    first: this may commit entries that no peer has, so a reboot must not bring it back to its old peers.
    See docs/design/wal.md, etcd issue 14009 and etcd PR 20055.

    Args:
        facts: The stopped survivor.
        data: Its data directory, as just read.
        paths: The recovery's backup locations.
        whole: Also commit the uncommitted entries (`keep_tail: true`), which may include acknowledged writes. This is
            tried on a copy first. If false, commit only the entries that the database has applied: members that join
            later would otherwise lack them.
        proof: The state that the copy must reach. None under `--plan`, where etcd is still running.

    Raises:
        MissingFactError: The data cannot be read.
    """
    if data.error or data.log is None:
        raise MissingFactError(facts.name, "a readable WAL and database", data.error)
    log, conf = data.log, facts.conf
    commit = data.last_keepable_index if whole else data.last_committed
    if commit <= log.commit:
        return []
    append = commit_record(log, commit, proof.sha256 if proof else "")
    commit_change = CommitWal(
        facts.name, conf.wal_dir, append, f"{conf.data_dir}/{aside_directory(paths.recovery)}/wal"
    )
    changes = [*keep_from_peers(facts), commit_change]
    if not whole:
        return changes
    prediction = proof.prediction if proof else None
    scratch, version = str(paths.sandbox), facts.machine.etcd_version
    load = seconds_to_load(facts)
    return [VerifyOnCopy(facts.name, conf.data_dir, conf.wal_dir, append, scratch, version, prediction, load), *changes]


def commit_record(log: Log, commit: int, sha256: str = "") -> Append:
    """Return the hard state that sets a WAL's commit index. `sha256` is that of `Append`."""
    # A forced start appends its entries in the hard state's term. That term is too old if a power loss tore off the hard
    # state after the first entry of a new term.
    term, vote = (log.term, log.vote) if log.term >= log.last_term else (log.last_term, 0)
    record = state_record(term, vote, commit, log.end.crc)
    return Append(log.end.segment, log.end.offset, log.end.size, sha256, record)


def keep_from_peers(facts: HostFacts) -> list[Change]:
    """Fence a stopped survivor before its WAL is edited, so that a reboot does not bring it back to its old peers."""
    return runtime_of(facts).fence(facts)


def force_new_cluster(facts: HostFacts, loading: int = 0, *, leads_joins: bool = False) -> list[Change]:
    """Start etcd with `--force-new-cluster`: it keeps its data and drops the other members.

    The flag applies to this start only, and a fence lies beneath it. A host that loses power before the election has the
    removals in its WAL, and must not meet its old peers with them. The start command lifts both once etcd is serving.
    `loading` is the time in seconds that loading the database may take (`capacity.seconds_to_load`). Without
    `leads_joins`, the process may get timers that are safe only as long as it is the only member.
    """
    runtime = runtime_of(facts)
    return [*runtime.fence(facts), *runtime.force(facts, leads_joins=leads_joins), *runtime.start(facts, loading)]


def clear_leftover_force(facts: HostFacts) -> list[Change]:
    """Remove a `--force-new-cluster` that an earlier run left configured, if there is one."""
    return clear_start_path(facts) if facts.unit.forced else []


def clear_force_and_fence(facts: HostFacts) -> list[Change]:
    """Remove any leftover `--force-new-cluster` or fence, so that a healthy member's next start is a normal one."""
    return [*clear_leftover_force(facts), *(runtime_of(facts).unfence(facts) if facts.unit.fenced else [])]


def leave_running_without_force(facts: HostFacts) -> list[Change]:
    """Remove `--force-new-cluster` from every start path and lift the fence. The running process is not affected."""
    runtime = runtime_of(facts)
    return [*runtime.unforce(facts), *runtime.unfence(facts)]


def restart_if_forced(facts: HostFacts, loading: int = 0) -> list[Change]:
    """Restart etcd if it runs with `--force-new-cluster`, and start it if it is stopped.

    A leader hands its role to another voter when it gets SIGTERM.
    """
    runtime = runtime_of(facts)
    return [*(runtime.stop(facts) if facts.forced else []), *runtime.start(facts, loading)]


def restart_without_force(facts: HostFacts, loading: int = 0) -> list[Change]:
    """Remove `--force-new-cluster` from every start path, and restart etcd if it runs with the flag."""
    return [*leave_running_without_force(facts), *restart_if_forced(facts, loading)]


def disarm_nospace(facts: HostFacts) -> list[Change]:
    """Disarm the NOSPACE alarm, if the survivor's database had reached its quota before quorum was lost."""
    return [DisarmNoSpace(facts.name)] if has_alarm(facts, NOSPACE) else []


def clear_start_path(facts: HostFacts) -> list[Change]:
    """Make sure that the next start of etcd does not use `--force-new-cluster`."""
    return runtime_of(facts).unforce(facts)


def list_only_itself(facts: HostFacts) -> list[Change]:
    """Set `initial-cluster` to this member alone, and `initial-cluster-state` to `existing`.

    etcd ignores both while it has data. They matter if it starts without, for example when a disk is not mounted after a
    reboot. With `new` it would bootstrap an empty cluster that clients then write to. With `existing` it exits.
    """
    return set_initial_cluster(facts, [_itself(facts)], "existing")


def list_members(facts: HostFacts, through: HostFacts, hosts: Iterable[HostFacts] = ()) -> list[Change]:
    """Set `initial-cluster` to the member list of `through`. Raises MissingFactError if that list is unknown.

    The members on `hosts` get their configured names, which the list has only after their next start.
    """
    names = {frozenset(host.conf.peer_urls): host.conf.name for host in hosts}
    members = [replace(member, name=names.get(frozenset(member.peer_urls), member.name)) for member in through.members]
    return set_initial_cluster(facts, members, None)


def list_members_for_joiner(facts: HostFacts, through: HostFacts) -> list[Change]:
    """Set `initial-cluster` to the member list of `through` plus this host, and `initial-cluster-state` to `existing`.

    A joiner whose settings stay as they are gets its first WAL instead. Raises MissingFactError if that list is unknown.
    """
    edits = set_initial_cluster(facts, [*through.members, _itself(facts)], "existing")
    return [*edits, *runtime_of(facts).prepare_join(facts, through)]


def _itself(facts: HostFacts) -> Member:
    return Member(0, facts.conf.name, facts.conf.peer_urls, (), False)


def _unique_names(facts: HostFacts, members: Iterable[Member]) -> dict[str, str]:
    """Return a name for each peer URL. etcd takes all entries of `initial-cluster` with one name for one member.

    It finds itself by its configured name and the others by their URLs, so another member's name can get a suffix.
    """
    names, own = dict[str, str](), facts.conf.name
    for member in members:
        name = member.name
        if not name or set(member.peer_urls) & set(facts.conf.peer_urls):
            name = own
        elif name in (own, *names.values()):
            name = f"{name}-{member.hex_id}"
        names |= dict.fromkeys(member.peer_urls, name)
    return names


def set_initial_cluster(facts: HostFacts, members: Iterable[Member], state: str | None) -> list[Change]:
    """Edit the settings, keeping the file's order of members. A member without a name has not started yet: it is this one.

    Raises MissingFactError if a member's name cannot be written to the file.
    """
    if not facts.advisor.edits_settings:
        return []
    wanted = _unique_names(facts, members)
    order = [url for _, url in facts.conf.initial_cluster if url in wanted]
    order += [url for url in wanted if url not in order]
    values = {"initial-cluster": ",".join(f"{wanted[url]}={url}" for url in order)}
    if state is not None:
        values["initial-cluster-state"] = state
    return change_settings(facts, without_discovery(facts.conf) | values)


def change_settings(facts: HostFacts, values: Mapping[str, str]) -> list[Change]:
    """Change each setting in the file where it is written, and reload systemd if that is a unit file or a drop-in.

    The reload is returned even if the files have the values already: an earlier run may have been killed before it.
    Raises MissingFactError if a value cannot be written.
    """
    conf = facts.conf
    try:
        is_set = all(conf.get(setting) == value for setting, value in values.items())
        edits = {} if is_set else conf.edits(values)
    except ConfigError as error:
        raise MissingFactError(facts.name, "settings that can be edited", str(error)) from None
    changes: list[Change] = [
        EditSettings(facts.name, path, text, before=conf.texts.get(path)) for path, text in edits.items()
    ]
    paths = [*edits, *(conf.settings[setting].path for setting in values if setting in conf.settings)]
    if any(map(conf.source.needs_reload, paths)):
        changes.append(ReloadSettings(facts.name, facts.unit.runtime.unit))
    return changes


def start_joiner(facts: HostFacts, through: HostFacts, *, is_learner: bool = False) -> list[Change]:
    """Enable and start etcd. It is not ready until it has received the database of `through`, so the timeout allows for that.

    A learner is restarted if it stalls (see `StallRestart`). A database that arrives within a few seconds loads quickly too.
    """
    runtime = runtime_of(facts)
    starts = runtime.start(facts, seconds_to_load(through))
    starts = [
        replace(change, receives_in=facts.conf.snap_dir) if isinstance(change, Start) else change for change in starts
    ]
    if is_learner and _joiner_capabilities(facts, through).restarts_on_received_snapshot:
        if_stalled = StallRestart(facts.conf.snap_dir, tuple(runtime.stop(replace(facts, activity=None))))
        starts = [
            replace(change, if_stalled=if_stalled) if isinstance(change, Start) and change.restarts_quickly else change
            for change in starts
        ]
    return [*runtime.start_at_boot(facts), *starts]


def _joiner_capabilities(facts: HostFacts, through: HostFacts) -> Capabilities:
    return capabilities(facts.machine.etcd_version or through.machine.etcd_version)


def restart(facts: HostFacts, loading: int = 0) -> list[Change]:
    """Stop etcd, start it and wait until it serves, allowing `loading` extra seconds."""
    return [*stop(facts), *runtime_of(facts).start(facts, loading)]


def load_received_auth(facts: HostFacts, through: HostFacts) -> list[Change]:
    """Restart a member that has joined a cluster with authentication, if its version needs that.

    Such a member otherwise rejects every token that it issues. As the leader, it would not expire any lease.
    """
    return [] if _joiner_capabilities(facts, through).loads_received_auth else restart(facts, seconds_to_load(through))


def enable_at_boot(facts: HostFacts) -> list[Change]:
    """Enable the unit of a running member if it is `disabled`.

    Other states are left alone. A `static` or `linked` unit may have nothing to enable, and be started by something else.
    """
    unit = facts.unit
    return runtime_of(facts).start_at_boot(facts) if unit.file_state == "disabled" and unit.runtime.runs_at_boot else []


def restore_boot_state(facts: HostFacts) -> list[Change]:
    """Disable the unit again if the recovery has enabled it."""
    return [DisableEtcd(facts.name, facts.unit.runtime.unit)] if facts.enabled_since else []


def restore_run_state(facts: HostFacts) -> list[Change]:
    """Start etcd if it was running, with a member's data, when the recovery began."""
    return start_without_quorum(facts) if facts.baseline and facts.baseline.starts else []


def restore_wal(facts: HostFacts) -> list[Change]:
    """Undo `commit_wal`, if it saved the original segment."""
    directory = replaced_wal_directory(facts)
    return [RestoreWal(facts.name, facts.conf.wal_dir, directory)] if directory else []


def restore_wal_for_rejoin(facts: HostFacts) -> list[Change]:
    """Undo `commit_wal` for a member that rejoins its old peers, provided that etcd has not run on the committed WAL."""
    return restore_wal(facts) if facts.machine.saved_segment else []


def replaced_wal_directory(facts: HostFacts) -> str:
    """Return the directory of the WAL segments that the recovery replaced; empty if it cannot have replaced any."""
    if facts.marker is None or aside_directory(facts.marker.recovery) not in facts.machine.data_entries:
        return ""
    if not facts.has_data or facts.moved_aside:  # the saved segments do not belong to the WAL that is there now
        return ""
    return f"{facts.conf.data_dir}/{aside_directory(facts.marker.recovery)}/wal"


def restore_data(facts: HostFacts) -> list[Change]:
    """Undo `move_member_aside`. The host is fenced first, because a removed learner may be running on the current data."""
    if facts.marker is None or not facts.moved_aside:
        return []
    recovery = facts.marker.recovery
    moves = [
        MoveBack(facts.name, move.data_dir, move.to, leftovers.to, move.names)
        for move, leftovers in zip(_moves(facts, recovery), _moves(facts, f"{recovery}-after"), strict=True)
    ]
    return [*([] if facts.fenced else runtime_of(facts).fence(facts)), *moves]


def move_member_aside(facts: HostFacts, recovery: str) -> list[Change]:
    """Move etcd's own files into a subdirectory that etcd ignores. Other programs' files stay, and nothing is deleted.

    A separate WAL directory is emptied into the same place, because etcd deletes that directory when it creates a WAL.
    A missing data directory is created.
    """
    data_dir = facts.conf.data_dir
    create = [] if facts.machine.data_exists else [CreateDataDir(facts.name, data_dir, facts.unit.user or "root")]
    return [*create, *_moves(facts, recovery)]


def put_back(facts: HostFacts, source: Process | str, run: str) -> list[Change]:
    """Put back deleted or misplaced data, from a process's open files or a directory. `run` names what is moved aside."""
    conf = facts.conf
    last = next((copy.data.last for copy in facts.nearby_data if copy.folder == source), None)
    aside = f"{COPY_PREFIX}{last[1]}-{run}" if last else f"{BACKUP_PREFIX}replaced-{run}"
    target = facts.name, conf.data_dir, conf.wal_dir, f"{conf.data_dir}/{aside}"
    save = runtime_of(facts).save_settings(facts)
    if isinstance(source, Process):
        return [*save, PutBackOpenFiles(*target, source.pid, source.started)]
    return [*save, *stop(facts), PutBackCopy(*target, source.removesuffix("/wal"))]


def give_directories(facts: HostFacts, *, creates_wal: bool = True) -> list[Change]:
    """Give etcd's user the directories that it cannot use, provided that only etcd uses them."""
    denied = [denial for denial in denied_directories(facts, creates_wal=creates_wal) if denial.is_dedicated]
    modes = {denial.path: GiveDirectory.mode if denial.kind == "own" else "u=rwx" for denial in denied}
    return [GiveDirectory(facts.name, path, new_owner_of(facts), mode) for path, mode in sorted(modes.items())]


def _moves(facts: HostFacts, recovery: str) -> list[MoveAside]:
    conf = facts.conf
    to = f"{conf.data_dir}/{aside_directory(recovery)}"
    moves = [MoveAside(facts.name, conf.data_dir, to, names=conf.own_entries)]
    if conf.own_wal_dir:
        moves.append(MoveAside(facts.name, conf.own_wal_dir, f"{to}/log", needed=False))
    return moves


def aside_directory(recovery: str) -> str:
    """Return the name of the subdirectory of a data directory that receives what a recovery moves aside."""
    return f"{ASIDE_PREFIX}{recovery}"
