"""Whether the data of several hosts can be of one history, by what their databases and logs say of each other. Pure.

Each sign says what to do: only one history can be kept.
"""

from __future__ import annotations

from collections.abc import Sequence

from requorum.diagnosis.hazards.misplaced_data import SET_ASIDE, set_aside_command
from requorum.diagnosis.lineage import half_forced, last_committed
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.api import MemberList
from requorum.facts.host import HostFacts


def restored_next_to_quorum(
    current: Sequence[HostFacts], anchor: HostFacts, listed: MemberList
) -> tuple[list[str], list[str]]:
    """A snapshot that was restored on one host, beside a quorum that has its own log: see `no_one_history`."""
    index = anchor.api.status.raft_index if anchor.api.status is not None else 0
    members = {m.id for m in listed.members}
    apart = [
        (f, f.data)
        for f in current
        if f.data is not None and not f.data.error and f.data.node_id in members and not f.api.is_healthy
        if f.data.only_restored and f.data.settled < index
    ]
    if not apart:
        return [], []
    living = [f for f in current if f.api.is_healthy]
    at = f"the members that answer are at entry {index}"
    return [f"{f.name} {_told_restored(data)}; {at}" for f, data in apart], _keep_one([f for f, _ in apart], living)


def find_divergence(held: Sequence[tuple[HostFacts, DataDir]], *, starts: bool) -> tuple[list[str], list[str]]:
    """Databases and logs that do not go together: a snapshot was restored on some hosts of a cluster, and not on all.

    The founders' entries are the same in both logs, so no entry tells it. Started together, the restored database would
    be given again, or never, what the others have applied to theirs.
    """
    counting = [(f, data) for f, data in held if data.last and data.db and not data.unwritten and not half_forced(f)]
    counting.sort(key=lambda one: one[1].last or (0, 0), reverse=True)
    for place, (newest, log) in enumerate(counting):
        later = (
            (f, _unlike(f, data, newest.name, log, starts=starts, led_last=not place))
            for f, data in counting[place + 1 :]
        )
        told = {f.name: words for f, words in later if words}
        if told:
            apart = [f for f, _ in counting if f.name in told]
            rest = [f for f, _ in counting if f.name not in told]
            return [f"{name} {words}" for name, words in told.items()], _keep_one(apart, rest)
    return [], []


def _unlike(facts: HostFacts, data: DataDir, name: str, newest: DataDir, *, starts: bool, led_last: bool) -> str:
    """Why this data and that of `name`, whose log ends later, are not known to have one history; empty where they may.

    `starts`: a member may be started with it; else it is a copy that lies elsewhere, and may be of when that was alone.
    `led_last`: nobody's log ends later. Whoever leads holds what was committed before; an earlier leader may not hold what was
    committed after it.
    In one history the same entries make the same revisions, each one at most. One more is let pass: etcd 3.5.0 to 3.5.2
    could save an entry's index before its revision.
    """
    if name in facts.unrelated_to:
        return (
            f"({_at(data)}) and {name} ({_at(newest)}) have no entry in common, and other records of the same revision"
        )
    goes_on = newest.log.last_index if newest.log else 0
    if data.only_restored and data.log is not None and goes_on > data.log.last_index:
        return f"{_told_restored(data)}; the log of {name} goes on to entry {goes_on} ({_at(newest)})"
    end = min(last_committed(facts, data), (data.last or (0, 0))[1])
    if led_last and end > goes_on:
        return f"has committed entry {end}, and the log of {name}, which was led later, ends before it ({_at(newest)})"
    known, since = ({(m.id, m.is_learner) for m in one.members_to_be} for one in (data, newest))
    # Nobody is added, or promoted, without the only voter. Whoever was removed since is no member that is to be started.
    if starts and data.elects_itself and since - known and data.node_id in {id_ for id_, _ in since}:
        return f"is of when its member was the only voter ({_at(data)}), and would serve alone: {name} knows of others"
    early, late = sorted((one.consistent_index or 0, one.revision or 0) for one in (data, newest))
    if -1 <= late[1] - early[1] <= late[0] - early[0] + 1:
        return ""
    return f"has a database {_at(data)}, and {name} one {_at(newest)}: one log makes no such two"


def _told_restored(data: DataDir) -> str:
    return (
        f"holds a snapshot that was restored there ({_at(data)}): its log only founds a cluster, and nothing shows that the "
        "others go on from that snapshot"
    )


def _at(data: DataDir) -> str:
    return f"at revision {data.revision} after entry {data.consistent_index}"


def _keep_one(apart: Sequence[HostFacts], rest: Sequence[HostFacts]) -> list[str]:
    """What to do where only one history can be kept: `apart` is named as a way only where it holds more than `rest`."""
    one, other = names_of(apart), names_of(rest)
    more, less = _most(apart), _most(rest)
    keep_apart = (
        f"to keep {one} (revision {more}, the higher one): stop etcd on {other}; then {move_aside_commands(rest)}; then run the same "
        "command again"
    )
    return [
        f"do not start etcd on {one} beside {other}: their data would be mixed, and members would answer differently",
        "nothing is merged: keep one of the two, and set the other aside",
        *([keep_apart] if more > less else []),
        f"to keep {other} (revision {less}): stop etcd on {one}; then {move_aside_commands(apart)}; then run the same command again",
    ]


def _most(hosts: Sequence[HostFacts]) -> int:
    """The highest revision on these hosts."""
    read = (f.api.status or f.data for f in hosts)
    return max((one.revision or 0) if one is not None else 0 for one in read)


def names_of(hosts: Sequence[HostFacts]) -> str:
    """Their names, for a reader."""
    return ", ".join(f.name for f in hosts)


def move_aside_commands(hosts: Sequence[HostFacts]) -> str:
    """How the data of each is moved aside by hand."""
    return "; ".join(f"on {f.name}: {move_aside_command(f.conf)}, and keep it" for f in hosts)


def move_aside_command(conf: EtcdConfig) -> str:
    """How a member's data is moved aside by hand, to where nobody looks for it (`elsewhere`).

    A log in a directory of its own, or beside `member`, would be left behind, and be read again.
    """
    home = conf.data_dir.rstrip("/")
    apart = not conf.wal_dir.startswith(f"{home}/member/")
    return (
        set_aside_command(f"{home}/member") + f", and move what is in {conf.wal_dir} into {home}/{SET_ASIDE}log" * apart
    )
