"""Operations on one etcd and its configuration."""

from __future__ import annotations

from collections.abc import Iterable

from requorum.changes import (
    Append,
    Change,
    CommitWal,
    DisableEtcd,
    DisarmNoSpace,
    MoveAside,
    MoveBack,
    RestoreWal,
    VerifyOnCopy,
    WriteFile,
)
from requorum.diagnosis.capacity import NOSPACE, has_alarm, seconds_to_load
from requorum.etcd.config import env_file
from requorum.etcd.config.model import ConfigError, EtcdConfig
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.expected_state import ExpectedState
from requorum.etcd.storage.wal.hard_state import state_record
from requorum.facts.api import Member
from requorum.facts.host import HostFacts, MissingFactError
from requorum.operations.backup import BackupPaths
from requorum.runtimes.registry import runtime_of


def stop(facts: HostFacts) -> list[Change]:
    """Stop etcd, cleanly: it writes its commit index."""
    return runtime_of(facts).stop(facts)


def start_without_quorum(facts: HostFacts) -> list[Change]:
    """Start etcd, and wait until a process lives: without a quorum it serves nobody."""
    return runtime_of(facts).run(facts)


def commit_wal(
    facts: HostFacts, data: DataDir, place: BackupPaths, *, whole: bool, proof: ExpectedState | None = None
) -> list[Change]:
    """Raise the commit index on disk; a forced start cuts the log there, and it lags behind. Nothing where it is there.

    `whole` (`keep_tail: true`): to where the tail ends, for acknowledged writes may be in it; first on a copy, which is
    held against `proof` (None in a plan, where etcd still runs). Else only to what the database holds: those entries
    were committed, and without them whoever joins lacks them (seen).
    A fence comes before it, until the force: what this commits may be nothing that a peer has, and no reboot is to bring
    the two together. Source: docs/tail.md; etcd issue 14009, PR 20055. Raises MissingFact where the data cannot be read.
    """
    if data.error or data.log is None:
        raise MissingFactError(facts.name, "a readable log and database", data.error)
    log, conf = data.log, facts.conf
    commit = data.end_of_tail if whole else data.settled
    if commit <= log.commit:
        return []
    # A forced start appends in this term. Where a power loss tore it off behind the first entry of a new one, it is the old.
    term, vote = (log.term, log.vote) if log.term >= log.last_term else (log.last_term, 0)
    record = state_record(term, vote, commit, log.end.crc)
    append = Append(log.end.segment, log.end.offset, log.end.size, proof.sha256 if proof else "", record)
    kept = CommitWal(facts.name, conf.wal_dir, append, f"{conf.data_dir}/{aside_directory(place.recovery)}/wal")
    made = [*runtime_of(facts).fence(facts), kept]
    if not whole:
        return made
    prediction = proof.prediction if proof else None
    scratch, version = str(place.scratch), facts.machine.etcd_version
    load = seconds_to_load(facts)
    return [VerifyOnCopy(facts.name, conf.data_dir, conf.wal_dir, append, scratch, version, prediction, load), *made]


def force_new_cluster(facts: HostFacts, loading: int = 0) -> list[Change]:
    """38.1.3: start etcd so that it keeps its data and forgets the other members.

    The force is for this boot alone, and beneath it lies a fence: a host that loses power before the election has the
    removals in its log, and is not to meet its old peers with it. The command that starts etcd takes both away once it serves.
    `loading`: seconds that its database may take (`space.seconds_to_load`).
    """
    way = runtime_of(facts)
    return [*way.fence(facts), *way.force(facts), *way.start(facts, loading)]


def clear_leftover_force(facts: HostFacts) -> list[Change]:
    """Take a force away that a run has left on this host's start path; nothing to do where there is none."""
    return clear_start_path(facts) if facts.unit.forced else []


def clear_force_and_fence(facts: HostFacts) -> list[Change]:
    """The next start of a member that answers neither forces nor fails at a fence; nothing to do where none is left."""
    return [*clear_leftover_force(facts), *(runtime_of(facts).unfence(facts) if facts.unit.fenced else [])]


def restart_without_force(facts: HostFacts, loading: int = 0) -> list[Change]:
    """Remove `--force-new-cluster` from every start path, and restart etcd if it runs with the flag."""
    way = runtime_of(facts)
    restart = way.stop(facts) if facts.forced else []
    return [*way.unforce(facts), *way.unfence(facts), *restart, *way.start(facts, loading)]


def disarm_nospace(facts: HostFacts) -> list[Change]:
    """Let a survivor take writes whose database had reached its quota before the loss; nothing where it had not."""
    return [DisarmNoSpace(facts.name)] if has_alarm(facts, NOSPACE) else []


def clear_start_path(facts: HostFacts) -> list[Change]:
    """The next start of etcd does not force."""
    return runtime_of(facts).unforce(facts)


def list_only_itself(facts: HostFacts) -> list[Change]:
    """38.1.2: ETCD_INITIAL_CLUSTER names this member alone, and its cluster exists already.

    Etcd with data heeds neither. Without (a disk that is not mounted after a reboot), `new` would have it found an empty
    cluster that answers, and the masters write to it; `existing` ends it.
    """
    return _named(facts, [_itself(facts)], "existing")


def list_members(facts: HostFacts, through: HostFacts) -> list[Change]:
    """38.1.2: ETCD_INITIAL_CLUSTER names the members that `through` lists. Raises MissingFact where it lists none."""
    return _named(facts, through.members, None)


