"""Members whose data lives on in their etcd alone: the directory was deleted, moved or replaced under the process. Pure.

The disk says then that the data is gone, or shows an older copy, and is not believed: the process may hold the newest there is,
and nobody has it any more once that process ends.
"""

from __future__ import annotations

from collections.abc import Sequence

from requorum.diagnosis.keep_stopped import emptied_voters_advice
from requorum.diagnosis.start_failures import lacks_usable_data, start_command
from requorum.diagnosis.unreachable import Survey, unreachable_advice
from requorum.etcd.config.env_file import PATH
from requorum.facts.host import HostFacts
from requorum.facts.process import Process

PURGES = 30
"""Etcd looks into its directories every so many seconds, to delete old files, and ends where they are not there."""


def holder(facts: HostFacts) -> Process | None:
    """The member's living etcd, where it has files open that its directories do not show; None where all is as it should be.

    A log that is meant to lie elsewhere is another thing, and has words of its own (`fitness.unfit`); so has a directory that
    is another one on the host (`Machine.bound`).
    """
    for process in _own(facts):
        meant, bound = has_wal_elsewhere(facts, process), facts.machine.bound
        if any(file.is_deleted or not (bound or (meant and not file.is_database)) for file in process.only_open):
            return process
    return None


def _own(facts: HostFacts) -> list[Process]:
    """The living etcds that have the member's data directory, as far as they say."""
    return [process for process in facts.processes if process.data_dir in ("", facts.conf.data_dir)]


def has_wal_elsewhere(facts: HostFacts, process: Process) -> bool:
    """Etcd was told to write its log elsewhere than etcd.conf says: by a flag, or before somebody edited that file."""
    unlike = process.told and process.environ.get("ETCD_WAL_DIR", "") != facts.conf.get("ETCD_WAL_DIR")
    return process.has("wal-dir") or unlike


def find_deleted_data(survey: Survey) -> tuple[list[str], list[str]]:
    """Which members that do not answer hold such data, and what to do about it; empty where none does.

    Also beside a quorum: emptied hosts may have founded it, and know nothing of what the process holds.
    """
    reached = [facts for facts in survey.values() if isinstance(facts, HostFacts)]
    held = [(f, process) for f in reached if not f.api.is_healthy and (process := holder(f))]
    proof = [f"{_what(f, process)}: this may be the newest data there is" for f, process in held]
    advice = [line for f, process in held for line in _keep(f, process)]
    if not held:
        return _unread_logs(reached)
    if quorum := ", ".join(f.name for f in reached if f.api.is_healthy):
        names = ", ".join(f.name for f, _ in held)
        return proof, [
            *advice,
            f"then find out whether the members that answer ({quorum}) hold your data: emptied hosts may have founded a "
            f"cluster of their own; if it is all there, stop etcd on {names}, and run the same command again",
        ]
    others = [f for f in reached if holder(f) is None]
    down = [(f.data.last or (0, 0), f) for f in others if f.data and not lacks_usable_data(f) and not f.unit.is_running]
    down.sort(key=lambda one: one[0], reverse=True)
    start = [f"{f.name}: {start_command(f)}" for _, f in down]
    catch_up = "then start the others that have data: with a quorum the living etcd gives them what they lack"
    return proof, [
        *advice,
        *emptied_voters_advice(others),
        *([catch_up, *start] if start else []),
        *unreachable_advice(survey),
        *(f"{f.name}: if that brings no quorum: stop etcd, {_back(f)}" for f, process in held if not _mend(f, process)),
        "then run the same command again",
    ]


def _unread_logs(reached: Sequence[HostFacts]) -> tuple[list[str], list[str]]:
    """The same where the log lies well, and elsewhere than the survey reads it: that counts as no data."""
    seen = [
        (f, process, file.path.rpartition("/")[0])
        for f in reached
        for process in _own(f)
        for file in process.only_open[-1:]
        if not (f.api.is_healthy or file.is_hidden) and has_wal_elsewhere(f, process)
    ]
    return [
        f"{f.name}: the living etcd (process {process.pid}) writes its log to {at}, and {PATH} says {f.conf.wal_dir}: what it "
        "holds was not read"
        for f, process, at in seen
    ], [
        f"{f.name}: do not stop or restart etcd there; write ETCD_WAL_DIR={at} into {PATH}, and run the same command again"
        for f, _, at in seen
    ]


def deleted_data_warning(facts: HostFacts) -> tuple[str, str]:
    """That a member which answers has lost its data directory, and what to do; two empty words where it has not."""
    process = holder(facts) if facts.api.is_healthy else None
    if process is None:
        return "", ""
    alone = facts.api.members is not None and len(facts.api.members.voters) == 1
    cure = _mend(facts, process) or (_restored(facts, process) if alone else f"{_folders(facts)}; {_ANEW}")
    return f"{_what(facts, process)}. The member answers until its next restart, and has lost its data then", cure