def list_members_for_joiner(facts: HostFacts, through: HostFacts) -> list[Change]:
    """38.1.4: ETCD_INITIAL_CLUSTER names the members that `through` lists and this one, whose cluster exists already.

    Raises MissingFact where `through` lists no members.
    """
    return _named(facts, [*through.members, _itself(facts)], "existing")


def _itself(facts: HostFacts) -> Member:
    return Member(0, facts.conf.name, facts.conf.peer_urls, (), False)


def _named(facts: HostFacts, members: Iterable[Member], state: str | None) -> list[Change]:
    """The file's own order is kept; a member that has not started yet has no name, and is this one.

    Raises MissingFact where one has a name that the file cannot hold.
    """
    wanted = {url: name for m in members for url, name in ((url, m.name or facts.conf.name) for url in m.peer_urls)}
    order = [url for _, url in facts.conf.initial_cluster if url in wanted]
    order += [url for url in wanted if url not in order]
    values = {"ETCD_INITIAL_CLUSTER": ",".join(f"{wanted[url]}={url}" for url in order)}
    if state is not None:
        values["ETCD_INITIAL_CLUSTER_STATE"] = state
    if all(facts.conf.get(key) == value for key, value in values.items()):
        return []
    try:
        content = facts.conf.edited(values)
    except ConfigError as error:
        raise MissingFactError(facts.name, "names of members that need no quotes", str(error)) from None
    return [WriteFile(facts.name, env_file.PATH, content, before=facts.conf.text)]


def has_only_our_edits(now: EtcdConfig, found: EtcdConfig) -> bool:
    """The file is what `found` was with nothing but what the operations above write, whichever came last and named whom."""
    keys = ("ETCD_INITIAL_CLUSTER", "ETCD_INITIAL_CLUSTER_STATE")
    for edited in (keys[:1], keys):
        try:
            if found.edited({key: now.get(key) for key in edited}) == now.text:
                return True
        except ConfigError:  # a value that would need quotes is none of ours
            continue
    return False


def start_joiner(facts: HostFacts, through: HostFacts) -> list[Change]:
    """Start etcd now and at boot. It serves once it has the database of the member `through`, and no sooner (seen)."""
    way = runtime_of(facts)
    return [*way.start_at_boot(facts), *way.start(facts, seconds_to_load(through))]


def enable_at_boot(facts: HostFacts) -> list[Change]:
    """A member that is disabled, and runs all the same, is enabled as a joiner is; of no other state is that said to help.

    `static`, `linked` and the like may have nothing that could be enabled, and something else that starts them.
    """
    unit = facts.unit
    return runtime_of(facts).start_at_boot(facts) if unit.file_state == "disabled" and unit.runtime.runs_at_boot else []


def restore_boot_state(facts: HostFacts) -> list[Change]:
    """Undo `start_at_boot`."""
    return [DisableEtcd(facts.name, facts.unit.runtime.unit)] if facts.enabled_since else []


def restore_run_state(facts: HostFacts) -> list[Change]:
    """Start etcd if it ran when the recovery came, on data of a member."""
    found = facts.marker.found if facts.marker else None
    return start_without_quorum(facts) if found and found.starts else []


def restore_wal(facts: HostFacts) -> list[Change]:
    """Undo `keep_tail`, where the original segment was kept beside the log."""
    where = replaced_wal_directory(facts)
    return [RestoreWal(facts.name, facts.conf.wal_dir, where)] if where else []


def restore_wal_for_rejoin(facts: HostFacts) -> list[Change]:
    """`put_log_back` for a member that is to start beside its old peers, where etcd has not run on the committed log."""
    return restore_wal(facts) if facts.machine.kept_log else []


def replaced_wal_directory(facts: HostFacts) -> str:
    """Where the segments lie that a recovery replaced; empty where it can have replaced none."""
    if facts.marker is None or aside_directory(facts.marker.recovery) not in facts.machine.data_entries:
        return ""
    if not facts.has_data or facts.moved_aside:  # what lies there now is not the log that they are of
        return ""
    return f"{facts.conf.data_dir}/{aside_directory(facts.marker.recovery)}/wal"


def restore_data(facts: HostFacts) -> list[Change]:
    """Undo `move_data_aside`, where it was done: fenced, for a removed learner's etcd may run on what lies there now."""
    if facts.marker is None or not facts.moved_aside:
        return []
    recovery = facts.marker.recovery
    kept = [to for _, to in _moved(facts, f"{recovery}-after")]
    back = [
        MoveBack(facts.name, place, to, after) for (place, to), after in zip(_moved(facts, recovery), kept, strict=True)
    ]
    return [*([] if facts.fenced else runtime_of(facts).fence(facts)), *back]


def move_data_aside(facts: HostFacts, recovery: str) -> list[Change]:
    """38.1.4, without its ``rm -Rf``: the old data goes into a folder beside it, which etcd does not look at.

    A log with a directory of its own goes there too: etcd removes that directory, with all in it, when it makes a log.
    """
    return [
        MoveAside(facts.name, place, to, needed=place == facts.conf.data_dir) for place, to in _moved(facts, recovery)
    ]


def _moved(facts: HostFacts, recovery: str) -> list[tuple[str, str]]:
    """The directories whose contents are moved aside, and where to."""
    to, own = f"{facts.conf.data_dir}/{aside_directory(recovery)}", facts.conf.own_wal_dir
    return [(facts.conf.data_dir, to), *([(own, f"{to}/log")] if own else [])]


def aside_directory(recovery: str) -> str:
    """The folder in a data directory for what a recovery takes out of it."""
    return f"openshift-backup-requorum-{recovery}"