def advice_before_join(anchor: HostFacts, leader: HostFacts, answering: Sequence[HostFacts]) -> tuple[str, ...]:
    """What to do first where such a member would send its data to a joiner, or into a backup: it reads the directory for it.

    So it sends nothing, for ever, or what somebody has put there.
    """
    held = [(f, process) for f in (leader, anchor) if (process := holder(f))]
    if not held:
        return ()
    facts, process = held[0]
    if mend := _mend(facts, process):
        return (f"{facts.name}: {mend}",)
    heirs = [f for f in answering if holder(f) is None and f.api.status and not f.api.status.is_learner]
    if facts is leader and heirs and anchor in (leader, *heirs):
        return (
            f"{facts.name}: {_folders(facts)}",
            f"{facts.name}: then have {heirs[0].name} lead, since this one cannot send its data to a host that joins: "
            f"ETCDCTL_API=3 etcdctl move-leader {heirs[0].member_id:x}; then run the same command again",
        )
    return (f"{facts.name}: {_restored(facts, process)}; then run the same command again",)


_ANEW = (
    "then, one such host after the other, and only while all other members answer: stop etcd there, move away what lies in its "
    "data directory, and run `pytest runbook/`, which takes the host in anew"
)


def _restored(facts: HostFacts, process: Process) -> str:
    """How a member gets its directory back by itself: frozen, its files are as after a loss of power, which etcd survives."""
    return (
        f"{_folders(facts)}; then, since no other member can give it this data: kill -STOP {process.pid} && {_copies(process)}; "
        # Before its end: systemd, or the kubelet, starts it again at once, on whatever lies there.
        f"only if that went well: {_back(facts, f'kill -KILL {process.pid}, and start etcd, unless it starts by itself')}"
    )


def _what(facts: HostFacts, process: Process) -> str:
    files = ", ".join(file.path for file in process.only_open)
    return (
        f"{facts.name}: the data directory was deleted, moved or replaced under the living etcd (process {process.pid}), which "
        f"has {files} open; {_places(facts)} does not show that"
    )


def _places(facts: HostFacts) -> str:
    return " and ".join(filter(None, (facts.conf.data_dir, facts.conf.own_wal_dir)))


def _keep(facts: HostFacts, process: Process) -> list[str]:
    """What to type on the host, at once, so that nothing of what its etcd holds is lost."""
    name = facts.name
    stay = f"{name}: do not stop or restart etcd there, nor the host: what this process has open ends with it"
    if mend := _mend(facts, process):
        return [stay, f"{name}: {mend}"]
    return [
        stay,
        f"{name}: {_folders(facts)}",
        f"{name}: save what it has open: {_copies(process)} (`etcdctl snapshot save` does not get it: it reads the "
        "directory)",
    ]


def _folders(facts: HostFacts) -> str:
    """Etcd sends others what lies at the place of its database, also where that is another file: nothing may lie there."""
    member, owner = f"{facts.conf.data_dir}/member", facts.unit.user or "root"
    return (
        "at once: "
        + f"mv -T {member} {member}.found && " * facts.machine.data_has_wal
        + f"install -d -m 700 -o {owner} {member} {member}/snap {facts.conf.wal_dir} (where these are missing, etcd ends by "
        f"itself within {PURGES} s)"
    )


def _copies(process: Process) -> str:
    to = f"/root/etcd-{process.pid}"
    files = (f"cp /proc/{process.pid}/fd/{file.number} {to}/{file.name}" for file in process.only_open)
    return " && ".join((f"mkdir -p {to}", *files))


def _back(facts: HostFacts, then: str = "start etcd") -> str:
    return (
        f"put what was saved into {facts.conf.data_dir}/member/snap (db) and {facts.conf.wal_dir} (*.wal), where nothing else "
        f"may lie, owned by {facts.unit.user or 'root'}, then {then}; if it does not run on that: `ETCDCTL_API=3 etcdctl "
        "snapshot restore --skip-hash-check` of that db"
    )


def _mend(facts: HostFacts, process: Process) -> str:
    """How the directory shows again what etcd has open, while it runs; empty where only a copy can be had."""
    files = process.only_open
    if any(file.is_deleted for file in files):
        return ""
    if any(file.is_hidden for file in files):
        return f"mend what is mounted at {_places(facts)}, while etcd runs (findmnt -T {facts.conf.data_dir})"
    member, moves = f"{facts.conf.data_dir}/member", dict[str, str]()
    for file in sorted(files, key=lambda file: not file.is_database):
        folder = file.path.rpartition("/")[0]
        if file.is_database:
            moves[member] = folder.removesuffix("/snap")
        elif not folder.startswith(f"{moves.get(member)}/"):
            moves[facts.conf.wal_dir] = folder
    commands = " && ".join(f"mv -T {there} {here}" for here, there in moves.items())
    return f"put it back, while etcd runs: {commands} (first move away what lies there now)"


def find_active_writers(reached: Sequence[HostFacts]) -> tuple[list[str], list[str]]:
    """Who writes to its database and answers nobody, and what to do about it; empty where nobody does.

    Without a quorum etcd has nothing to write: one may live, and serve clients that are connected since before.
    """
    busy = [facts for facts in reached if facts.data is not None and facts.data.busy]
    return [
        f"etcd on {f.name} goes on writing to its database, and answers no linearizable read: {f.api.error or 'no answer'}"
        for f in busy
    ], [
        f"stop nothing, and force nothing: a quorum may live. Find out why etcdctl gets no answer on {f.name} (certificates, a "
        "firewall, a load that is too high), mend that, and run the same command again"
        for f in busy
    ]
